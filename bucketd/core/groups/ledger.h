/* The ledger: a replica's consumer groups and timers, kept in step with its log.
 *
 * Every replica has the view `committed`, to which it applies an entry's changes once the entry is
 * committed. A leader also has the view `newest`, with the changes of all its entries, and decides
 * by that. `newest` is built from `committed` when it is first needed, and dropped when the replica
 * stops leading. A cut of the log therefore undoes nothing. The timers (timers/table.h) have only
 * one view.
 *
 * When the last entry of a segment is committed, `committed` is written beside that segment, with
 * the timers as they were at its end. A snapshot of many timers is skipped until the log has grown
 * by twice its size, and old snapshots are pruned (log/snapshot.h). A start reads the last intact
 * snapshot, and replays the segments after it. */
#pragma once

#include "bucketd/core/groups/state.h"
#include "bucketd/core/log/log.h"
#include "bucketd/core/log/uncommitted.h"
#include "bucketd/core/timers/table.h"

/* The first two fields are set by ledger_init. */
struct ledger {
    struct env *env;
    const struct wal *wal;

    uint64_t hash_seed; /* set by the bucket */
    struct groups committed, newest;
    bool has_newest;
    struct timer_table timers;
    struct uncommitted queue;
    uint64_t unsaved_segments, unsaved_bytes; /* the log that was sealed since the last snapshot */
    unsigned prunings_left;                   /* how many further snapshots will prune older ones */
    /* Some changes couldn't be read. This replica then knows no groups and no timers, until a start
     * finds all changes. */
    bool lost;
    bool needs_repair; /* The cause is the sealed segment `damaged_segment`. */
    uint64_t damaged_segment;
};

/* Call it before wal_open. */
void ledger_init(struct ledger *ledger, struct env *env, const struct wal *wal);
void ledger_release(struct ledger *ledger);
/* Recovery calls this to load the groups as they were before this segment. */
void ledger_begin(struct ledger *ledger, uint64_t segment, const struct wal_point *before);
/* Recovery has ended. `damaged` says that the newest segment is damaged. */
void ledger_open(struct ledger *ledger, bool damaged);

/* The log has a new entry, which recovery has found or the leader has sent. */
void ledger_on_entry(struct ledger *ledger, const struct wal_entry *entry);
/* Applies a leader's decision to `newest`. The changes must then be written to the log. */
void ledger_on_decided(struct ledger *ledger, struct span changes, uint64_t now_ns);
/* The leader has written an entry with all changes that it decided since the previous one. */
void ledger_on_written(struct ledger *ledger, struct span changes);
void ledger_on_cut(struct ledger *ledger, uint64_t from_idx);
void ledger_on_commit(struct ledger *ledger, uint64_t idx);
/* The log seals this segment. */
void ledger_on_roll(struct ledger *ledger, uint64_t segment);
void ledger_on_deposed(struct ledger *ledger);

/* Returns the view by which a leader decides, or NULL if the groups are lost. */
struct groups *ledger_newest(struct ledger *ledger, uint64_t now_ns);
