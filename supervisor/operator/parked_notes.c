/* Writes the notes on parked events. A node's own counts are added up by group. */
#include "supervisor/operator/parked_notes.h"

#include "common/cli/text.h"
#include "common/utf8.h"
#include "supervisor/node/stats.h"
#include "supervisor/operator/group_list.h"

/* Only this many groups get a note of their own. */
#define NOTES_MAX 5U

static void add_part(json_t *groups, json_t *by_label, struct span part);
static json_t *add_group(json_t *groups, struct span key, struct span name);
static void add_parked(json_t *group, uint64_t parked);
static void print_note(const json_t *group, unsigned columns, struct buf *out);

void parked_notes_set_own(json_t *status, const struct msg_status_reply *reply)
{
    json_t *groups = json_array();
    json_t *by_label = json_object();
    struct rec_status_process process;
    struct span name;
    struct span value;
    for (struct span list = reply->processes; rec_next_status_process(&list, &process) == ERR_OK;) {
        for (struct span stats = process.stats; stats_next(&stats, &name, &value);) {
            if (span_equal(name, span_str("group")))
                add_part(groups, by_label, value);
        }
    }
    json_decref(by_label);
    json_object_set_new(status, "parked_groups", groups);
}

void parked_notes_set_all(json_t *status, struct span section)
{
    json_t *groups = json_array();
    struct span line;
    while (group_list_next(&section, &line)) {
        const uint64_t parked = group_line_number(line, "parked");
        if (parked > 0)
            add_parked(
                add_group(groups, group_line_field(line, "key"), group_line_field(line, "name")),
                parked);
    }
    json_object_set_new(status, "parked_groups", groups);
}

void parked_notes_print(const json_t *status, unsigned columns, struct buf *out)
{
    const json_t *groups = json_object_get(status, "parked_groups");
    const size_t count = json_array_size(groups);
    for (size_t i = 0; i < count && i < NOTES_MAX; i++)
        print_note(json_array_get(groups, i), columns, out);
    if (count > NOTES_MAX)
        text_print(out, columns, "note: %zu more %s parked events; see `sierradb groups`",
                   count - NOTES_MAX, count == NOTES_MAX + 1 ? "group has" : "groups have");
}

/* Adds one bucket's part of a group, which has the form "KEY,NAME lag pending parked ...". */
static void add_part(json_t *groups, json_t *by_label, struct span part)
{
    const uint8_t *comma = memchr(part.ptr, ',', part.len);
    const uint8_t *space = memchr(part.ptr, ' ', part.len);
    if (comma == NULL || space == NULL || space < comma)
        return;
    const char *label = (const char *)part.ptr;
    const size_t len = (size_t)(space - part.ptr);
    struct span numbers = span_of(space + 1, part.len - len - 1);
    stats_take_number(&numbers);
    stats_take_number(&numbers);
    const uint64_t parked = stats_take_number(&numbers);
    if (parked == 0)
        return;
    json_t *group = json_object_getn(by_label, label, len);
    if (group == NULL) {
        group = add_group(groups, span_of(part.ptr, (size_t)(comma - part.ptr)),
                          span_of(comma + 1, (size_t)(space - comma) - 1));
        json_object_setn(by_label, label, len, group);
    }
    add_parked(group, parked);
}

/* The result is borrowed from the list. */
static json_t *add_group(json_t *groups, struct span key, struct span name)
{
    json_t *group = json_object();
    json_object_set_new(group, "key", json_stringn((const char *)key.ptr, key.len));
    json_object_set_new(group, "name", json_stringn((const char *)name.ptr, name.len));
    json_array_append_new(groups, group);
    return group;
}

static void add_parked(json_t *group, uint64_t parked)
{
    const json_int_t before = json_integer_value(json_object_get(group, "parked"));
    json_object_set_new(group, "parked", json_integer(before + (json_int_t)parked));
}

static void print_note(const json_t *group, unsigned columns, struct buf *out)
{
    const json_int_t parked = json_integer_value(json_object_get(group, "parked"));
    struct buf words[2] = {0};
    struct buf text = {0};
    for (unsigned i = 0; i < 2; i++) {
        const char *word = json_string_value(json_object_get(group, i == 0 ? "key" : "name"));
        group_word_decode(span_str(word != NULL ? word : ""), &words[i]);
    }
    buf_printf(&text, "note: the group ");
    utf8_put_visible(&text, buf_span(&words[1]));
    buf_printf(&text, " on ");
    utf8_put_visible(&text, buf_span(&words[0]));
    buf_printf(&text, " has %lld parked event%s; see `sierradb groups show ", (long long)parked,
               parked == 1 ? "" : "s");
    group_print_arguments(buf_span(&words[0]), buf_span(&words[1]), &text);
    text_print(out, columns, "%.*s`, then `groups retry` or `groups skip`", (int)text.len,
               (const char *)text.ptr);
    buf_release(&words[0]);
    buf_release(&words[1]);
    buf_release(&text);
}
