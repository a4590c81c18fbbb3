/* An event as buckets send it: the records of the lists in events_reply and tail.
 *
 * These are most of all bytes between processes. So they aren't msgpack arrays as other records,
 * but a head of fixed layout and the texts behind it: writing and reading them takes a fifth of the
 * instructions. */
#pragma once

#include "common/buf.h"
#include "common/err.h"
#include "common/event_tags.h"
#include "common/position.h"
#include "common/uuid.h"

/* What an asker can do without: bits of `omit` in its request. It comes as zeros, or empty. */
enum event_part {
    PART_PARTITION_KEY = 1,
    PART_TRANSACTION_ID = 2,
    PART_STREAM = 4,
    PART_METADATA = 8,
    PART_PAYLOAD = 16,
    PART_TAGS = 32,
};

struct rec_stored_event {
    struct uuid event_id, partition_key, transaction_id; /* key: see stream_name_key */
    uint64_t partition, sequence, version, timestamp_ms;
    uint64_t position; /* 0: none is stored; see stored_event_position */
    uint32_t transaction_events; /* in all parts of its transaction; 0: unknown */
    struct span stream, name, metadata, payload;
    struct span tags; /* common/event_tags.h */
    struct span extensions; /* proto/extensions.h: those that are content */
};

/* In a head's flags: 8 bytes with the position stand behind the payload. */
#define STORED_POSITION 1u
/* The next 7 bits are its transaction_events. All set: 4 bytes with the number stand behind the
 * position. Without a position they can't, so many events are then unknown. */
#define STORED_COUNT_SHIFT 1u
#define STORED_COUNT_LONG  127u
/* The other 24 bits are the length of its tags, which end the record. Extensions count as a part
 * of them, and come first: a 0, which no tag has, their length as u16, and their bytes. */
#define STORED_TAGS_SHIFT      8u
#define STORED_EXTENSIONS_HEAD 3u
_Static_assert(EVENT_TAGS_BYTES_MAX + STORED_EXTENSIONS_HEAD + UINT16_MAX <= UINT32_MAX >>
                   STORED_TAGS_SHIFT,
               "the length fits");

struct stored_event_head {
    struct uuid event_id, partition_key, transaction_id;
    uint64_t sequence, version, timestamp_ms;
    uint32_t metadata_len, payload_len;
    uint16_t partition;
    uint8_t stream_len, name_len;
    uint32_t flags;
};
_Static_assert(sizeof(struct stored_event_head) == 88, "fixed layout");

static inline uint32_t stored_event_short_count(const struct stored_event_head *head)
{
    return head->flags >> STORED_COUNT_SHIFT & STORED_COUNT_LONG;
}

static inline uint32_t stored_event_flags(const struct rec_stored_event *event)
{
    uint32_t count = event->transaction_events;
    if (count >= STORED_COUNT_LONG)
        count = event->position != 0 ? STORED_COUNT_LONG : 0;
    size_t tags_len = event->tags.len;
    if (event->extensions.len > 0)
        tags_len += STORED_EXTENSIONS_HEAD + event->extensions.len;
    return (uint32_t)tags_len << STORED_TAGS_SHIFT | count << STORED_COUNT_SHIFT |
           (event->position != 0 ? STORED_POSITION : 0);
}

/* Of the record that begins with this head. */
static inline size_t stored_event_len(const struct stored_event_head *head)
{
    return sizeof *head + head->stream_len + head->name_len + head->metadata_len +
           (size_t)head->payload_len + (head->flags & STORED_POSITION) * sizeof(uint64_t) +
           (stored_event_short_count(head) == STORED_COUNT_LONG ? sizeof(uint32_t) : 0) +
           (head->flags >> STORED_TAGS_SHIFT);
}

/* Its place in the order of all events. */
static inline uint64_t stored_event_position(const struct rec_stored_event *event)
{
    return position_of(event->position, event->partition, event->sequence);
}

