/* Writes and reads events as lines. */
#include "supervisor/operator/event_line.h"

#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#include "common/assert.h"
#include "common/cli/time_text.h"
#include "common/event_tags.h"
#include "common/stream_name.h"
#include "proto/deletion.h"
#include "proto/resp_reply.h"
#include "supervisor/operator/encoding.h"
#include "supervisor/operator/json_text.h"
#include "supervisor/operator/schedules.h"

/* The head of a RESP array, as *4\r\n. */
#define ARRAY_HEAD_LEN_MAX 24u

/* Seconds of the years 1973 to 5138; as milliseconds, these are days of 1970 to 1973. The node
 * takes them where an event has an id, for then it may be the copy of one that has such a time. */
#define SECONDS_FROM 100000000u
#define SECONDS_END  100000000000u

static void print_tags(struct span tags, struct buf *out);
static void print_content(const struct event_line *event, struct buf *out);
static void print_bytes(const char *name, struct span bytes, struct buf *out);
static bool is_embeddable(struct span text);
static uint64_t take_fields(const struct event_line *event, struct span *ret_items);
static struct span next_text(struct span *items);
static bool are_members(struct span items, uint64_t count);
static int compare_texts(const void *a, const void *b);
static void print_hex(struct span bytes, struct buf *out);
static void print_time(uint64_t timestamp_ms, struct buf *out);
static void join_fields(struct span items, uint64_t count, struct buf *out);
static bool is_begun(struct span line);
static bool is_left_out(struct span name, struct span value);
static bool take_member(struct span name, struct span value, struct event_memory *memory,
                        struct event_line *event, struct buf *error);
static bool expected(struct span name, const char *what, struct buf *error);
static bool take_text(struct span name, struct span value, struct event_memory *memory,
                      struct span *ret_text, struct buf *error);
static bool take_id(struct span name, struct span value, struct event_memory *memory,
                    struct span *ret_id, struct buf *error);
static bool take_number(struct span name, struct span value, uint64_t *ret_number,
                        struct buf *error);
static bool take_time(struct span name, struct span value, uint64_t *ret_ms, struct buf *error);
static bool parse_number(struct span value, uint64_t *ret_number);
static bool take_bytes(struct span name, struct span value, struct event_memory *memory,
                       struct span *ret_bytes, struct buf *error);
static bool take_hex(struct span name, struct span value, struct event_memory *memory,
                     struct span *ret_bytes, struct buf *error);
static bool take_tags(struct span name, struct span value, struct event_memory *memory,
                      struct span *ret_tags, struct buf *error);
static bool parse_fields(struct span name, struct span value, struct event_memory *memory,
                         struct span *ret_payload, struct buf *error);
static bool parse_field_text(struct span value, struct event_memory *memory, struct span *ret_text);

void event_line_print_stream(const struct uuid *key, struct span name, struct buf *out)
{
    if (is_deletions(key, name))
        buf_printf(out, DELETIONS_STREAM "-%u", (unsigned)uuid_hash(key));
    else
        stream_name_print(out, key, name);
}

bool event_line_is_deletion(const struct event_line *event)
{
    const struct span prefix = span_str(DELETIONS_STREAM "-");
    return event->stream.len > prefix.len && memcmp(event->stream.ptr, prefix.ptr, prefix.len) == 0;
}

/* --- JSON --- */

void event_line_print_json(const struct event_line *event, struct buf *out)
{
    buf_printf(out, "{\"stream\":");
    json_text_quote(event->stream, out);
    buf_printf(out, ",\"version\":%lu,\"name\":", event->version);
    json_text_quote(event->name, out);
    buf_printf(out, ",\"id\":");
    json_text_quote(event->id, out);
    buf_printf(out, ",\"timestamp\":%lu", event->timestamp_ms);
    if (event->position != 0) /* a string: JavaScript and jq would round the number */
        buf_printf(out, ",\"position\":\"%lu\"", event->position);
    schedules_print_json(event->due_ms, event->due_name, out);
    if (event->command_hash.len > 0) {
        buf_printf(out, ",\"command_hash\":");
        json_text_quote(event->command_hash, out);
    }
    print_tags(event->tags, out);
    print_content(event, out);
    print_bytes("metadata", event->metadata, out);
    buf_printf(out, "}\n");
}

