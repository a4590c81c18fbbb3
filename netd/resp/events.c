/* Replies that carry events: constant byte runs between hand-formatted numbers and ids. */
#include "netd/resp/events.h"

#include <stdio.h>

#include "common/limits.h"
#include "common/stream_name.h"

#include "netd/resp/entry.h"
#include "netd/resp/put.h"
#include "proto/deletion.h"
#include "proto/extensions.h"

/* A map's key, as resp_text writes it. */
#define KEY(p, proto, len, name)                                                                   \
    ((proto) == 3 ? PUT_TEXT(p, "+" name "\r\n") : PUT_TEXT(p, "$" len "\r\n" name "\r\n"))

/* All constant runs, three ids and ten numbers of an event map, with room to spare. */
#define EVENT_FIXED_BYTES_MAX 704u

static void put_fields(struct buf *out, const struct event_form *form,
                       const struct rec_stored_event *event);
static uint8_t *put_field(uint8_t *p, int proto, enum event_field field,
                          const struct rec_stored_event *event);
static uint8_t *put_schedule(uint8_t *p, int proto, enum event_field field,
                             const struct rec_stored_event *event);
static uint8_t *put_command_hash(uint8_t *p, int proto, const struct rec_stored_event *event);
static uint8_t *put_stream_name(uint8_t *p, const struct rec_stored_event *event);
static uint8_t *put_position(uint8_t *p, uint64_t position);
static uint8_t *put_uuid(uint8_t *p, int proto, const struct uuid *uuid);
static uint8_t *put_key(uint8_t *p, int proto, const struct rec_stored_event *event);

static inline uint8_t *put_map(uint8_t *p, int proto, unsigned pairs)
{
    return proto == 3 ? put_header(p, '%', pairs) : put_header(p, '*', 2 * (uint64_t)pairs);
}

/* Compiled once for each protocol, so that nothing is asked for each key. */
static inline __attribute__((always_inline)) uint8_t *
put_event(uint8_t *p, int proto, const struct rec_stored_event *event)
{
    p = KEY(p, proto, "8", "event_id");
    p = put_uuid(p, proto, &event->event_id);
    p = KEY(p, proto, "13", "partition_key");
    p = put_key(p, proto, event);
    p = KEY(p, proto, "12", "partition_id");
    p = put_header(p, ':', event->partition);
    p = KEY(p, proto, "14", "transaction_id");
    p = put_uuid(p, proto, &event->transaction_id);
    p = KEY(p, proto, "18", "partition_sequence");
    p = put_header(p, ':', event->sequence);
    p = KEY(p, proto, "14", "stream_version");
    p = put_header(p, ':', event->version);
    p = KEY(p, proto, "9", "timestamp");
    p = put_header(p, ':', event->timestamp_ms);
    p = KEY(p, proto, "9", "stream_id");
    p = put_bulk(p, event->stream);
    p = KEY(p, proto, "10", "event_name");
    p = put_bulk(p, event->name);
    p = KEY(p, proto, "8", "metadata");
    p = put_bulk(p, event->metadata);
    p = KEY(p, proto, "7", "payload");
    return put_bulk(p, event->payload);
}

static void reply_map(struct buf *out, int proto, bool with_position,
                      const struct rec_stored_event *event)
{
    size_t room = EVENT_FIXED_BYTES_MAX + event->stream.len + event->name.len +
                  event->metadata.len + event->payload.len + event->tags.len +
                  event->extensions.len;
    const bool has_optional = (event->tags.len | event->extensions.len) != 0;
    unsigned pairs = 11u + with_position;
    if (has_optional)
        pairs += (event->tags.len > 0) + 2u * extensions_have_schedule(event->extensions);
    uint8_t *start = buf_reserve(out, room);
    uint8_t *p = proto == 3 ? put_event(put_map(start, 3, pairs), 3, event)
                            : put_event(put_map(start, 2, pairs), 2, event);
    if (with_position)
        p = put_position(KEY(p, proto, "8", "position"), stored_event_position(event));
    if (has_optional && event->tags.len > 0)
        p = put_bulk(KEY(p, proto, "4", "tags"), event->tags);
    if (has_optional && extensions_have_schedule(event->extensions)) {
        p = put_schedule(KEY(p, proto, "3", "due"), proto, EVENT_FIELD_due, event);
        p = put_schedule(KEY(p, proto, "8", "due_name"), proto, EVENT_FIELD_due_name, event);
    }
    out->len += (size_t)(p - start);
}

