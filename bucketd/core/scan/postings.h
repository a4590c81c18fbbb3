/* A segment's index has a list of event offsets for each partition: its *postings*. Code that walks
 * or searches the log in its own order needs the lists of all partitions, and uses them through
 * this module.
 *
 * The errors are those of source.h, but the first functions don't rebuild a corrupt index. */
#pragma once

#include "bucketd/core/scan/source.h"

/* The events of one partition in one part. It is valid until the index of another part is used. */
struct postings {
    struct index *index;
    struct index_partition events; /* The count is 0 if the partition has no event there. */
    uint32_t partition;
    uint32_t at; /* an index into the list; events.count means its end */
};

/* The bucket's partitions are numbered 0..count - 1, and these numbers are called slots. */
uint32_t postings_slot_count(const struct scans *scans);
uint32_t postings_partition(const struct scans *scans, uint32_t slot);

/* Opens the list of a slot in a part, and sets `at` to its first event at or after the offset. */
enum err postings_find(struct scans *scans, uint32_t part, uint32_t slot, uint64_t offset,
                       struct postings *ret_list);

/* Returns the offset of the list's i-th event. */
static inline enum err postings_offset(const struct postings *list, uint32_t i,
                                       uint32_t *ret_offset)
{
    return index_partition_position(list->index, &list->events, i, ret_offset);
}

/* Handles the error of a lookup in this part. Returns true if its index files were corrupt and the
 * index was rebuilt, so that parts may have moved. */
bool postings_rebuilds(struct scans *scans, uint32_t part, enum err err);

/* The next two functions rebuild indexes on the way, and then return ERR_CHANGED. end_unknown says
 * that corruption may hide the newest events. */

/* Finds the sequence of the partition's first event at or after an offset of a part. The result is
 * never too low, but after a corrupt stretch it may be too high. */
enum err postings_next_sequence(struct scans *scans, uint32_t part, uint32_t slot, uint64_t offset,
                                bool end_unknown, uint64_t *ret_sequence);
/* Returns ERR_OK if no event is missing between this part and the one before, else ERR_CORRUPT. */
enum err postings_check_seam(struct scans *scans, uint32_t part, bool end_unknown);
