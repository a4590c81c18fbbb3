/* A blocking iterator over the entries of one segment, without those that were truncated. They are
 * read as a lagging replica gets them: in order, and each chained to the one before by its hash.
 * The segment may still be written to after the last entry that is wanted. */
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

/* Initialises *entries in place. entries_close must follow ERR_OK. The errors are those of
 * wal_pass_open. */
enum err entries_open(struct entries *entries, struct disk *disk, const struct wal_config *wal,
                      uint64_t segment) MUST_CHECK;
void entries_close(struct entries *entries);
/* Returns the entry after entries->idx, in the form in which replicas exchange it. It is valid
 * until the next call. Nothing after last_idx is read. ERR_NOTFOUND: the segment ends before that
 * entry. Other errors are ERR_CORRUPT and ERR_IO. */
enum err entries_next(struct entries *entries, uint64_t last_idx, struct entry_head *ret_head,
                      struct span *ret_entry) MUST_CHECK;
