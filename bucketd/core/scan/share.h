/* The index of a segment lists offsets by partition. Who goes through the log in its own order
 * takes a share of each list. Errors are those of source.h, but a damaged index isn't rebuilt. */
#pragma once

#include "bucketd/core/scan/source.h"

/* The events of one partition in one part. Valid until the index of another part is used. */
struct share {
    struct index *index;
    struct index_partition events; /* count 0: it has none there */
    uint32_t partition;
    uint32_t at; /* one of them; their count: behind the last one */
};

/* Of the bucket's partitions, which are numbered by slots. */
uint32_t share_slot_count(const struct scans *scans);
uint32_t share_partition(const struct scans *scans, uint32_t slot);

/* `at` is the first event at or behind the offset. */
enum err share_find(struct scans *scans, uint32_t part, uint32_t slot, uint64_t offset,
                    struct share *ret_share) MUST_CHECK;

static inline MUST_CHECK enum err share_offset(const struct share *share, uint32_t i,
                                               uint32_t *ret_offset)
{
    return index_partition_position(share->index, &share->events, i, ret_offset);
}

/* A lookup in the part has ended with this error. True: its index files were damaged, and its index
 * is made anew, so parts may have moved. */
bool share_rebuilds(struct scans *scans, uint32_t part, enum err err);

/* These rebuild indexes on the way, and return ERR_CHANGED then. end_unknown: as in a source. */

/* The sequence of the partition's first event at or behind an offset of a part. It is never too
 * low, but behind damage it may be too high. */
enum err share_next_sequence(struct scans *scans, uint32_t part, uint32_t slot, uint64_t offset,
                             bool end_unknown, uint64_t *ret_sequence) MUST_CHECK;
/* ERR_OK: no event is missing between this part and the one before. */
enum err share_check_seam(struct scans *scans, uint32_t part, bool end_unknown) MUST_CHECK;
