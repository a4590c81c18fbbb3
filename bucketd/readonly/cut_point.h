/* Finds where a position in the global order cuts a log: after the last transaction that begins at
 * or below it. The prepare of a two-phase commit counts as a transaction. Its position is below
 * that of its commit record, and the transaction's other writes lie above that record. So logs that
 * are cut at one position have all prepares of each commit record that they have. */
#pragma once

#include "bucketd/core/log/log.h"

struct cut_point_search {
    struct disk *disk; /* the bucket's directory */
    const struct wal_config *wal;
    uint64_t position;
    /* The search covers the entries after_idx + 1..last_idx. None may be in a segment above
     * `segment`. */
    uint64_t after_idx, last_idx, segment;
    /* Called for each transaction after the cut: newest segment first, and in the log's order
     * within a segment. May be NULL. */
    void (*on_beyond)(void *ctx, const struct wal_entry *entry);
    void *ctx;
};

struct cut_point {
    /* The last transaction before the cut; idx is 0 if none is in the range. */
    struct wal_point last;
    uint64_t segment; /* the segment that has `last` */
    /* The log's hash chain after the entries after_idx + 1 and last_idx. `first_chain` is 0 if the
     * search has ended before it reached that entry's segment. */
    uint64_t first_chain, last_chain;
};

/* Finds the position of a transaction's first event, or of a prepare. Returns false for any other
 * entry. */
bool cut_point_position(const struct wal_entry *entry, uint64_t *ret_position);
/* Reads from the newest segment back to the one with the cut. Events without a position are below
 * every position. ERR_CORRUPT: an entry on the way is corrupt or missing; ERR_IO. */
enum err cut_point_find(const struct cut_point_search *search, struct cut_point *ret_cut);