/* Appends one. Its lengths are within those of limits.h. */
static inline void rec_pack_stored_event(struct buf *out, const struct rec_stored_event *event)
{
    const struct span texts[] = {event->stream, event->name, event->metadata, event->payload};
    const struct stored_event_head head = {
        .event_id = event->event_id,
        .partition_key = event->partition_key,
        .transaction_id = event->transaction_id,
        .sequence = event->sequence,
        .version = event->version,
        .timestamp_ms = event->timestamp_ms,
        .metadata_len = (uint32_t)event->metadata.len,
        .payload_len = (uint32_t)event->payload.len,
        .partition = (uint16_t)event->partition,
        .stream_len = (uint8_t)event->stream.len,
        .name_len = (uint8_t)event->name.len,
        .flags = stored_event_flags(event),
    };
    uint8_t *to = buf_extend(out, stored_event_len(&head));
    memcpy(to, &head, sizeof head);
    to += sizeof head;
#pragma GCC unroll 4 /* so that the texts stay in registers */
    for (unsigned i = 0; i < 4; i++) {
        if (texts[i].len > 0)
            memcpy(to, texts[i].ptr, texts[i].len);
        to += texts[i].len;
    }
    if (event->position != 0)
        memcpy(to, &event->position, sizeof event->position);
    if (stored_event_short_count(&head) == STORED_COUNT_LONG)
        memcpy(to + sizeof event->position, &event->transaction_events, sizeof(uint32_t));
    if (head.flags >> STORED_TAGS_SHIFT == 0)
        return;
    to = out->ptr + out->len - (head.flags >> STORED_TAGS_SHIFT);
    if (event->extensions.len > 0) {
        to[0] = 0;
        memcpy(to + 1, &(uint16_t){(uint16_t)event->extensions.len}, sizeof(uint16_t));
        memcpy(to + STORED_EXTENSIONS_HEAD, event->extensions.ptr, event->extensions.len);
    }
    if (event->tags.len > 0)
        memcpy(out->ptr + out->len - event->tags.len, event->tags.ptr, event->tags.len);
}

/* Takes the next one off *list. ERR_NOTFOUND: it is empty; ERR_TRUNCATED. */
static inline enum err rec_next_stored_event(struct span *list,
                                                        struct rec_stored_event *ret_event)
{
    struct stored_event_head head;
    if (list->len == 0)
        return ERR_NOTFOUND;
    if (list->len < sizeof head)
        return ERR_TRUNCATED;
    memcpy(&head, list->ptr, sizeof head);
    const uint8_t *stream = list->ptr + sizeof head, *name = stream + head.stream_len;
    size_t len = stored_event_len(&head);
    if (list->len < len)
        return ERR_TRUNCATED;
    const uint8_t *metadata = name + head.name_len, *payload = metadata + head.metadata_len;
    const uint32_t count = stored_event_short_count(&head);
    const size_t tags_len = head.flags >> STORED_TAGS_SHIFT;
    const uint8_t *tags = list->ptr + len - tags_len;
    *ret_event = (struct rec_stored_event){
        .event_id = head.event_id,
        .partition_key = head.partition_key,
        .transaction_id = head.transaction_id,
        .partition = head.partition,
        .sequence = head.sequence,
        .version = head.version,
        .timestamp_ms = head.timestamp_ms,
        .position = head.flags & STORED_POSITION ? load_u64(payload + head.payload_len) : 0,
        .transaction_events =
            count < STORED_COUNT_LONG ? count : load_u32(tags - sizeof(uint32_t)),
        .stream = span_of(stream, head.stream_len),
        .name = span_of(name, head.name_len),
        .metadata = span_of(metadata, head.metadata_len),
        .payload = span_of(payload, head.payload_len),
        .tags = span_of(tags, tags_len),
        .extensions = span_of(tags, 0),
    };
    if (tags_len >= STORED_EXTENSIONS_HEAD && tags[0] == 0) {
        const size_t taken = STORED_EXTENSIONS_HEAD + (tags[1] | (size_t)tags[2] << 8);
        if (taken > tags_len || taken == STORED_EXTENSIONS_HEAD)
            return ERR_TRUNCATED;
        ret_event->extensions =
            span_of(tags + STORED_EXTENSIONS_HEAD, taken - STORED_EXTENSIONS_HEAD);
        ret_event->tags = span_of(tags + taken, tags_len - taken);
    }
    *list = span_of(list->ptr + len, list->len - len);
    return ERR_OK;
}
