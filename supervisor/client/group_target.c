/* Asks a node about one consumer group. XPENDING lists the parked events, the dead letters, under
 * the pseudo-consumer GROUP_PARKED. */
#include "supervisor/client/group_target.h"

#include <stdio.h>
#include <stdlib.h>

#include "common/utf8.h"
#include "proto/groups.h"
#include "supervisor/operator/commands.h"
#include "supervisor/operator/group_list.h"

/* `groups`, its subcommand, KEY and GROUP. */
#define OWN_WORDS 4U

static bool means_missing(struct span error);
static struct group_event take_event(struct span *reply);

int group_target_open(struct group_target *target, const struct options *options, unsigned least,
                      unsigned most)
{
    if (options->words_count < OWN_WORDS + least || options->words_count - OWN_WORDS > most) {
        const struct operator_command *command =
            commands_find(options->words, options->words_count);
        const int len = (int)(strstr(command->arguments, " [-") - command->arguments);
        fprintf(stderr, "sierradb: expected `sierradb %s %.*s`. Quote a key with $: '$all'\n",
                command->name, len, command->arguments);
        return 2;
    }
    target->key = span_str(options->words[2]);
    target->name = span_str(options->words[3]);
    return search_open(&target->search, options);
}

bool group_target_ask(struct group_target *target, const struct span words[], size_t count,
                      struct span *ret_reply)
{
    struct span reply = {0};
    if (group_target_try(target, words, count, &reply)) {
        *ret_reply = reply;
        return true;
    }
    search_flush(&target->search);
    if (reply.len == 0) {
        fprintf(stderr, "sierradb: the connection ended before the reply came\n");
        return false;
    }
    const struct span error = group_reply_next(&reply).text;
    if (means_missing(error)) {
        group_target_tell_missing(target);
        return false;
    }
    struct buf text = {0};
    utf8_put_visible(&text, error);
    fprintf(stderr, "sierradb: %.*s\n", (int)text.len, (const char *)text.ptr);
    buf_release(&text);
    return false;
}

bool group_target_try(struct group_target *target, const struct span words[], size_t count,
                      struct span *ret_reply)
{
    struct resp_client *client = &target->search.connection.client;
    struct buf command = {0};
    resp_command(&command, words, count);
    const bool answered = resp_client_send(client, buf_span(&command)) &&
                          resp_client_read(client, ret_reply) == ERR_OK;
    buf_release(&command);
    return answered && ret_reply->ptr[0] != '-';
}

void group_target_tell_missing(const struct group_target *target)
{
    struct buf text = {0};
    group_target_print(target, &text);
    fprintf(stderr, "sierradb: there is no group %.*s; `sierradb groups` lists all\n",
            (int)text.len, (const char *)text.ptr);
    buf_release(&text);
}

bool group_target_walk(struct group_target *target, bool parked, group_event_taker *take, void *ctx)
{
    char from[GROUP_ID_LEN + 1] = "-";
    for (;;) {
        const struct span words[] = {span_str("XPENDING"),  target->key,   target->name,
                                     span_str(from),        span_str("+"), span_str("1000"),
                                     span_str(GROUP_PARKED)};
        struct span reply;
        if (!group_target_ask(target, words, parked ? 7 : 6, &reply))
            return false;
        uint64_t count = group_reply_next(&reply).parts;
        if (count == 0)
            return true;
        for (; count > 0; count--) {
            const struct group_event event = take_event(&reply);
            if (!take(ctx, &event))
                return true;
            snprintf(from, sizeof from, "(%s", event.id);
        }
    }
}

void group_target_print(const struct group_target *target, struct buf *out)
{
    utf8_put_visible(out, target->name);
    buf_printf(out, " on ");
    utf8_put_visible(out, target->key);
}

json_t *group_target_json(const struct group_target *target)
{
    return json_pack("{s:o, s:o}", "key", json_line_bytes(target->key), "name",
                     json_line_bytes(target->name));
}

struct resp_item group_reply_next(struct span *reply)
{
    struct resp_item item;
    return resp_item_next(reply, &item) == ERR_OK ? item : (struct resp_item){0};
}

bool group_section_check(struct span section)
{
    const uint64_t silent = resp_text_number(group_list_find(section, "buckets_not_counted"));
    if (silent > 0)
        fprintf(stderr,
                "sierradb: %lu bucket%s didn't reply, so groups may be missing, and numbers too "
                "low\n",
                silent, silent == 1 ? "" : "s");
    return silent == 0;
}

void group_put_cell(struct table *table, unsigned column, struct span text)
{
    struct buf visible = {0};
    utf8_put_visible(&visible, text.len > 0 ? text : span_str("\"\""));
    buf_append_zeros(&visible, 1);
    table_put(table, column, (const char *)visible.ptr);
    buf_release(&visible);
}

/* Redis has several errors for a missing group, and one of them advises MKSTREAM. */
static bool means_missing(struct span error)
{
    static const char *const begins[] = {"NOGROUP ", "ERR no such key",
                                         "ERR The XGROUP subcommand requires the key"};
    for (size_t i = 0; i < sizeof begins / sizeof *begins; i++) {
        const struct span begin = span_str(begins[i]);
        if (error.len >= begin.len && memcmp(error.ptr, begin.ptr, begin.len) == 0)
            return true;
    }
    return false;
}

static struct group_event take_event(struct span *reply)
{
    struct span values[SEARCH_VALUES_MAX];
    search_take_row(reply, values);
    struct group_event event = {.consumer = values[1],
                                .is_held = !span_equal(values[2], span_str("-1")),
                                .idle_ms = resp_text_number(values[2]),
                                .deliveries = resp_text_number(values[3])};
    snprintf(event.id, sizeof event.id, "%.*s", (int)values[0].len, (const char *)values[0].ptr);
    return event;
}