uint64_t reply_omits(const struct event_form *form)
{
    static const uint8_t parts[EVENT_FIELD_COUNT] = {
        [EVENT_FIELD_partition_key] = PART_PARTITION_KEY | PART_STREAM, /* stream_name_key */
        [EVENT_FIELD_transaction_id] = PART_TRANSACTION_ID,
        [EVENT_FIELD_stream_id] = PART_STREAM,
        [EVENT_FIELD_stream_name] = PART_PARTITION_KEY | PART_STREAM,
        [EVENT_FIELD_metadata] = PART_METADATA,
        [EVENT_FIELD_payload] = PART_PAYLOAD,
        [EVENT_FIELD_tags] = PART_TAGS,
    };
    uint64_t omits = 0;
    switch ((enum event_form_kind)form->kind) {
    case FORM_MAP:
    case FORM_ORDER_MAP:
        return 0;
    case FORM_ENTRY:
        return PART_PARTITION_KEY | PART_TRANSACTION_ID | PART_STREAM;
    case FORM_PARTITION_ENTRY:
    case FORM_ORDER_ENTRY:
        return PART_TRANSACTION_ID;
    case FORM_FIELDS:
        for (unsigned i = 0; i < EVENT_FIELD_COUNT; i++)
            omits |= parts[i];
        for (unsigned i = 0; i < form->count; i++)
            omits &= ~(uint64_t)parts[form->fields[i]];
        if (form->skips_deletions)
            omits &= ~(uint64_t)(PART_PARTITION_KEY | PART_STREAM);
        return omits;
    }
    return omits;
}

void reply_position(struct buf *out, uint64_t position)
{
    uint8_t *start = buf_reserve(out, 2 * PUT_BYTES_MAX);
    out->len += (size_t)(put_position(start, position) - start);
}

void reply_event(struct buf *out, const struct event_form *form,
                 const struct rec_stored_event *event)
{
    switch ((enum event_form_kind)form->kind) {
    case FORM_MAP:
    case FORM_ORDER_MAP:
        reply_map(out, form->proto, form->kind == FORM_ORDER_MAP, event);
        return;
    case FORM_FIELDS:
        put_fields(out, form, event);
        return;
    case FORM_ENTRY:
    case FORM_PARTITION_ENTRY:
        reply_entry(out, form->kind == FORM_PARTITION_ENTRY, event);
        return;
    case FORM_ORDER_ENTRY:
        reply_entry_in_order(out, event);
        return;
    }
}

uint64_t reply_events(struct buf *out, const struct event_form *form, struct span list,
                      uint64_t count_max, enum err *ret_err)
{
    struct rec_stored_event event;
    uint64_t count = 0;
    enum err err = ERR_OK;
    while (count < count_max && (err = rec_next_stored_event(&list, &event)) == ERR_OK) {
        reply_event(out, form, &event);
        count++;
    }
    *ret_err = err == ERR_NOTFOUND ? ERR_OK : err;
    return count;
}

static inline __attribute__((always_inline)) uint8_t *put_append(uint8_t *p, int proto,
                                                                 const struct append_result *result)
{
    p = result->position != 0 ? put_map(p, proto, 7) : put_map(p, proto, 6);
    p = KEY(p, proto, "8", "event_id");
    p = put_uuid(p, proto, &result->event_id);
    p = KEY(p, proto, "13", "partition_key");
    p = put_uuid(p, proto, &result->partition_key);
    p = KEY(p, proto, "12", "partition_id");
    p = put_header(p, ':', result->partition);
    p = KEY(p, proto, "18", "partition_sequence");
    p = put_header(p, ':', result->sequence);
    p = KEY(p, proto, "14", "stream_version");
    p = put_header(p, ':', result->version);
    p = KEY(p, proto, "9", "timestamp");
    p = put_header(p, ':', result->timestamp_ms);
    if (result->position != 0)
        p = put_position(KEY(p, proto, "8", "position"), result->position);
    return p;
}

void reply_append(struct buf *out, int proto, const struct append_result *result)
{
    uint8_t *start = buf_reserve(out, EVENT_FIXED_BYTES_MAX);
    uint8_t *end = proto == 3 ? put_append(start, 3, result) : put_append(start, 2, result);
    out->len += (size_t)(end - start);
}