static void print_tags(struct span tags, struct buf *out)
{
    struct span tag;
    if (tags.len == 0)
        return;
    for (const char *before = ",\"tags\":["; event_tags_next(&tags, &tag); before = ",") {
        buf_printf(out, "%s", before);
        json_text_quote(tag, out);
    }
    buf_printf(out, "]");
}

/* The payload; or the fields, as an object where each name is a text and comes once, else as an
 * array of names and values in turn. */
static void print_content(const struct event_line *event, struct buf *out)
{
    struct span items;
    uint64_t count = take_fields(event, &items);
    if (count == 0) {
        print_bytes("payload", event->payload, out);
        return;
    }
    bool members = are_members(items, count);
    buf_printf(out, ",\"fields\":%s", members ? "{" : "[");
    for (uint64_t i = 0; i < count; i++) {
        buf_printf(out, "%s", i == 0 ? "" : members && i % 2 == 1 ? ":" : ",");
        json_text_quote_any(next_text(&items), out);
    }
    buf_printf(out, members ? "}" : "]");
}

/* Objects and arrays stand in the line as they are, so that programs can look into them; the reader
 * takes the same bytes out again. All other text is a string, and what is no text is hexadecimal.
 */
static void print_bytes(const char *name, struct span bytes, struct buf *out)
{
    size_t start = out->len;
    if (bytes.len == 0)
        return;
    buf_printf(out, ",\"%s\":", name);
    if (is_embeddable(bytes)) {
        buf_append_span(out, bytes);
    } else if (!json_text_quote(bytes, out)) {
        out->len = start;
        buf_printf(out, ",\"%s_hex\":", name);
        print_hex(bytes, out);
    }
}

static void print_hex(struct span bytes, struct buf *out)
{
    buf_append(out, "\"", 1);
    for (size_t i = 0; i < bytes.len; i++)
        buf_printf(out, "%02x", bytes.ptr[i]);
    buf_append(out, "\"", 1);
}

static bool is_embeddable(struct span text)
{
    uint8_t first = text.ptr[0], last = text.ptr[text.len - 1];
    const char *wrong;
    size_t column;
    bool looks_so = (first == '{' && last == '}') || (first == '[' && last == ']');
    return looks_so && !json_text_has_controls(text) && text_is_utf8(text) &&
           json_text_check(text, &wrong, &column);
}

/* --- Fields --- */

/* How many texts the event's fields are, names and values in turn; 0: it is no event of fields. */
static uint64_t take_fields(const struct event_line *event, struct span *ret_items)
{
    struct resp_item item;
    *ret_items = event->payload;
    if (!span_equal(event->name, span_str(EVENT_OF_FIELDS)) ||
        resp_item_next(ret_items, &item) != ERR_OK || item.type != '*' || item.parts % 2 != 0)
        return 0;
    struct span rest = *ret_items;
    for (uint64_t i = 0; i < item.parts; i++) {
        struct resp_item text;
        if (resp_item_next(&rest, &text) != ERR_OK || text.type != '$')
            return 0;
    }
    return rest.len == 0 ? item.parts : 0;
}

static struct span next_text(struct span *items)
{
    struct resp_item item;
    enum err err = resp_item_next(items, &item);
    ASSERT(err == ERR_OK); /* take_fields() has seen it */
    return item.text;
}

static bool are_members(struct span items, uint64_t count)
{
    struct span *names = calloc(count / 2, sizeof *names);
    ASSERT(names != NULL);
    bool ok = true;
    for (uint64_t i = 0; i < count / 2; i++) {
        names[i] = next_text(&items);
        next_text(&items);
        ok = ok && text_is_utf8(names[i]);
    }
    qsort(names, count / 2, sizeof *names, compare_texts);
    for (uint64_t i = 1; i < count / 2; i++)
        ok = ok && !span_equal(names[i - 1], names[i]);
    free(names);
    return ok;
}

static int compare_texts(const void *a, const void *b)
{
    const struct span *x = a, *y = b;
    return span_compare(*x, *y);
}

