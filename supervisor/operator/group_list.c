/* A group's line in INFO looks like "group0:key=$ce-order,name=billing,consumers=2,lag=3". Its
 * values are percent-encoded, so they contain no separator. */
#include "supervisor/operator/group_list.h"

#include <ctype.h>
#include <stdlib.h>

#include "common/json_quote.h"
#include "common/lines.h"
#include "common/utf8.h"
#include "proto/resp_reply.h"

static void print_json_text(struct span line, const char *field, struct buf *out);
static void print_shell_word(struct span word, struct buf *out);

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

void group_line_print_json(struct span line, struct buf *out)
{
    static const char *const numbers[][2] = {
        {"consumers", ""},        {"lag", ""},           {"pending", ""},  {"delayed", ""},
        {"parked", ""},           {"oldest_ms", ""},     {"lease", "_ms"}, {"max_deliveries", ""},
        {"backoff_first", "_ms"}, {"backoff_max", "_ms"}};
    const char *order = group_line_order(line);
    print_json_text(line, "key", out);
    buf_printf(out, ",");
    print_json_text(line, "name", out);
    for (size_t i = 0; i < sizeof numbers / sizeof *numbers; i++)
        buf_printf(out, ",\"%s%s\":%lu", numbers[i][0], numbers[i][1],
                   group_line_number(line, numbers[i][0]));
    buf_printf(out, ",\"full\":%s,", group_line_number(line, "full") != 0 ? "true" : "false");
    print_json_text(line, "filter", out);
    if (order != NULL)
        buf_printf(out, ",\"order\":\"%s\"", order);
    else
        buf_printf(out, ",\"order\":null");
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
    print_shell_word(key, out);
    buf_printf(out, " ");
    print_shell_word(name, out);
}

static void print_json_text(struct span line, const char *field, struct buf *out)
{
    struct buf text = {0};
    group_line_text(line, field, &text);
    buf_printf(out, "\"%s\":", field);
    json_text_quote_any(buf_span(&text), out);
    buf_release(&text);
}

/* A space is escaped as well, so that a line is never wrapped inside a word. */
static void print_shell_word(struct span word, struct buf *out)
{
    bool is_plain = word.len > 0;
    bool needs_escapes = !text_is_utf8(word);
    for (size_t i = 0; i < word.len; i++) {
        const uint8_t byte = word.ptr[i];
        is_plain &= isalnum(byte) || (byte != '\0' && strchr("-_.:/@+", byte) != NULL);
        needs_escapes |=
            byte == '\'' || byte == ' ' || utf8_control_len(word.ptr + i, word.ptr + word.len) > 0;
    }
    buf_printf(out, "%s%s", needs_escapes ? "$" : "", is_plain ? "" : "'");
    for (size_t i = 0; i < word.len; i++) {
        const uint8_t byte = word.ptr[i];
        if (needs_escapes && (byte <= ' ' || byte >= 0x7f || byte == '\'' || byte == '\\'))
            buf_printf(out, "\\x%02x", byte);
        else
            buf_append(out, &byte, 1);
    }
    buf_printf(out, "%s", is_plain ? "" : "'");
}
