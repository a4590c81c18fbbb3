/* A blocking iterator over the entries of one segment, without those that were truncated. They are
 * read as a lagging replica gets them: in order, and each chained to the one before by its hash.
 * The segment may still be written to after the last entry that is wanted. */
#pragma once

#include "bucketd/core/log/history.h"
#include "bucketd/core/log/segment.h"

struct entries {
    struct wal_front front;
    struct wal_pass begin; /* never advanced, so it has the log's state at the segment's start */
    /* The index of the last entry returned. The caller may raise it before the first entries_next,
     * to skip entries. */
    uint64_t idx;

    struct wal_scan scan;
    struct wal_reader reader;
    struct history_read read;
    struct span left; /* the part of read.entries that wasn't returned yet */
};

/* Initialises *entries in place. entries_close must follow ERR_OK. The errors are those of
 * wal_pass_open. */
enum err entries_open(struct entries *entries, struct disk *disk, const struct wal_config *wal,
                      uint64_t segment);
void entries_close(struct entries *entries);
/* Returns the entry after entries->idx, in the form in which replicas exchange it. It is valid
 * until the next call. Nothing after last_idx is read. ERR_NOTFOUND: the segment ends before that
 * entry. Other errors are ERR_CORRUPT and ERR_IO. */
enum err entries_next(struct entries *entries, uint64_t last_idx, struct entry_head *ret_head,
                      struct span *ret_entry);
