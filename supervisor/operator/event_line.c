/* Writes events as lines. event_line_parse.c reads them. */
#include "supervisor/operator/event_line.h"

#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#include "common/assert.h"
#include "common/event_tags.h"
#include "common/hex.h"
#include "common/stream_name.h"
#include "common/utf8.h"
#include "proto/deletion.h"
#include "proto/resp_reply.h"
#include "supervisor/operator/json_text.h"
#include "supervisor/operator/schedules.h"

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
    hex_append(out, bytes);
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
