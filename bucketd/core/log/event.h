/* One event as it is stored. Only event.c knows its bytes:
 *
 *   crc u32 | bytes that follow (varint) | ENTRY_TX and flags u8 | stream's length u8 | name's u8 |
 *   event id | partition | sequence | version | what EVENT_MORE says |
 *   what the other flags say, in their order | stream | name | metadata | payload
 *
 * What nearly all events have in common isn't stored: their time is the one in their id, they are
 * of the term of the entry before and alone in their transaction, which has the same id, and their
 * partition key is the one that their stream's name has. */
#pragma once

#include "bucketd/core/log/log.h"
#include "proto/deletion.h"
#include "proto/extensions.h"

enum event_flag {
    EVENT_TERM = 1,      /* term, where it isn't that of the entry before */
    EVENT_SEVERAL = 2,   /* transaction's id | index in it | how many it has */
    EVENT_TIME = 4,      /* milliseconds */
    EVENT_KEY = 8,       /* partition key */
    EVENT_METADATA = 16, /* its length */
    EVENT_LZ4 = 32,      /* length of metadata and payload before both became one lz4 block */
    EVENT_MORE = 64,     /* further flags (varint) | what they say, in their order */
    EVENT_FLAGS = 127,
};

/* An event with any other one is of a later version. */
enum more_flag {
    /* The chain behind it, u64: it was deleted, and has lost name, tags, metadata and payload. */
    MORE_EMPTIED = 1,
    MORE_FIRST = 2,   /* its stream's first version before it | by how much that rises with it */
    MORE_ACKS = 4,    /* length | changes of consumer groups; in a transaction's first event only */
    MORE_DELETES = 8, /* length | deletions (deletion.h); in events of `$deletions` only */
    /* Its position less its time in nanoseconds, modulo 2^64 and zigzag-encoded. */
    MORE_POSITION = 16,
    MORE_TAGS = 32, /* length | its tags (common/event_tags.h) */
    /* How many events all parts of its transaction over several keys have. Only with
     * EVENT_SEVERAL. */
    MORE_PART = 64,
    MORE_EXTENSIONS = 128, /* length | proto/extensions.h: all further fields go there */
    MORE_FLAGS = 255,
};

/* More than its fields ever take. */
#define EVENT_BYTES_BOUND 160u

/* The milliseconds in an id that netd has made. */
uint64_t event_id_time(const struct uuid *event_id);

/* Where it belongs, beside what it says itself. */
struct event_place {
    uint64_t term; /* 0: that of the entry before */
    uint64_t sequence;
    uint32_t partition, index, count;
    struct uuid partition_key, transaction_id;
    const uint64_t *chain; /* of an emptied event; else NULL */
};

/* Its bytes but for the crc. `packed`: metadata and payload as one lz4 block; NULL: as they are.
 * Returns the length: EVENT_BYTES_BOUND and the texts at most. */
size_t event_write(uint8_t *to, const struct event_place *place, const struct wal_event *event,
                   const struct span *packed);

/* What its bytes say. */
struct event_read {
    struct event_view view; /* without metadata and payload */
    uint64_t term;          /* 0: that of the entry before */
    uint32_t index;         /* in its transaction */
    uint32_t len;           /* of the record */
    uint8_t flags;
    uint32_t metadata_len, raw_len; /* raw_len: of metadata and payload, uncompressed */
    struct span data;               /* metadata and payload as they are stored */
    struct span acks;
    uint64_t chain; /* MORE_EMPTIED */
};
/* `bytes` begins at the event and may be longer. False: no event has such bytes. Its CRC isn't
 * checked. */
bool event_read(struct span bytes, struct event_read *ret);

static inline size_t event_flags_at(struct span bytes)
{
    size_t at = RECORD_CRC_BYTES;
    while (at < bytes.len && bytes.ptr[at++] >= 0x80)
        continue;
    return at;
}

/* Whether the event that the bytes begin with may be a placeholder (proto/deletion.h); quicker than
 * event_read. */
static inline bool event_may_be_placeholder(struct span bytes)
{
    const size_t at = event_flags_at(bytes);
    return at + 2 < bytes.len && (bytes.ptr[at] & EVENT_KEY) != 0 &&
           bytes.ptr[at + 1] == strlen(DELETIONS_STREAM) &&
           bytes.ptr[at + 2] == strlen(ERASED_NAME);
}

/* Whether it may have further flags than MORE_POSITION and MORE_PART; quicker, too. */
static inline bool event_has_more(struct span bytes)
{
    size_t at = event_flags_at(bytes);
    if (at >= bytes.len || (bytes.ptr[at] & EVENT_MORE) == 0)
        return false;
    at += 3 + sizeof(struct uuid);
    for (unsigned numbers = 3; numbers > 0 && at < bytes.len; at++) /* partition to version */
        numbers -= bytes.ptr[at] < 0x80;
    return at < bytes.len && (bytes.ptr[at] & ~(MORE_POSITION | MORE_PART)) != 0;
}

/* Adds the data to event->view. What is compressed is put into scratch. */
enum err event_complete(struct event_read *event, struct buf *scratch);

/* What is left of an event that is deleted, as event_write. chain: the one behind it. */
size_t event_write_emptied(uint8_t *to, const struct event_read *event, uint64_t chain);
/* What readers get of such an event. */
static inline void event_show_emptied(struct event_view *event)
{
    event->more = (uint8_t)((event->more & ~MORE_TAGS) | MORE_EMPTIED);
    event->name = span_str(ERASED_NAME);
    event->tags.len = event->metadata.len = event->payload.len = 0;
    event->extensions = extensions_after_erasure(event->extensions);
}