/* --- Text --- */

void event_line_print_text(const struct event_line *event, bool in_colours, size_t payload_max,
                           struct buf *out)
{
    const char *dim = in_colours ? "\033[2m" : "", *blue = in_colours ? "\033[36m" : "";
    const char *bold = in_colours ? "\033[1m" : "", *end = in_colours ? "\033[0m" : "";
    struct span items, content = event->payload;
    struct buf fields = {0};
    uint64_t count = take_fields(event, &items);
    if (count > 0) {
        join_fields(items, count, &fields);
        content = buf_span(&fields);
    }
    struct span payload = content;
    buf_printf(out, "%s", dim);
    print_time(event->timestamp_ms, out);
    buf_printf(out, "%s %s", end, blue);
    utf8_put_visible(out, event->stream);
    buf_printf(out, "%s %lu", end, event->version);
    if (count == 0) {
        buf_printf(out, " %s", bold);
        utf8_put_visible(out, event->name);
        buf_printf(out, "%s", end);
    }
    schedules_print_text(event->due_ms, event->due_name, out);
    if (event->tags.len > 0) {
        buf_printf(out, " %stags=", dim);
        utf8_put_visible(out, event->tags);
        buf_printf(out, "%s", end);
    }
    while (payload.len > payload_max || (payload.len > 0 && payload.len < content.len &&
                                         (payload.ptr[payload.len] & 0xc0) == 0x80))
        payload.len = payload.len > payload_max ? payload_max : payload.len - 1;
    if (payload.len > 0)
        buf_append(out, " ", 1);
    utf8_put_visible(out, payload);
    if (payload.len < content.len)
        buf_printf(out, "%s... (%zu bytes)%s", dim, content.len, end);
    buf_append(out, "\n", 1);
    buf_release(&fields);
}

/* Names and values in turn, as they were written for XADD: in quotes where a text has blanks or
 * quotes, or nothing at all. */
static void join_fields(struct span items, uint64_t count, struct buf *out)
{
    for (uint64_t i = 0; i < count; i++) {
        struct span text = next_text(&items);
        bool quoted = text.len == 0;
        for (size_t k = 0; k < text.len; k++)
            quoted |= strchr(" \"'", text.ptr[k]) != NULL;
        if (i > 0)
            buf_append(out, " ", 1);
        if (!quoted || !json_text_quote(text, out))
            utf8_put_visible(out, text); /* one that is no text leaves the others readable */
    }
}

/* With the day where that isn't today. */
static void print_time(uint64_t timestamp_ms, struct buf *out)
{
    time_t now = time(NULL), seconds = (time_t)(timestamp_ms / 1000);
    struct tm today, then;
    char text[48];
    if (localtime_r(&now, &today) == NULL || localtime_r(&seconds, &then) == NULL) {
        buf_printf(out, "%lu", timestamp_ms);
        return;
    }
    bool same_day = today.tm_year == then.tm_year && today.tm_yday == then.tm_yday;
    strftime(text, sizeof text, same_day ? "%T" : "%F %T", &then);
    buf_printf(out, "%s.%03lu", text, timestamp_ms % 1000);
}

/* --- Reading --- */