void reply_multi_append_head(struct buf *out, int proto, const struct uuid *key, uint32_t partition,
                             uint64_t first_sequence, uint64_t count)
{
    uint8_t *start = buf_reserve(out, EVENT_FIXED_BYTES_MAX), *p = start;
    p = proto == 3 ? PUT_TEXT(p, "%5\r\n") : PUT_TEXT(p, "*10\r\n");
    p = KEY(p, proto, "13", "partition_key");
    p = put_uuid(p, proto, key);
    p = KEY(p, proto, "12", "partition_id");
    p = put_header(p, ':', partition);
    p = KEY(p, proto, "24", "first_partition_sequence");
    p = put_header(p, ':', first_sequence);
    p = KEY(p, proto, "23", "last_partition_sequence");
    p = put_header(p, ':', first_sequence + count - 1);
    p = KEY(p, proto, "6", "events");
    out->len += (size_t)(p - start);
    resp_array(out, count);
}

void reply_multi_append_event(struct buf *out, int proto, const struct uuid *event_id,
                              struct span stream, const struct rec_appended_event *appended)
{
    uint8_t *start = buf_reserve(out, EVENT_FIXED_BYTES_MAX + stream.len), *p = start;
    p = put_map(p, proto, appended->position != 0 ? 5 : 4);
    p = KEY(p, proto, "8", "event_id");
    p = put_uuid(p, proto, event_id);
    p = KEY(p, proto, "9", "stream_id");
    p = put_bulk(p, stream);
    p = KEY(p, proto, "14", "stream_version");
    p = put_header(p, ':', appended->version);
    p = KEY(p, proto, "9", "timestamp");
    p = put_header(p, ':', appended->timestamp_ms);
    if (appended->position != 0)
        p = put_position(KEY(p, proto, "8", "position"), appended->position);
    out->len += (size_t)(p - start);
}

void reply_scan_place(struct buf *out, int proto, bool has_more, const char *name)
{
    reply_scan_begin(out, proto, 3, has_more, name);
}

void reply_scan_begin(struct buf *out, int proto, uint32_t pairs, bool has_more, const char *name)
{
    resp_map(out, proto, pairs);
    resp_text(out, proto, span_str("has_more"));
    resp_boolean(out, proto, has_more);
    resp_text(out, proto, span_str(name));
}

void reply_scan_events(struct buf *out, int proto, uint64_t count)
{
    resp_text(out, proto, span_str("events"));
    resp_array(out, count);
}

/* RESP2 has pairs in an array, where it has all other maps flat. */
void reply_xread_keys(struct buf *out, int proto, uint32_t count)
{
    if (count == 0)
        resp_null_array(out, proto);
    else if (proto == 3)
        resp_map(out, 3, count);
    else
        resp_array(out, count);
}

void reply_xread_key(struct buf *out, int proto, struct span key)
{
    if (proto != 3)
        resp_array(out, 2);
    resp_bulk(out, key);
}

void reply_scan_head(struct buf *out, int proto, bool has_more, uint64_t count)
{
    resp_map(out, proto, 2);
    resp_text(out, proto, span_str("has_more"));
    resp_boolean(out, proto, has_more);
    resp_text(out, proto, span_str("events"));
    resp_array(out, count);
}

bool event_field_find(struct span name, enum event_field *ret_field)
{
    static const char *const names[] = {
#define EVENT_FIELD(name) #name,
#include "netd/resp/event_fields.def"
    };
    for (unsigned i = 0; i < EVENT_FIELD_COUNT; i++)
        if (span_equal(name, span_str(names[i]))) {
            *ret_field = (enum event_field)i;
            return true;
        }
    return false;
}

static void put_fields(struct buf *out, const struct event_form *form,
                       const struct rec_stored_event *event)
{
    size_t room =
        PUT_BYTES_MAX + form->count * (STREAM_PREFIX_LEN + EVENT_NAME_LEN_MAX + PUT_BYTES_MAX);
    for (unsigned i = 0; i < form->count; i++)
        room += form->fields[i] == EVENT_FIELD_payload    ? event->payload.len
                : form->fields[i] == EVENT_FIELD_metadata ? event->metadata.len
                : form->fields[i] == EVENT_FIELD_tags     ? event->tags.len
                                                          : 0;
    uint8_t *start = buf_reserve(out, room), *p = put_header(start, '*', form->count);
    for (unsigned i = 0; i < form->count; i++)
        p = put_field(p, form->proto, (enum event_field)form->fields[i], event);
    out->len += (size_t)(p - start);
}

