/* The group state ("ledger"): a replica's consumer groups and timers, kept in step with its log.
 *
 * Every replica has `committed`, and makes an entry's changes there when the entry is committed. A
 * leader also has `newest`, with the changes of all its entries, and decides by that. It is made
 * from `committed` when it is first needed, and dropped when the replica doesn't lead any more. So
 * nothing is undone when entries are cut. The timers (timers/table.h) have one view only.
 *
 * When the last entry of a segment is committed, `committed` is written beside that segment, with
 * the timers as they were at its end. A snapshot of many timers is skipped until the log has grown
 * by twice its size, and old snapshots are pruned (log/snapshot.h). A start reads the last intact
 * one, and replays the segments after it. */
#pragma once

#include "bucketd/core/groups/state.h"
#include "bucketd/core/log/log.h"
#include "bucketd/core/log/uncommitted.h"
#include "bucketd/core/timers/table.h"

/* The first three fields are set by ledger_init. */
struct ledger {
    struct env *env;
    const struct wal *wal;
    bool may_have_groups; /* false: the data's format says that the log has none so far */

    uint64_t hash_seed; /* set by the bucket */
    struct groups committed, newest;
    bool has_newest;
    struct timer_table timers;
    struct uncommitted queue;
    uint64_t unsaved_segments, unsaved_bytes; /* These were sealed since the last snapshot. */
    unsigned prunings_left;                   /* This many further snapshots prune older ones. */
    /* Some changes couldn't be read: nobody here knows the groups and the timers, until a start
     * finds all. */
    bool lost;
    bool needs_repair; /* ... because this sealed segment isn't whole: */
    uint64_t damaged_segment;
};

/* Before wal_open. */
void ledger_init(struct ledger *ledger, struct env *env, const struct wal *wal,
                 bool may_have_groups);
void ledger_release(struct ledger *ledger);
/* Recovery: finds the groups as they were before this segment. */
void ledger_begin(struct ledger *ledger, uint64_t segment, const struct wal_point *before);
/* Recovery has ended. damaged: the newest segment is. */
void ledger_open(struct ledger *ledger, bool damaged);

/* The log has an entry more: found by recovery, or of the leader. */
void ledger_on_entry(struct ledger *ledger, const struct wal_entry *entry);
/* Leading: these changes were decided by ledger_newest, and will be in the log. */
void ledger_on_decided(struct ledger *ledger, struct span changes, uint64_t now_ns);
/* The log's last entry has all that was decided since the one before. */
void ledger_on_written(struct ledger *ledger, struct span changes);
void ledger_on_cut(struct ledger *ledger, uint64_t from_idx);
void ledger_on_commit(struct ledger *ledger, uint64_t idx);
/* The log leaves this segment. */
void ledger_on_roll(struct ledger *ledger, uint64_t segment);
void ledger_on_deposed(struct ledger *ledger);

/* Leading: what it decides by. NULL: the groups are lost. */
struct groups *ledger_newest(struct ledger *ledger, uint64_t now_ns);
