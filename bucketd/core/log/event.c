/* Writes and reads one event's bytes. */
#include "bucketd/core/log/event.h"

#include <lz4.h>

#include "bucketd/core/log/deletion.h"
#include "common/assert.h"
#include "common/event_tags.h"
#include "common/varint.h"

uint64_t event_id_time(const struct uuid *event_id)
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

/* What MORE_POSITION stores. */
static uint64_t distance_of(const struct wal_event *event)
{
    uint64_t distance = event->position - event->timestamp_ms * POSITIONS_PER_MS;
    return distance << 1 ^ (0 - (distance >> 63));
}

static uint64_t position_at(uint64_t timestamp_ms, uint64_t distance)
{
    return timestamp_ms * POSITIONS_PER_MS + (distance >> 1 ^ (0 - (distance & 1)));
}

/* 0: the event has nothing more, or only a position. */
static unsigned more_of(const struct event_place *place, const struct wal_event *event)
{
    if (((uintptr_t)place->chain | event->first | event->acks.len | event->deletes.len |
         event->tags.len | event->events_in_all | event->extensions.len) == 0)
        return 0;
    return (place->chain != NULL ? MORE_EMPTIED : 0) | (event->first > 0 ? MORE_FIRST : 0) |
           (event->acks.len > 0 ? MORE_ACKS : 0) | (event->deletes.len > 0 ? MORE_DELETES : 0) |
           (event->position != 0 ? MORE_POSITION : 0) | (event->tags.len > 0 ? MORE_TAGS : 0) |
           (event->events_in_all > 0 ? MORE_PART : 0) |
           (event->extensions.len > 0 ? MORE_EXTENSIONS : 0);
}

/* How many bytes put_more writes. */
static size_t more_len(unsigned more, const struct wal_event *event)
{
    size_t len = varint_len(more) + (more & MORE_EMPTIED ? sizeof(uint64_t) : 0);
    if (more & MORE_FIRST)
        len += varint_len(event->first_before) + varint_len(event->first - event->first_before);
    if (more & MORE_ACKS)
        len += varint_len(event->acks.len) + event->acks.len;
    if (more & MORE_DELETES)
        len += varint_len(event->deletes.len) + event->deletes.len;
    if (more & MORE_POSITION)
        len += varint_len(distance_of(event));
    if (more & MORE_TAGS)
        len += varint_len(event->tags.len) + event->tags.len;
    if (more & MORE_PART)
        len += varint_len(event->events_in_all);
    if (more & MORE_EXTENSIONS)
        len += varint_len(event->extensions.len) + event->extensions.len;
    return len;
}

static uint8_t *put_more(uint8_t *to, unsigned more, const struct event_place *place,
                         const struct wal_event *event)
{
    to = varint_put(to, more);
    if (more & MORE_EMPTIED)
        to = put(to, span_of(place->chain, sizeof *place->chain));
    if (more & MORE_FIRST)
        to = varint_put(varint_put(to, event->first_before), event->first - event->first_before);
    if (more & MORE_ACKS)
        to = put(varint_put(to, event->acks.len), event->acks);
    if (more & MORE_DELETES)
        to = put(varint_put(to, event->deletes.len), event->deletes);
    if (more & MORE_POSITION)
        to = varint_put(to, distance_of(event));
    if (more & MORE_TAGS)
        to = put(varint_put(to, event->tags.len), event->tags);
    if (more & MORE_PART)
        to = varint_put(to, event->events_in_all);
    if (more & MORE_EXTENSIONS)
        to = put(varint_put(to, event->extensions.len), event->extensions);
    return to;
}