bool event_line_parse(struct span line, struct event_memory *memory, struct event_line *ret_event,
                      struct buf *error)
{
    const char *wanted;
    size_t column;
    struct span value, members, name;
    *ret_event = (struct event_line){
        .version = EVENT_NOT_GIVEN, .timestamp_ms = EVENT_NOT_GIVEN, .due_ms = EVENT_NOT_GIVEN};
    if (!text_is_utf8(line)) {
        buf_printf(error, "this isn't UTF-8: save the file with this encoding");
        return false;
    }
    if (!json_text_check(line, &wanted, &column)) {
        buf_printf(error, "this isn't JSON: expected %s at column %zu", wanted, column);
        if (is_begun(line))
            buf_printf(error, ". Each line holds one whole event: `jq -c '%s'` writes a file so",
                       line.ptr[0] == '[' ? ".[]" : ".");
        return false;
    }
    (void)json_text_next(&line, &value);
    if (value.ptr[0] != '{') {
        buf_printf(error, "expected an object, as in {\"name\":\"OrderPaid\"}%s",
                   value.ptr[0] == '[' ? ": `jq -c '.[]'` makes lines of an array" : "");
        return false;
    }
    /* What is read out of a line is never longer: so nothing moves that a span points to. */
    buf_reserve(&memory->texts, value.len);
    members = json_text_inside(value);
    while (json_text_next(&members, &name) && json_text_next(&members, &value)) {
        size_t start = memory->texts.len;
        if (!json_text_unquote(name, &memory->texts)) {
            buf_printf(error, "a name ends in half of a character");
            return false;
        }
        name = span_of(memory->texts.ptr + start, memory->texts.len - start);
        if (!is_left_out(name, value) && !take_member(name, value, memory, ret_event, error))
            return false;
    }
    if (ret_event->id.ptr == NULL && ret_event->timestamp_ms >= SECONDS_FROM &&
        ret_event->timestamp_ms < SECONDS_END)
        return expected(span_str("timestamp"), "milliseconds, got seconds", error);
    if (memory->fields.len > 0) {
        if (ret_event->name.len > 0 && !span_equal(ret_event->name, span_str(EVENT_OF_FIELDS)))
            return expected(span_str("fields"), "no name beside them", error);
        ret_event->has_only_fields = ret_event->name.len == 0;
        ret_event->name = span_str(EVENT_OF_FIELDS);
    }
    return true;
}

/* A file that was written for people: its values go on in further lines. */
static bool is_begun(struct span line)
{
    const uint8_t *last = line.ptr + line.len - 1;
    while (last > line.ptr && (*last == ' ' || *last == '\r'))
        last--;
    return *last == '{' || *last == '[';
}

/* Serializers write null for what has no value. */
static bool is_left_out(struct span name, struct span value)
{
    static const char *const names[] = {"stream",       "name",        "id",       "version",
                                        "timestamp",    "payload",     "metadata", "payload_hex",
                                        "metadata_hex", "fields",      "tags",     "due",
                                        "due_name",     "command_hash"};
    if (!span_equal(value, span_str("null")))
        return false;
    for (size_t i = 0; i < sizeof names / sizeof *names; i++) {
        if (span_equal(name, span_str(names[i])))
            return true;
    }
    return false;
}

static bool take_member(struct span name, struct span value, struct event_memory *memory,
                        struct event_line *event, struct buf *error)
{
    if (span_equal(name, span_str("stream")))
        return take_text(name, value, memory, &event->stream, error) &&
               (event->stream.len > 0 || expected(name, "a text", error));
    if (span_equal(name, span_str("name")))
        return take_text(name, value, memory, &event->name, error);
    if (span_equal(name, span_str("id")))
        return take_id(name, value, memory, &event->id, error);
    if (span_equal(name, span_str("version")))
        return take_number(name, value, &event->version, error);
    if (span_equal(name, span_str("timestamp")))
        return take_time(name, value, &event->timestamp_ms, error);
    if (span_equal(name, span_str("payload")))
        return take_bytes(name, value, memory, &event->payload, error);
    if (span_equal(name, span_str("metadata")))
        return take_bytes(name, value, memory, &event->metadata, error);
    if (span_equal(name, span_str("payload_hex")))
        return take_hex(name, value, memory, &event->payload, error);
    if (span_equal(name, span_str("metadata_hex")))
        return take_hex(name, value, memory, &event->metadata, error);
    if (span_equal(name, span_str("fields")))
        return parse_fields(name, value, memory, &event->payload, error);
    if (span_equal(name, span_str("tags")))
        return take_tags(name, value, memory, &event->tags, error);
    if (span_equal(name, span_str("command_hash")))
        return take_text(name, value, memory, &event->command_hash, error);
    if (span_equal(name, span_str("due")))
        return take_time(name, value, &event->due_ms, error);
    if (span_equal(name, span_str("due_name")))
        return take_text(name, value, memory, &event->due_name, error);
    if (span_equal(name, span_str("position")))
        return true; /* the store that takes the event gives it a new one */
    buf_printf(error, "unknown: '");
    utf8_put_visible(error, name);
    buf_printf(
        error,
        "'; expected name, stream, payload, metadata, fields, tags, id, version or timestamp");
    return false;
}

