/* One stream's record in a sorted run. It has the stream's state, and an item for each of its
 * newest events: a copy, or an address. This module is pure, and only stream_record.c knows the
 * bytes:
 *
 *   name's length u8 | name | partition * 2, + 1 with a key | first | begin | next - begin |
 *   count | length of the items | length as stored | partition key, unless nil | items
 *
 * Numbers are varints. The items (format.h) are one lz4 block if the two lengths differ. */
#pragma once

#include "bucketd/core/runs/format.h"
#include "common/buf.h"
#include "common/err.h"

struct stream_record {
    uint32_t partition;
    struct span name;
    struct uuid partition_key;
    uint64_t first;       /* The versions below it are trimmed, as of the run's end. */
    uint64_t begin, next; /* The run's segments have the versions begin..next - 1. */
    uint32_t count;       /* The newest `count` versions have items. */
    uint32_t items_len;   /* the items' uncompressed size */
    struct span stored;   /* the items, compressed if shorter than items_len */
};

/* Returns the length of the item that these bytes begin with. */
static inline size_t stream_record_item_len(const uint8_t *item)
{
    return load_u32(item) != 0 ? load_u32(item) : sizeof(struct run_address);
}

static inline bool stream_record_is_compressed(const struct stream_record *record)
{
    return record->stored.len < record->items_len;
}

/* Tells whether these bytes of a slot have no further stream record. Zeros pad a slot after an
 * erasure. */
static inline bool stream_record_is_end(struct span slot)
{
    return slot.len == 0 || slot.ptr[0] == 0;
}

/* Takes the next stream record off the bytes of a slot, as a view of them. Returns ERR_NOTFOUND at
 * the slot's end, or ERR_CORRUPT. */
enum err stream_record_read(struct span *slot, struct stream_record *ret_record);
/* Appends the stream record's items to `out`, and makes `stored` a view of them. Returns
 * ERR_CORRUPT unless they are `count` whole items. */
enum err stream_record_unpack(struct stream_record *record, struct buf *out);
/* Keeps the newest items of an unpacked stream record that fit both limits. */
void stream_record_keep(struct stream_record *record, uint64_t count, size_t bytes);
/* Compresses an unpacked stream record if that pays. `stored` is then a view of `block`. Unless
 * `known` is empty, it is the block that stream_record_unpack has turned into the first items.
 * Those aren't compressed again. */
void stream_record_compress(struct stream_record *record, struct span known,
                            char block[static STREAM_RECORD_BYTES_MAX]);
/* Appends the stream record to `out`, with its items as they are stored. */
void stream_record_write(struct buf *out, const struct stream_record *record);
