/* The only path from the log to the state that is derived from it: the index, the consumer groups,
 * the timers, the deletions, the locks of prepared transactions (holds) and the count of events.
 *
 * Recovery, followers and the leader all report here what happens to the log, so that replicas with
 * the same log have the same state. A new kind of derived state is added here, and nowhere else. */
#pragma once

#include "bucketd/core/deletion/deletions.h"
#include "bucketd/core/groups/ledger.h"
#include "bucketd/core/holds/holds.h"
#include "bucketd/core/index/catalog.h"

/* The bucket sets all fields before wal_open. */
struct derived {
    const struct wal *wal;
    struct segments *segments;
    struct ledger *ledger;
    struct deletions *deletions;
    struct holds *holds;
    uint64_t *stored; /* events in the log, committed or not */
    bool recovering;  /* true until derived_open */
};

/* A transaction as the leader has given it to wal_append_tx. */
struct derived_tx {
    uint32_t partition, count;
    uint64_t first_seq;
    const struct uuid *partition_key;
    const struct wal_event *events;
    const uint32_t *positions; /* each event's offset in the segment */
};

/* Recovery is about to replay `segment`, which follows the entry `before`. Loads the state up to
 * that entry from the snapshots. */
void derived_on_begin(struct derived *derived, uint64_t segment, const struct wal_point *before);
/* Recovery has ended. */
enum err derived_open(struct derived *derived, const struct wal_recovery *recovery);

/* The log has one more entry: found by recovery, or received from the leader. */
void derived_on_entry(struct derived *derived, const struct wal_entry *entry);
/* Replaces derived_on_entry on a leader, for the entry that it has just appended. */
void derived_on_written(struct derived *derived);
/* A shortcut for derived_on_written that spares decoding. Not for events that delete, trim or have
 * extensions, nor for placeholders. */
void derived_on_tx(struct derived *derived, const struct derived_tx *tx);
/* The entries from `from_idx` on are being truncated. Except in recovery, they must still be in the
 * log's tail. */
void derived_on_cut(struct derived *derived, uint64_t from_idx);
/* The entries up to `idx` are committed. Call it before readers can see them. */
void derived_on_commit(struct derived *derived, uint64_t idx);
/* The log has rolled over to `new_segment`. Starts writing the previous segment's snapshots and
 * index files. */
void derived_on_roll(struct derived *derived, uint64_t new_segment);
/* The replica has lost its leadership. */
void derived_on_deposed(struct derived *derived);

/* Returns false if derived_on_commit has nothing to do for the entries that the log has now. */
static inline bool derived_awaits_commit(const struct derived *derived)
{
    return deletions_are_queued(derived->deletions) || !holds_none(derived->holds) ||
           !uncommitted_is_empty(&derived->ledger->queue) ||
           timer_table_awaits_commit(&derived->ledger->timers);
}