static bool expected(struct span name, const char *what, struct buf *error)
{
    buf_printf(error, "%.*s: expected %s", (int)name.len, (const char *)name.ptr, what);
    return false;
}

static bool take_text(struct span name, struct span value, struct event_memory *memory,
                      struct span *ret_text, struct buf *error)
{
    size_t start = memory->texts.len;
    if (ret_text->ptr != NULL)
        return expected(name, "it once", error);
    if (value.ptr[0] != '"')
        return expected(name, "a text", error);
    if (!json_text_unquote(value, &memory->texts))
        return expected(name, "whole characters: half of one, as \\ud83d, means nothing", error);
    *ret_text = span_of(memory->texts.ptr + start, memory->texts.len - start);
    return true;
}

/* Ids of other stores may be numbers. */
static bool take_id(struct span name, struct span value, struct event_memory *memory,
                    struct span *ret_id, struct buf *error)
{
    if (ret_id->ptr == NULL && (isdigit(value.ptr[0]) || value.ptr[0] == '-')) {
        *ret_id = value;
        return true;
    }
    return take_text(name, value, memory, ret_id, error) &&
           (ret_id->len > 0 || expected(name, "a number, or a string that isn't empty", error));
}

static bool take_number(struct span name, struct span value, uint64_t *ret_number,
                        struct buf *error)
{
    if (*ret_number != EVENT_NOT_GIVEN)
        return expected(name, "it once", error);
    return parse_number(value, ret_number) || expected(name, "a number from 0 on", error);
}

static bool take_time(struct span name, struct span value, uint64_t *ret_ms, struct buf *error)
{
    if (*ret_ms != EVENT_NOT_GIVEN)
        return expected(name, "it once", error);
    return parse_number(value, ret_ms) ||
           (value.ptr[0] == '"' && time_text_parse(json_text_inside(value), ret_ms)) ||
           expected(name,
                    "milliseconds since 1970, or a time with its zone, as "
                    "\"2024-01-02T03:04:05.678Z\"",
                    error);
}

/* Programs that know only floating point write 17.0; those that fear it write "17". */
static bool parse_number(struct span value, uint64_t *ret_number)
{
    uint64_t number = 0;
    if (value.ptr[0] == '"')
        value = json_text_inside(value);
    const uint8_t *point = value.len > 0 ? memchr(value.ptr, '.', value.len) : NULL;
    size_t len = point != NULL ? (size_t)(point - value.ptr) : value.len;
    for (size_t i = len + 1; i < value.len; i++) {
        if (value.ptr[i] != '0')
            return false;
    }
    for (size_t i = 0; i < len; i++) {
        if (value.ptr[i] < '0' || value.ptr[i] > '9' ||
            __builtin_mul_overflow(number, 10, &number) ||
            __builtin_add_overflow(number, (uint64_t)(value.ptr[i] - '0'), &number))
            return false;
    }
    *ret_number = number;
    return len > 0 && number != EVENT_NOT_GIVEN;
}

static bool take_bytes(struct span name, struct span value, struct event_memory *memory,
                       struct span *ret_bytes, struct buf *error)
{
    if (value.ptr[0] == '"')
        return take_text(name, value, memory, ret_bytes, error);
    if (ret_bytes->ptr != NULL)
        return expected(name, "it once", error);
    *ret_bytes = value;
    return true;
}

static bool take_hex(struct span name, struct span value, struct event_memory *memory,
                     struct span *ret_bytes, struct buf *error)
{
    size_t start = memory->texts.len;
    if (ret_bytes->ptr != NULL)
        return expected(name, "it once", error);
    bool ok = value.ptr[0] == '"' && json_text_unquote(value, &memory->texts);
    size_t len = memory->texts.len - start;
    uint8_t *bytes = memory->texts.ptr + start;
    for (size_t i = 0; ok && i < len; i++)
        ok = isxdigit(bytes[i]);
    if (!ok || len % 2 != 0)
        return expected(name, "two hexadecimal digits for each byte", error);
    for (size_t i = 0; i < len / 2; i++) {
        char digits[3] = {(char)bytes[2 * i], (char)bytes[2 * i + 1], '\0'};
        bytes[i] = (uint8_t)strtoul(digits, NULL, 16);
    }
    memory->texts.len = start + len / 2;
    *ret_bytes = span_of(bytes, len / 2);
    return true;
}

