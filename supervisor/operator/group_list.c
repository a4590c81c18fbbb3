/* A group's line in INFO looks like "group0:key=$ce-order,name=billing,consumers=2,lag=3". Its
 * values are percent-encoded, so they contain no separator. */
#include "supervisor/operator/group_list.h"

#include <ctype.h>
#include <stdlib.h>

#include "common/cli/text.h"
#include "common/lines.h"
#include "proto/resp_reply.h"

static json_t *json_of_text(struct span line, const char *field);

bool group_list_next(struct span *section, struct span *ret_line)
{
    const struct span prefix = span_str("group");
    while (section->len > 0) {
        struct span line = lines_take_until(section, '\n');
        const struct span label = lines_take_until(&line, ':');
        if (label.len > prefix.len && memcmp(label.ptr, prefix.ptr, prefix.len) == 0 &&
            isdigit(label.ptr[prefix.len])) {
            *ret_line = lines_take_until(&line, '\r');
            return true;
        }
    }
    return false;
}

struct span group_list_find(struct span section, const char *name)
{
    while (section.len > 0) {
        struct span line = lines_take_until(&section, '\n');
        if (span_equal(lines_take_until(&line, ':'), span_str(name)))
            return lines_take_until(&line, '\r');
    }
    return span_str("");
}

struct span group_line_field(struct span line, const char *field)
{
    while (line.len > 0) {
        struct span value = lines_take_until(&line, ',');
        if (span_equal(lines_take_until(&value, '='), span_str(field)))
            return value;
    }
    return span_str("");
}

uint64_t group_line_number(struct span line, const char *field)
{
    return resp_text_number(group_line_field(line, field));
}

void group_line_text(struct span line, const char *field, struct buf *out)
{
    group_word_decode(group_line_field(line, field), out);
}

const char *group_line_order(struct span line)
{
    const struct span key = group_line_field(line, "key");
    const struct span deletions = span_str("$deletions-");
    const bool is_deletions =
        key.len > deletions.len && memcmp(key.ptr, deletions.ptr, deletions.len) == 0;
    if (key.len == 0 || key.ptr[0] != '$' || is_deletions)
        return NULL;
    return span_equal(group_line_field(line, "order"), span_str("stream")) ? "stream" : "key";
}

json_t *group_line_json(struct span line)
{
    static const struct {
        const char *key, *field;
    } numbers[] = {{"consumers", "consumers"},
                   {"lag", "lag"},
                   {"pending", "pending"},
                   {"delayed", "delayed"},
                   {"parked", "parked"},
                   {"oldest_ms", "oldest_ms"},
                   {"lease_ms", "lease"},
                   {"max_deliveries", "max_deliveries"},
                   {"backoff_first_ms", "backoff_first"},
                   {"backoff_max_ms", "backoff_max"}};
    json_t *json = json_pack("{s:o, s:o}", "key", json_of_text(line, "key"), "name",
                             json_of_text(line, "name"));
    for (size_t i = 0; i < sizeof numbers / sizeof *numbers; i++)
        json_line_set_number(json, numbers[i].key, group_line_number(line, numbers[i].field));
    json_object_update_new(
        json, json_pack("{s:b, s:o, s:s?}", "full", group_line_number(line, "full") != 0, "filter",
                        json_of_text(line, "filter"), "order", group_line_order(line)));
    return json;
}

void group_word_decode(struct span word, struct buf *out)
{
    for (size_t i = 0; i < word.len; i++) {
        uint8_t byte = word.ptr[i];
        if (byte == '%' && i + 2 < word.len && isxdigit(word.ptr[i + 1]) &&
            isxdigit(word.ptr[i + 2])) {
            const char digits[] = {(char)word.ptr[i + 1], (char)word.ptr[i + 2], '\0'};
            byte = (uint8_t)strtoul(digits, NULL, 16);
            i += 2;
        }
        buf_append(out, &byte, 1);
    }
}

void group_print_arguments(struct span key, struct span name, struct buf *out)
{
    if ((key.len > 0 && key.ptr[0] == '-') || (name.len > 0 && name.ptr[0] == '-'))
        buf_printf(out, "-- "); /* else it is read as an option */
    text_put_shell_word(out, key, true);
    buf_printf(out, " ");
    text_put_shell_word(out, name, true);
}

static json_t *json_of_text(struct span line, const char *field)
{
    struct buf text = {0};
    group_line_text(line, field, &text);
    json_t *json = json_line_bytes(buf_span(&text));
    buf_release(&text);
    return json;
}
