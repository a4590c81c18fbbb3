/* Handles emptied prepares that are open where a log is cut.
 *
 * A restored node settles an open prepare by itself, but only from its content. Compaction removes
 * that once the prepare is settled, and a cut may lie between the two entries. `backup` then takes
 * a later cut. `restore` settles the prepare in the files, with the transaction's events from
 * beyond the cut. */
#pragma once

#include "bucketd/core/log/log.h"

/* The open emptied prepares of one log. A zeroed struct is empty. */
struct unsettled {
    struct buf prepares; /* struct unsettled_prepare */
    struct buf behind;   /* the prepares' entries beyond the cut: each header, and its bytes */
};

/* A log whose segments are all sealed. */
struct unsettled_log {
    struct disk *disk;
    const struct wal_config *wal;
    uint64_t segments;
};

static inline bool unsettled_is_empty(const struct unsettled *unsettled)
{
    return unsettled->prepares.len == 0;
}

/* Call it for the log's segments in order. One may be left out while `unsettled` is empty. The log
 * is to end with last_idx. Corruption empties `unsettled`, because it may hide a settlement. */
void unsettled_read_segment(struct unsettled *unsettled, struct disk *disk,
                            const struct wal_config *wal, uint64_t segment, uint64_t last_idx);
/* Does the same for all segments. */
void unsettled_read(struct unsettled *unsettled, const struct unsettled_log *log,
                    uint64_t last_idx);
/* Looks for those commit records that belong in `deciding`, a log that was cut at last_idx. */
enum err unsettled_decide(struct unsettled *unsettled, const struct unsettled_log *deciding,
                          uint64_t last_idx);

struct unsettled_written {
    uint64_t events;
    uint64_t lost; /* transactions that were aborted because the log never had their settlement */
};
/* Adds a sealed segment to the log that was cut. It has the missing events of the transactions
 * whose commit record was found, at their old positions, and an ENTRY_SETTLED for each prepare. */
enum err unsettled_write(const struct unsettled *unsettled, const struct unsettled_log *log,
                         struct unsettled_written *ret_written);
void unsettled_release(struct unsettled *unsettled);