/* Joins them with commas, so each is checked for what would change their number. */
static bool take_tags(struct span name, struct span value, struct event_memory *memory,
                      struct span *ret_tags, struct buf *error)
{
    static const char form[] = "an array of strings, as [\"course:1\",\"student:7\"]";
    const size_t start = memory->texts.len;
    struct span item;
    uint32_t count = 0;
    if (ret_tags->ptr != NULL)
        return expected(name, "it once", error);
    if (value.ptr[0] != '[')
        return expected(name, form, error);
    for (struct span items = json_text_inside(value); json_text_next(&items, &item); count++) {
        struct span tag = {0};
        if (item.ptr[0] != '"')
            return expected(name, form, error);
        if (count > 0)
            buf_append(&memory->texts, ",", 1);
        if (!take_text(name, item, memory, &tag, error))
            return false;
        if (tag.len == 0 || memchr(tag.ptr, ',', tag.len) != NULL) {
            buf_printf(error, "tag %u %s", count + 1,
                       tag.len == 0 ? "is empty" : "has a comma; give each tag its own string");
            return false;
        }
    }
    *ret_tags = span_of(memory->texts.ptr + start, memory->texts.len - start);
    return event_tags_check(*ret_tags, &count, error);
}

/* Makes the RESP array that XADD would have stored. */
static bool parse_fields(struct span name, struct span value, struct event_memory *memory,
                         struct span *ret_payload, struct buf *error)
{
    struct buf *fields = &memory->fields;
    char head[ARRAY_HEAD_LEN_MAX];
    uint64_t count = 0;
    if (ret_payload->ptr != NULL)
        return expected(name, "it once, and no payload beside it", error);
    bool ok = value.ptr[0] == '{' || value.ptr[0] == '[';
    struct span items = ok ? json_text_inside(value) : value, item, text;
    buf_append_zeros(fields, sizeof head); /* the count is known at the end */
    for (; ok && json_text_next(&items, &item); count++) {
        ok = parse_field_text(item, memory, &text);
        if (!ok)
            break;
        buf_printf(fields, "$%zu\r\n", text.len);
        buf_append_span(fields, text);
        buf_append(fields, "\r\n", 2);
    }
    if (!ok || count == 0 || count % 2 != 0)
        return expected(name, "names with string values, as {\"type\":\"OrderPlaced\"}", error);
    size_t len = (size_t)snprintf(head, sizeof head, "*%lu\r\n", count);
    size_t start = sizeof head - len;
    memcpy(fields->ptr + start, head, len);
    *ret_payload = span_of(fields->ptr + start, fields->len - start);
    return true;
}

/* A string; {"hex":"ff"} for what is no text; a number, true, false or null as it stands there. */
static bool parse_field_text(struct span value, struct event_memory *memory, struct span *ret_text)
{
    struct span inside, name, bytes;
    struct buf ignored = {0};
    *ret_text = (struct span){0};
    if (value.ptr[0] == '{') {
        inside = json_text_inside(value);
        bool ok = json_text_next(&inside, &name) && span_equal(name, span_str("\"hex\"")) &&
                  json_text_next(&inside, &bytes) &&
                  take_hex(name, bytes, memory, ret_text, &ignored) &&
                  !json_text_next(&inside, &name);
        buf_release(&ignored);
        return ok;
    }
    size_t start = memory->texts.len;
    *ret_text = value;
    if (value.ptr[0] == '"') {
        if (!json_text_unquote(value, &memory->texts))
            return false;
        *ret_text = span_of(memory->texts.ptr + start, memory->texts.len - start);
    }
    return value.ptr[0] != '[';
}

void event_memory_release(struct event_memory *memory)
{
    buf_release(&memory->texts);
    buf_release(&memory->fields);
}
