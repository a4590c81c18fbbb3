/* Writes and reads one event's bytes. */
#include "bucketd/core/log/event.h"

#include <lz4.h>

#include "common/assert.h"
#include "common/varint.h"

static uint64_t time_of(const struct uuid *event_id)
{
    uint64_t word;
    memcpy(&word, event_id->bytes, sizeof word);
    return __builtin_bswap64(word) >> 16;
}

static uint8_t *put(uint8_t *to, struct span bytes)
{
    if (bytes.len > 0)
        memcpy(to, bytes.ptr, bytes.len);
    return to + bytes.len;
}

size_t event_write(uint8_t *to, const struct event_place *place, const struct wal_event *event,
                   const struct span *packed)
{
    ASSERT(event->stream.len <= STREAM_ID_LEN_MAX && event->name.len <= EVENT_NAME_LEN_MAX);
    uint8_t head[EVENT_BYTES_BOUND], *at = head;
    bool alone = place->count == 1 && uuid_equal(&place->transaction_id, &event->event_id);
    unsigned flags = (place->term != 0 ? EVENT_TERM : 0) | (alone ? 0 : EVENT_SEVERAL) |
                     (event->timestamp_ms == time_of(&event->event_id) ? 0 : EVENT_TIME) |
                     (uuid_is_nil(&place->partition_key) ? 0 : EVENT_KEY) |
                     (event->metadata.len > 0 ? EVENT_METADATA : 0) |
                     (packed != NULL ? EVENT_LZ4 : 0) | (event->acks.len > 0 ? EVENT_MORE : 0);
    *at++ = (uint8_t)(ENTRY_TX | flags);
    *at++ = (uint8_t)event->stream.len;
    *at++ = (uint8_t)event->name.len;
    memcpy(at, event->event_id.bytes, sizeof event->event_id);
    at = varint_put(at + sizeof event->event_id, place->partition);
    at = varint_put(at, place->sequence);
    at = varint_put(at, event->version);
    size_t acks_at = 0;
    if (flags & EVENT_MORE) {
        *at++ = MORE_ACKS;
        at = varint_put(at, event->acks.len);
        acks_at = (size_t)(at - head);
    }
    if (flags & EVENT_TERM)
        at = varint_put(at, place->term);
    if (flags & EVENT_SEVERAL) {
        memcpy(at, place->transaction_id.bytes, sizeof place->transaction_id);
        at = varint_put(at + sizeof place->transaction_id, place->index);
        at = varint_put(at, place->count);
    }
    if (flags & EVENT_TIME)
        at = varint_put(at, event->timestamp_ms);
    if (flags & EVENT_KEY) {
        memcpy(at, place->partition_key.bytes, sizeof place->partition_key);
        at += sizeof place->partition_key;
    }
    if (flags & EVENT_METADATA)
        at = varint_put(at, event->metadata.len);
    if (flags & EVENT_LZ4)
        at = varint_put(at, event->metadata.len + event->payload.len);

    const struct span parts[] = {span_of(head + acks_at, (size_t)(at - head) - acks_at),
                                 event->stream, event->name,
                                 packed != NULL ? *packed : event->metadata,
                                 packed != NULL ? (struct span){0} : event->payload};
    size_t len = acks_at + event->acks.len;
    for (size_t i = 0; i < 5; i++)
        len += parts[i].len;
    uint8_t *end = varint_put(to + RECORD_CRC_BYTES, len);
    if (flags & EVENT_MORE)
        end = put(put(end, span_of(head, acks_at)), event->acks);
    for (size_t i = 0; i < 5; i++)
        end = put(end, parts[i]);
    return (size_t)(end - to);
}

/* What EVENT_MORE says. */
static struct span take_acks(struct varint_reader *at)
{
    at->bad |= varint_take(at) != MORE_ACKS;
    uint64_t len = varint_take(at);
    return span_of(varint_take_bytes(at, len), len);
}

bool event_read(struct span bytes, struct event_read *ret)
{
    struct varint_reader at = {.at = bytes.ptr, .end = bytes.ptr + bytes.len};
    if (varint_take_bytes(&at, RECORD_CRC_BYTES) == NULL)
        return false;
    uint64_t len = varint_take(&at);
    const size_t id_len = sizeof(struct uuid);
    if (len < 3 + id_len || len > (uint64_t)(at.end - at.at))
        return false;
    at.end = at.at + len;
    ret->len = (uint32_t)(at.end - bytes.ptr);
    struct event_view *view = &ret->view;
    unsigned flags = at.at[0];
    size_t stream_len = at.at[1], name_len = at.at[2];
    memcpy(&view->event_id, at.at + 3, id_len);
    at.at += 3 + id_len;
    view->partition = (uint32_t)varint_take(&at);
    view->sequence = varint_take(&at);
    view->version = varint_take(&at);
    ret->acks = flags & EVENT_MORE ? take_acks(&at) : (struct span){0};
    ret->term = flags & EVENT_TERM ? varint_take(&at) : 0;
    const uint8_t *transaction_id = NULL;
    ret->index = 0;
    view->count = 1;
    if (flags & EVENT_SEVERAL) {
        transaction_id = varint_take_bytes(&at, id_len);
        ret->index = (uint32_t)varint_take(&at);
        view->count = (uint32_t)varint_take(&at);
    }
    view->timestamp_ms = flags & EVENT_TIME ? varint_take(&at) : time_of(&view->event_id);
    const uint8_t *key = flags & EVENT_KEY ? varint_take_bytes(&at, id_len) : NULL;
    uint64_t metadata_len = flags & EVENT_METADATA ? varint_take(&at) : 0;
    uint64_t raw_len = flags & EVENT_LZ4 ? varint_take(&at) : 0;
    view->stream = span_of(varint_take_bytes(&at, stream_len), stream_len);
    view->name = span_of(varint_take_bytes(&at, name_len), name_len);
    ret->data = span_of(at.at, (size_t)(at.end - at.at));
    if ((flags & EVENT_LZ4) == 0)
        raw_len = ret->data.len;
    else if (raw_len == 0) /* nothing is never compressed */
        return false;
    if (at.bad || (flags & ~(unsigned)EVENT_FLAGS) != ENTRY_TX || stream_len > STREAM_ID_LEN_MAX ||
        ret->index >= view->count || raw_len > EVENT_BYTES_MAX || metadata_len > raw_len)
        return false;
    view->transaction_id = view->event_id;
    if (transaction_id != NULL)
        memcpy(&view->transaction_id, transaction_id, id_len);
    view->partition_key = (struct uuid){{0}};
    if (key != NULL)
        memcpy(&view->partition_key, key, id_len);
    ret->flags = (uint8_t)flags;
    ret->metadata_len = (uint32_t)metadata_len;
    ret->raw_len = (uint32_t)raw_len;
    return true;
}

enum err event_complete(struct event_read *event, struct buf *scratch)
{
    struct event_view *view = &event->view;
    const uint8_t *data = event->data.ptr;
    if (event->flags & EVENT_LZ4) {
        buf_clear(scratch, SIZE_MAX);
        uint8_t *to = buf_extend(scratch, event->raw_len);
        int got = LZ4_decompress_safe((const char *)data, (char *)to, (int)event->data.len,
                                      (int)event->raw_len);
        if (got != (int)event->raw_len)
            return ERR_CORRUPT;
        data = to;
    }
    view->metadata = span_of(data, event->metadata_len);
    view->payload = span_of(data + event->metadata_len, event->raw_len - event->metadata_len);
    return ERR_OK;
}
