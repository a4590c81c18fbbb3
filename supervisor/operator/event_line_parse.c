/* Reads an event from a line of JSON, and names what is wrong with any other line. */
#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>

#include "common/cli/time_text.h"
#include "common/event_tags.h"
#include "common/utf8.h"
#include "supervisor/operator/event_line.h"
#include "supervisor/operator/json_text.h"

/* The head of a RESP array, as *4\r\n. */
#define ARRAY_HEAD_LEN_MAX 24U

/* Seconds of the years 1973 to 5138; as milliseconds, these are days of 1970 to 1973. The node
 * takes them where an event has an id, for then it may be the copy of one that has such a time. */
#define SECONDS_FROM 100000000U
#define SECONDS_END  100000000000U

static struct span skip_mark(struct span text);
static struct span skip_blanks(struct span text);
static bool has_known_form(struct span line, struct buf *error);
static bool is_utf8(struct span line, struct buf *error);
static bool has_sound_time(const struct event_line *event, struct buf *error);
static const char *name_excess(uint64_t number);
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

bool event_line_parse(struct span line, struct event_memory *memory, struct event_line *ret_event,
                      struct buf *error)
{
    const char *wanted;
    size_t column;
    struct span value, members, name;
    *ret_event = (struct event_line){
        .version = EVENT_NOT_GIVEN, .timestamp_ms = EVENT_NOT_GIVEN, .due_ms = EVENT_NOT_GIVEN};
    line = skip_mark(line);
    if (!has_known_form(line, error) || !is_utf8(line, error))
        return false;
    if (!json_text_check(line, &wanted, &column)) {
        buf_printf(error, "this isn't JSON: expected %s at column %zu", wanted, column);
        if (is_begun(line))
            buf_printf(error, ". Each line holds one whole event: `jq -c '%s'` writes a file so",
                       line.ptr[0] == '[' ? ".[]" : ".");
        return false;
    }
    (void)json_text_next(&line, &value);
    if (!event_line_may_begin(value, error))
        return false;
    /* Nothing read out of a line is longer than it, so nothing moves that a span points to. */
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
    if (!has_sound_time(ret_event, error))
        return false;
    if (memory->fields.len > 0) {
        if (ret_event->name.len > 0 && !span_equal(ret_event->name, span_str(EVENT_OF_FIELDS)))
            return expected(span_str("fields"), "no name beside them", error);
        ret_event->has_only_fields = ret_event->name.len == 0;
        ret_event->name = span_str(EVENT_OF_FIELDS);
    }
    return true;
}

bool event_line_is_blank(struct span line)
{
    return skip_blanks(line).len == 0;
}

bool event_line_may_begin(struct span start, struct buf *error)
{
    /* The start may end within a character, so only its zero bytes show another encoding. */
    if (!has_known_form(start, error) ||
        (memchr(start.ptr, '\0', start.len) != NULL && !is_utf8(start, error)))
        return false;
    start = skip_blanks(start);
    if (start.len == 0 || start.ptr[0] == '{')
        return true;
    buf_printf(error, "expected an object, as in {\"name\":\"OrderPaid\"}%s",
               start.ptr[0] == '[' ? ": `jq -c '.[]'` makes lines of an array" : "");
    return false;
}

/* Any line may have a byte order mark, because files may have been joined. */
static struct span skip_mark(struct span text)
{
    const bool has_mark = text.len >= 3 && memcmp(text.ptr, "\xef\xbb\xbf", 3) == 0;
    return has_mark ? span_of(text.ptr + 3, text.len - 3) : text;
}

static struct span skip_blanks(struct span text)
{
    text = skip_mark(text);
    while (text.len > 0 && (text.ptr[0] == ' ' || text.ptr[0] == '\t' || text.ptr[0] == '\r'))
        text = span_of(text.ptr + 1, text.len - 1);
    return text;
}

/* Names the inputs that are told by their first bytes. */
static bool has_known_form(struct span line, struct buf *error)
{
    static const struct {
        const char *start, *problem;
    } forms[] = {
        {"\x1f\x8b", "this is compressed with gzip: pipe it through `gzip -dc`"},
        {"\x28\xb5\x2f\xfd", "this is compressed with zstd: pipe it through `zstd -dc`"},
        {"\xfd\x37zXZ", "this is compressed with xz: pipe it through `xz -dc`"},
        {"BZh", "this is compressed with bzip2: pipe it through `bzip2 -dc`"},
        {"PK\x03\x04", "this is a zip archive: `unzip -p FILE` prints its content"},
    };
    for (size_t i = 0; line.len > 0 && line.ptr[0] != '{' && i < sizeof forms / sizeof *forms;
         i++) {
        const size_t len = strlen(forms[i].start);
        if (line.len >= len && memcmp(line.ptr, forms[i].start, len) == 0) {
            buf_printf(error, "%s", forms[i].problem);
            return false;
        }
    }
    return true;
}

static bool is_utf8(struct span line, struct buf *error)
{
    const char *problem = text_check_encoding(line);
    if (problem != NULL)
        buf_printf(error, "this %s", problem);
    return problem == NULL;
}

static bool has_sound_time(const struct event_line *event, struct buf *error)
{
    const uint64_t ms = event->timestamp_ms;
    const bool are_seconds = event->id.ptr == NULL && ms >= SECONDS_FROM && ms < SECONDS_END;
    const char *got = are_seconds ? "seconds" : name_excess(ms);
    if (ms == EVENT_NOT_GIVEN || got == NULL)
        return true;
    buf_printf(error, "timestamp: expected milliseconds, got %s", got);
    return false;
}

/* Names what a number probably is that is too high for an event's timestamp, whose nanoseconds must
 * fit 64 bits. Returns NULL for any other number. .NET and Windows count ticks of 100 ns. */
static const char *name_excess(uint64_t number)
{
    if (number <= UINT64_MAX / 1000000)
        return NULL;
    if (number < UINT64_C(300000000000000)) /* The year 9999 lies below that. */
        return "a time after the year 2554";
    if (number < UINT64_C(10000000000000000))
        return "microseconds";
    return number < UINT64_C(700000000000000000) ? "ticks of 100 ns" : "nanoseconds";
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
