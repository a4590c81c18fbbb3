/* Runs the background work of a bucket's tables of one kind, in one job at a time. By priority:
 *
 *   sweep   removes the files of tables that were merged or dropped
 *   merge   writes the next piece of a table (plan.h chooses it)
 *   check   reads all tables once after each round of the scrubber
 *
 * The merges form a stack, and only the top one runs. A merge of newer segments is pushed if it is
 * much narrower, so new segments get their tables during a merge that takes minutes.
 *
 * The tables are removed when the disk is nearly full, after the sorted runs. */
#pragma once

#include "bucketd/core/runs/pace.h"
#include "bucketd/core/tables/merge.h"
#include "bucketd/core/tables/tables.h"

/* A merge is at least so many times as wide as the one that interrupts it. */
#define TABLE_STACK_RATIO 8U
#define TABLE_STACK_MAX   6U

struct table_scheduler_config {
    struct tables *tables;
    struct merge_pace *pace;
    enum merge_class class;
    uint64_t reserve_bytes; /* with less free disk space, the tables are removed */
    uint64_t piece_bytes;
    uint64_t check_bytes_per_s;
    void *ctx;
    /* After table_scheduler_make_room: the files are removed, or can't be. */
    void (*on_room)(void *ctx);
};

enum table_work { TABLE_WORK_NONE, TABLE_WORK_SWEEP, TABLE_WORK_MERGE, TABLE_WORK_CHECK };

struct table_scheduler {
    struct job job; /* first */
    struct table_scheduler_config config;
    enum table_work work; /* of the job that runs */
    enum err err;         /* its result */
    uint64_t began_ns;
    uint64_t pause_ns; /* after the last failure; 0: a table was completed since */

    struct table_merge *stack[TABLE_STACK_MAX];
    uint32_t depth;
    uint64_t retry_ns; /* of a merge that has failed, or has found no room */
    /* segments->sealed + 1 when the last plan found nothing to do; 0: it is worth planning. */
    uint64_t planned_at;
    bool lacks_room; /* the last plan has found only merges that don't fit on the disk */

    bool has_leftovers; /* the directory may have files that are neither listed nor being written */
    uint64_t sweep_ns;  /* not before: the last sweep has failed */
    uint64_t look_ns;   /* at the disk's free space */
    bool owes_room;     /* on_room is to be called */
    bool has_made_room; /* unasked, since table_scheduler_make_room was last called */

    uint32_t check_from;       /* tables from this segment on are to be checked; UINT32_MAX: none */
    struct table_reader check; /* its file is NULL between two tables */
    uint64_t check_ns;
};

void table_scheduler_init(struct table_scheduler *scheduler,
                          const struct table_scheduler_config *config);
/* After segments_open. It opens the tables. */
void table_scheduler_open(struct table_scheduler *scheduler);
/* Before the tables are released. */
void table_scheduler_release(struct table_scheduler *scheduler);
/* Aborts if the stack or the tables break an invariant. For the simulators. */
void table_scheduler_check_invariants(const struct table_scheduler *scheduler);

/* Returns the next wanted time. While may_merge is false, merges and checks pause. tables_drop ends
 * those that have any of its segments. */
uint64_t table_scheduler_turn(struct table_scheduler *scheduler, uint64_t now, bool may_merge);
/* Something else has found no room on the disk. True: files are removed, and on_room follows in a
 * turn. */
bool table_scheduler_make_room(struct table_scheduler *scheduler);
/* All tables are to be read once. */
void table_scheduler_check(struct table_scheduler *scheduler);

/* A merge is under way, or the next plan may find one. */
static inline bool table_scheduler_is_merging(const struct table_scheduler *scheduler)
{
    const struct segments *segments = scheduler->config.tables->segments;
    return segments->count > TABLE_BUILD_MIN && !segments->holed && !scheduler->lacks_room &&
           (scheduler->depth > 0 || scheduler->planned_at != segments->sealed + 1);
}

/* The segment's index has so many terms from now on; UINT32_MAX: that isn't known. Compaction only
 * takes terms away, so a table that was made from another count has the hashes of erased tags.
 * True: that table is dropped, or a merge that may have read the old index. */
bool table_scheduler_drop_erased(struct table_scheduler *scheduler, uint32_t segment,
                                 uint32_t terms);

/* No file is left of the tables and merges that were dropped, not even after a power cut. */
static inline bool table_scheduler_is_swept(const struct table_scheduler *scheduler)
{
    return scheduler->config.tables->dropped.to == 0 && !scheduler->has_leftovers;
}
