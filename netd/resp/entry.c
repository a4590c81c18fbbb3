/* What entry.h promises. */
#include "netd/resp/entry.h"

#include "common/assert.h"
#include "common/limits.h"
#include "common/stream_name.h"
#include "netd/resp/events.h"
#include "netd/resp/put.h"
#include "proto/deletion.h"
#include "proto/extensions.h"

/* Under a partition's key: stream_id and stream_version, with their names. */
#define PARTITION_STRINGS 4u
#define TAGS_STRINGS      2u
#define SCHEDULE_STRINGS  4u

/* All but the event's texts: 20 strings, their headers, an id and the stream's name with its key.
 */
#define ENTRY_FIXED_BYTES_MAX 704u

static uint8_t *put_id(uint8_t *p, uint64_t number);
static uint8_t *put_plain(uint8_t *p, unsigned further, struct span payload);
static uint8_t *put_stream(uint8_t *p, const struct rec_stored_event *event);
static bool take_number(struct span *text, char type, uint64_t *ret_value);

void reply_entry_id(struct buf *out, uint64_t number)
{
    uint8_t *start = buf_reserve(out, 2 * PUT_BYTES_MAX);
    out->len += (size_t)(put_id(start, number) - start);
}

static inline uint8_t *reserve_entry(struct buf *out, const struct rec_stored_event *event)
{
    return buf_reserve(out, ENTRY_FIXED_BYTES_MAX + event->name.len + event->metadata.len +
                                event->payload.len + event->tags.len + event->extensions.len);
}

/* The strings of the fields that most events lack. */
static unsigned count_optional(const struct rec_stored_event *event)
{
    return (event->tags.len > 0 ? TAGS_STRINGS : 0) +
           (extensions_have_schedule(event->extensions) ? SCHEDULE_STRINGS : 0);
}

static uint8_t *put_optional(uint8_t *p, const struct rec_stored_event *event)
{
    struct schedule schedule;
    if (event->tags.len > 0)
        p = put_bulk(PUT_TEXT(p, "$4\r\ntags\r\n"), event->tags);
    if (!extensions_schedule(event->extensions, &schedule))
        return p;
    p = put_digits_bulk(PUT_TEXT(p, "$3\r\ndue\r\n"), schedule.due_ms);
    return put_bulk(PUT_TEXT(p, "$8\r\ndue_name\r\n"), schedule.name);
}

/* The list of an entry's fields. */
static inline __attribute__((always_inline)) uint8_t *
put_fields(uint8_t *p, bool in_partition, const struct rec_stored_event *event)
{
    const bool has_optional = (event->tags.len | event->extensions.len) != 0;
    const unsigned further =
        (in_partition ? PARTITION_STRINGS : 0) + (has_optional ? count_optional(event) : 0);
    if (span_equal(event->name, span_of(ENTRY_NAME, sizeof ENTRY_NAME - 1))) {
        p = put_plain(p, further, event->payload);
    } else {
        p = put_header(p, '*', 10 + further);
        p = put_bulk(PUT_TEXT(p, "$10\r\nevent_name\r\n"), event->name);
        p = put_bulk(PUT_TEXT(p, "$7\r\npayload\r\n"), event->payload);
        p = put_bulk(PUT_TEXT(p, "$8\r\nmetadata\r\n"), event->metadata);
        p = PUT_TEXT(p, "$8\r\nevent_id\r\n$36\r\n");
        uuid_format(&event->event_id, (char *)p);
        p = PUT_TEXT(p + UUID_TEXT_LEN, "\r\n$9\r\ntimestamp\r\n");
        p = put_digits_bulk(p, event->timestamp_ms);
    }
    if (in_partition)
        p = put_stream(p, event);
    return has_optional ? put_optional(p, event) : p;
}

void reply_entry(struct buf *out, bool in_partition, const struct rec_stored_event *event)
{
    uint8_t *start = reserve_entry(out, event);
    uint8_t *p = put_id(PUT_TEXT(start, "*2\r\n"), in_partition ? event->sequence : event->version);
    out->len += (size_t)(put_fields(p, in_partition, event) - start);
}

/* <first>-<second> as a bulk string. */
static void reply_id_of_parts(struct buf *out, uint64_t first, uint64_t second)
{
    uint8_t id[2 * REPLY_NUMBER_LEN_MAX + 1], *p = put_digits(id, first);
    *p++ = '-';
    resp_bulk(out, span_of(id, (size_t)(put_digits(p, second) - id)));
}

