/* The background work on a bucket's lookup tables of one kind. A scheduler starts one job at a time
 * (merges/scheduler.h):
 *
 *   merge   writes the next piece of a table; plan.h chooses the merge
 *   check   reads a piece of a table, to find corruption
 *   sweep   removes the files that are no longer needed
 *
 * The merges form a stack, and only the top one runs. A merge of newer segments is pushed if it is
 * much narrower, so new segments get their tables during a merge that takes minutes. A merge that
 * isn't allowed to run only pauses. tables_drop ends those that have any of its segments. */
#pragma once

#include "bucketd/core/merges/scheduler.h"
#include "bucketd/core/tables/merge.h"
#include "bucketd/core/tables/tables.h"

/* A merge is at least this many times as wide as the one that interrupts it. */
#define TABLE_STACK_RATIO 8U
#define TABLE_STACK_MAX   6U

struct table_jobs {
    struct scheduler scheduler; /* The callbacks cast this first member to the struct. */
    struct tables *tables;
    uint64_t piece_bytes;

    struct table_merge *stack[TABLE_STACK_MAX];
    uint32_t depth;
    /* The value of segments->sealed + 1 when the last plan was made. With 0, a new plan is due. */
    uint64_t planned_at;

    uint32_t check_from;       /* The tables from this segment on are yet to be checked. */
    struct table_reader check; /* The reader's file is NULL between two tables. */
};

void table_jobs_init(struct table_jobs *jobs, struct tables *tables, uint64_t piece_bytes,
                     const struct scheduler_config *scheduling);
/* Opens the tables. Call it after segments_open. */
void table_jobs_open(struct table_jobs *jobs);
/* Call it before the tables are released. */
void table_jobs_release(struct table_jobs *jobs);
/* Aborts if the stack or the tables break an invariant. The simulators call it. */
void table_jobs_check_invariants(const struct table_jobs *jobs);
/* Reports the backlog, and calls scheduler_turn. */
uint64_t table_jobs_turn(struct table_jobs *jobs, uint64_t now_ns, bool may_merge);

/* Tells whether a merge is under way, or the next plan may find one. */
static inline bool table_jobs_are_merging(const struct table_jobs *jobs)
{
    const struct segments *segments = jobs->tables->segments;
    return segments->count > TABLE_BUILD_MIN && !segments->holed && !jobs->scheduler.lacks_room &&
           (jobs->depth > 0 || jobs->planned_at != segments->sealed + 1);
}

/* Reports that the segment's index has this many terms from now on, or UINT32_MAX if that isn't
 * known. Compaction only takes terms away, so a table that was made from another count has the
 * hashes of erased tags. Returns true if it drops that table, or a merge that may have read the old
 * index. */
bool table_jobs_drop_erased(struct table_jobs *jobs, uint32_t segment, uint32_t terms);

/* Returns what scheduler_swept does, but also counts the dropped tables that are still listed. */
static inline enum err table_jobs_swept(const struct table_jobs *jobs)
{
    const enum err err = scheduler_swept(&jobs->scheduler);
    return err == ERR_OK && jobs->tables->dropped.to != 0 ? ERR_AGAIN : err;
}
