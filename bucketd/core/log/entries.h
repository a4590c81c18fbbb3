/* The live entries of one segment, read as a lagging replica gets them: in order, and each chained
 * to the one before. The segment may still be written to behind the last one that is wanted. */
#pragma once

#include "bucketd/core/log/history.h"
#include "bucketd/core/log/segment.h"

struct entries {
    struct wal_front front;
    struct wal_pass begin; /* only opened: the state at the segment's beginning */
    uint64_t idx;          /* of the last entry that was given; may be raised before the first */

    struct wal_scan scan;
    struct wal_reader reader;
    struct history_read read;
    struct span left; /* of read.entries */
};

/* In place; entries_close must follow ERR_OK. The errors of wal_pass_open. */
enum err entries_open(struct entries *entries, struct disk *disk, const struct wal_config *wal,
                      uint64_t segment) MUST_CHECK;
void entries_close(struct entries *entries);
/* The entry behind entries->idx, as it travels; valid until the next call. Nothing behind last_idx
 * is read. ERR_NOTFOUND: the segment ends before it; ERR_CORRUPT; ERR_IO. */
enum err entries_next(struct entries *entries, uint64_t last_idx, struct entry_head *ret_head,
                      struct span *ret_entry) MUST_CHECK;
