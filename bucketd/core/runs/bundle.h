/* What a run has of one stream. Pure. Only bundle.c knows its bytes:
 *
 *   name's length u8 | name | partition * 2, + 1 with a key | first | begin | next - begin |
 *   count | length of the items | length as stored | partition key, unless nil | items
 *
 * Numbers are varints. The items (format.h) are one lz4 block if the two lengths differ. */
#pragma once

#include "bucketd/core/runs/format.h"
#include "common/buf.h"
#include "common/err.h"

struct bundle {
    uint32_t partition;
    struct span name;
    struct uuid partition_key;
    uint64_t first;       /* the versions below it are trimmed, as of the run's end */
    uint64_t begin, next; /* the run's segments have the versions begin..next - 1 */
    uint32_t count;       /* the newest so many of them have items */
    uint32_t items_len;
    struct span stored; /* the items; compressed, if it is shorter than they are */
};

/* Of the item that these bytes begin with. */
static inline size_t bundle_item_len(const uint8_t *item)
{
    return load_u32(item) != 0 ? load_u32(item) : sizeof(struct run_address);
}

/* Takes the next bundle off the bytes of a slot, of which it is a view. ERR_NOTFOUND, ERR_CORRUPT.
 */
enum err bundle_read(struct span *slot, struct bundle *ret_bundle) MUST_CHECK;
/* Appends its items, after which `stored` is a view of them in `out`. ERR_CORRUPT: they aren't
 * `count` whole items. */
enum err bundle_unpack(struct bundle *bundle, struct buf *out) MUST_CHECK;
/* Of one that is unpacked: keeps its newest items, at most so many and so many bytes. */
void bundle_keep(struct bundle *bundle, uint64_t count, size_t bytes);
/* Appends one that is unpacked. */
void bundle_write(struct buf *out, const struct bundle *bundle, bool compresses);