static uint8_t *put_field(uint8_t *p, int proto, enum event_field field,
                          const struct rec_stored_event *event)
{
    switch (field) {
    case EVENT_FIELD_event_id:
        return put_uuid(p, proto, &event->event_id);
    case EVENT_FIELD_partition_key:
        return put_key(p, proto, event);
    case EVENT_FIELD_partition_id:
        return put_header(p, ':', event->partition);
    case EVENT_FIELD_transaction_id:
        return put_uuid(p, proto, &event->transaction_id);
    case EVENT_FIELD_partition_sequence:
        return put_header(p, ':', event->sequence);
    case EVENT_FIELD_stream_version:
        return put_header(p, ':', event->version);
    case EVENT_FIELD_timestamp:
        return put_header(p, ':', event->timestamp_ms);
    case EVENT_FIELD_stream_id:
        return put_bulk(p, event->stream);
    case EVENT_FIELD_event_name:
        return put_bulk(p, event->name);
    case EVENT_FIELD_metadata:
        return put_bulk(p, event->metadata);
    case EVENT_FIELD_payload:
        return put_bulk(p, event->payload);
    case EVENT_FIELD_position:
        return put_position(p, stored_event_position(event));
    case EVENT_FIELD_transaction_events:
        if (event->transaction_events == 0)
            return proto == 3 ? PUT_TEXT(p, "_\r\n") : PUT_TEXT(p, "$-1\r\n");
        return put_header(p, ':', event->transaction_events);
    case EVENT_FIELD_tags:
        return put_bulk(p, event->tags);
    case EVENT_FIELD_due:
    case EVENT_FIELD_due_name:
        return put_schedule(p, proto, field, event);
    case EVENT_FIELD_command_hash:
        return put_command_hash(p, proto, event);
    case EVENT_FIELD_stream_name:
        return put_stream_name(p, event);
    case EVENT_FIELD_COUNT:
        break;
    }
    return p;
}

/* Null where the event has none. */
static uint8_t *put_schedule(uint8_t *p, int proto, enum event_field field,
                             const struct rec_stored_event *event)
{
    struct schedule schedule;
    if (!extensions_schedule(event->extensions, &schedule))
        return proto == 3 ? PUT_TEXT(p, "_\r\n") : PUT_TEXT(p, "$-1\r\n");
    return field == EVENT_FIELD_due ? put_header(p, ':', schedule.due_ms)
                                    : put_bulk(p, schedule.name);
}

static uint8_t *put_command_hash(uint8_t *p, int proto, const struct rec_stored_event *event)
{
    struct command_record record;
    char text[17];
    if (!extensions_command(event->extensions, &record))
        return proto == 3 ? PUT_TEXT(p, "_\r\n") : PUT_TEXT(p, "$-1\r\n");
    snprintf(text, sizeof text, "%016lx", record.request_hash);
    return put_bulk(p, span_str(text));
}

/* As commands take it: with its partition key in front, unless the name implies that. */
static uint8_t *put_stream_name(uint8_t *p, const struct rec_stored_event *event)
{
    struct buf name = {0};
    if (uuid_is_nil(&event->partition_key) || is_deletions(&event->partition_key, event->stream))
        return put_bulk(p, event->stream);
    stream_name_print(&name, &event->partition_key, event->stream);
    p = put_bulk(p, buf_span(&name));
    buf_release(&name);
    return p;
}

/* The positions from 2001 on all have 19 digits, so these needn't be counted and copied. */
static uint8_t *put_position(uint8_t *p, uint64_t position)
{
    if (position < UINT64_C(1000000000000000000) || position > POSITION_MAX)
        return put_digits_bulk(p, position);
    p = put_digits(PUT_TEXT(p, "$19\r\n"), position);
    return PUT_TEXT(p, "\r\n");
}

static uint8_t *put_key(uint8_t *p, int proto, const struct rec_stored_event *event)
{
    struct uuid key = stream_name_key(&event->partition_key, event->stream);
    return put_uuid(p, proto, &key);
}

static uint8_t *put_uuid(uint8_t *p, int proto, const struct uuid *uuid)
{
    p = proto == 3 ? PUT_TEXT(p, "+") : PUT_TEXT(p, "$36\r\n");
    uuid_format(uuid, (char *)p);
    return PUT_TEXT(p + UUID_TEXT_LEN, "\r\n");
}