size_t event_write(uint8_t *to, const struct event_place *place, const struct wal_event *event,
                   const struct span *packed)
{
    ASSERT(event->stream.len <= STREAM_ID_LEN_MAX && event->name.len <= EVENT_NAME_LEN_MAX);
    uint8_t head[EVENT_BYTES_BOUND], *at = head;
    unsigned more = more_of(place, event);
    bool alone = place->count == 1 && uuid_equal(&place->transaction_id, &event->event_id) &&
                 (more & MORE_PART) == 0;
    unsigned flags = (place->term != 0 ? EVENT_TERM : 0) | (alone ? 0 : EVENT_SEVERAL) |
                     (event->timestamp_ms == event_id_time(&event->event_id) ? 0 : EVENT_TIME) |
                     (uuid_is_nil(&place->partition_key) ? 0 : EVENT_KEY) |
                     (event->metadata.len > 0 ? EVENT_METADATA : 0) |
                     (packed != NULL ? EVENT_LZ4 : 0) |
                     ((more | event->position) != 0 ? EVENT_MORE : 0);
    *at++ = (uint8_t)(ENTRY_TX | flags);
    *at++ = (uint8_t)event->stream.len;
    *at++ = (uint8_t)event->name.len;
    memcpy(at, event->event_id.bytes, sizeof event->event_id);
    at = varint_put(at + sizeof event->event_id, place->partition);
    at = varint_put(at, place->sequence);
    at = varint_put(at, event->version);
    size_t more_at = more != 0 ? (size_t)(at - head) : 0;
    if (more == 0 && event->position != 0) {
        *at++ = MORE_POSITION;
        at = varint_put(at, distance_of(event));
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

    const struct span parts[] = {span_of(head + more_at, (size_t)(at - head) - more_at),
                                 event->stream, event->name,
                                 packed != NULL ? *packed : event->metadata,
                                 packed != NULL ? (struct span){0} : event->payload};
    size_t len = more != 0 ? more_at + more_len(more, event) : 0;
    for (size_t i = 0; i < 5; i++)
        len += parts[i].len;
    uint8_t *end = varint_put(to + RECORD_CRC_BYTES, len);
    if (more != 0)
        end = put_more(put(end, span_of(head, more_at)), more, place, event);
    for (size_t i = 0; i < 5; i++)
        end = put(end, parts[i]);
    return (size_t)(end - to);
}

size_t event_write_emptied(uint8_t *to, const struct event_read *event, uint64_t chain)
{
    const struct event_view *view = &event->view;
    const struct event_place place = {.term = event->term,
                                      .sequence = view->sequence,
                                      .partition = view->partition,
                                      .index = event->index,
                                      .count = view->count,
                                      .partition_key = view->partition_key,
                                      .transaction_id = view->transaction_id,
                                      .chain = &chain};
    const struct wal_event head = {.event_id = view->event_id,
                                   .version = view->version,
                                   .timestamp_ms = view->timestamp_ms,
                                   .position = view->position,
                                   .stream = view->stream,
                                   .extensions = extensions_after_erasure(view->extensions),
                                   .acks = event->acks,
                                   .first_before = view->first_before,
                                   .first = view->first,
                                   .deletes = view->deletes,
                                   .events_in_all = view->events_in_all};
    return event_write(to, &place, &head, NULL);
}

/* What the flags below MORE_POSITION say. Returns what is behind that; it is `bad` where no event
 * says this. */
__attribute__((noinline)) static struct varint_reader
take_more(struct varint_reader at, uint64_t more, struct event_read *ret)
{
    struct event_view *view = &ret->view;
    const uint8_t *chain = more & MORE_EMPTIED ? varint_take_bytes(&at, sizeof ret->chain) : NULL;
    view->more = (uint8_t)(more & ~(uint64_t)(MORE_POSITION | MORE_PART));
    ret->chain = chain != NULL ? load_u64(chain) : 0;
    if (more & MORE_FIRST) {
        view->first_before = varint_take(&at);
        view->first = view->first_before + varint_take(&at);
        at.bad |= view->first < view->first_before || view->first - 1 > view->version;
    }
    if (more & MORE_ACKS)
        ret->acks = varint_take_text(&at);
    if (more & MORE_DELETES)
        view->deletes = varint_take_text(&at);
    at.bad |= more == 0 || (more & ~(uint64_t)MORE_FLAGS) != 0;
    struct span list = view->deletes;
    struct deletion deletion;
    while (!at.bad && list.len > 0)
        at.bad = !deletion_next(&list, &deletion);
    return at;
}

/* Nearly all events have a position and nothing more, and it lies within 134 ms of their time: then
 * its distance has three or four bytes. False: nothing was taken. */
static inline bool take_lone_position(struct varint_reader *at, uint64_t *ret_distance)
{
    const uint8_t *bytes = at->at;
    if (at->end - bytes < 5 || (load_u32(bytes) & 0x8080ff) != (0x808000 | MORE_POSITION))
        return false;
    uint32_t distance = (bytes[1] & 0x7fU) | (bytes[2] & 0x7fU) << 7 | (bytes[3] & 0x7fU) << 14;
    if (bytes[3] >= 0x80) {
        if (bytes[4] >= 0x80)
            return false;
        distance |= (uint32_t)bytes[4] << 21;
        at->at++;
    }
    at->at += 4;
    *ret_distance = distance;
    return true;
}

/* What stands between an event's version and its key: whatever EVENT_MORE, EVENT_TERM,
 * EVENT_SEVERAL and EVENT_TIME say. */
static inline void take_flagged(struct varint_reader *at, unsigned flags, struct event_read *ret)
{
    struct event_view *view = &ret->view;
    view->more = 0;
    view->events_in_all = 0;
    view->first_before = view->first = view->position = 0;
    ret->acks = view->deletes = view->tags = view->extensions = (struct span){0};
    uint64_t more = 0, distance = 0;
    if ((flags & EVENT_MORE) && take_lone_position(at, &distance)) {
        more = MORE_POSITION;
    } else if (flags & EVENT_MORE) {
        more = varint_take(at);
        *at = take_more(*at, more, ret);
        distance = more & MORE_POSITION ? varint_take(at) : 0;
        if (more & MORE_TAGS) {
            view->tags = varint_take_text(at);
            at->bad |= view->tags.len == 0 || view->tags.len > EVENT_TAGS_BYTES_MAX ||
                       (more & MORE_EMPTIED) != 0;
        }
        if (more & MORE_PART) {
            uint64_t events = varint_take(at);
            view->events_in_all = (uint32_t)events;
            at->bad |= events == 0 || events > UINT32_MAX || (flags & EVENT_SEVERAL) == 0;
        }
        if (more & MORE_EXTENSIONS) {
            view->extensions = varint_take_text(at);
            at->bad =
                at->bad || view->extensions.len == 0 || !extensions_are_valid(view->extensions);
        }
    }
    ret->term = flags & EVENT_TERM ? varint_take(at) : 0;
    ret->index = 0;
    view->count = 1;
    view->transaction_id = view->event_id;
    if (flags & EVENT_SEVERAL) {
        const uint8_t *id = varint_take_bytes(at, sizeof view->transaction_id);
        if (id != NULL)
            memcpy(&view->transaction_id, id, sizeof view->transaction_id);
        ret->index = (uint32_t)varint_take(at);
        view->count = (uint32_t)varint_take(at);
    }
    view->timestamp_ms = flags & EVENT_TIME ? varint_take(at) : event_id_time(&view->event_id);
    if (more & MORE_POSITION) {
        view->position = position_at(view->timestamp_ms, distance);
        at->bad |= view->position < POSITION_FLOOR || view->position > POSITION_MAX;
    }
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
    take_flagged(&at, flags, ret);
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
    if (view->more & MORE_EMPTIED) {
        if (name_len > 0 || raw_len > 0)
            return false;
        view->name = span_str(ERASED_NAME);
    }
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