/* Under a key of all partitions. */
static void reply_fields_among_all(struct buf *out, const struct rec_stored_event *event)
{
    uint8_t *start = reserve_entry(out, event);
    out->len += (size_t)(put_fields(start, true, event) - start);
}

void reply_entry_id_among_all(struct buf *out, uint64_t partition, uint64_t sequence)
{
    reply_id_of_parts(out, partition, sequence + 1);
}

void reply_entry_among_all(struct buf *out, const struct rec_stored_event *event)
{
    resp_array(out, 2);
    reply_entry_id_among_all(out, event->partition, event->sequence);
    reply_fields_among_all(out, event);
}

void reply_entry_id_in_order(struct buf *out, uint64_t position)
{
    reply_id_of_parts(out, position / POSITIONS_PER_MS, position % POSITIONS_PER_MS);
}

void reply_entry_in_order(struct buf *out, const struct rec_stored_event *event)
{
    resp_array(out, 2);
    reply_entry_id_in_order(out, stored_event_position(event));
    reply_fields_among_all(out, event);
}

void reply_entry_extend(struct buf *out, size_t at, uint64_t idle_ms, uint64_t deliveries)
{
    ASSERT(memcmp(out->ptr + at, "*2\r\n", 4) == 0);
    out->ptr[at + 1] = '4';
    resp_number(out, (int64_t)idle_ms);
    resp_number(out, (int64_t)deliveries);
}

/* <number>-1 as a bulk string. */
static uint8_t *put_id(uint8_t *p, uint64_t number)
{
    p = put_digits(put_header(p, '$', reply_number_len(number) + 2), number);
    return PUT_TEXT(p, "-1\r\n");
}

/* The payload is the array already; only its head must count the `further` strings behind it. */
static uint8_t *put_plain(uint8_t *p, unsigned further, struct span payload)
{
    uint64_t count = 0;
    struct span strings = payload;
    /* It was checked when it was stored. */
    if (further > 0 && take_number(&strings, '*', &count)) {
        p = put_header(p, '*', count + further);
        payload = strings;
    }
    if (payload.len > 0)
        memcpy(p, payload.ptr, payload.len);
    return p + payload.len;
}

/* The stream's name, with its key where that isn't the name's own, and the event's version. */
static uint8_t *put_stream(uint8_t *p, const struct rec_stored_event *event)
{
    struct buf name = {0};
    if (is_deletions(&event->partition_key, event->stream))
        buf_printf(&name, DELETIONS_STREAM "-%lu", event->partition);
    else
        stream_name_print(&name, &event->partition_key, event->stream);
    p = put_bulk(PUT_TEXT(p, "$9\r\nstream_id\r\n"), buf_span(&name));
    p = put_digits_bulk(PUT_TEXT(p, "$14\r\nstream_version\r\n"), event->version);
    buf_release(&name);
    return p;
}

bool entry_is_valid(struct span payload)
{
    uint64_t count, len;
    if (!take_number(&payload, '*', &count) || count < 2 || count % 2 != 0 ||
        count > RESP_ARGUMENTS_MAX)
        return false;
    for (uint64_t i = 0; i < count; i++) {
        if (!take_number(&payload, '$', &len) || payload.len < 2 || len > payload.len - 2 ||
            payload.ptr[len] != '\r' || payload.ptr[len + 1] != '\n')
            return false;
        payload = span_of(payload.ptr + len + 2, payload.len - len - 2);
    }
    return payload.len == 0;
}

/* A type byte, a number as this server writes it, and CRLF. */
static bool take_number(struct span *text, char type, uint64_t *ret_value)
{
    size_t i = 1;
    uint64_t value = 0;
    if (text->len == 0 || text->ptr[0] != type)
        return false;
    while (i < text->len && i < 12 && text->ptr[i] >= '0' && text->ptr[i] <= '9')
        value = value * 10 + (uint64_t)(text->ptr[i++] - '0');
    if (i == 1 || (i > 2 && text->ptr[1] == '0') || text->len - i < 2 || text->ptr[i] != '\r' ||
        text->ptr[i + 1] != '\n')
        return false;
    *text = span_of(text->ptr + i + 2, text->len - i - 2);
    *ret_value = value;
    return true;
}
