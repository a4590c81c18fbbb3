/* The background work on a bucket's sorted runs, which are derived copies of its sealed segments,
 * ordered by stream. A *slice* is one stream's record in a run. A scheduler starts these jobs
 * (merges/scheduler.h):
 *
 *   erase   rewrites the slices of a batch of deleted events
 *   merge   writes a piece of a file; policy.h chooses the merge
 *   check   reads a piece of a run
 *
 * No merge may run from the start of an erasure until the log has lost its events, too, because it
 * could copy them back. The scheduler sees to that during the erasure, and the caller afterwards.
 */
#pragma once

#include "bucketd/core/merges/scheduler.h"
#include "bucketd/core/runs/erase.h"
#include "bucketd/core/runs/merge.h"
#include "common/run_content.h"

struct run_jobs_config {
    struct runs *runs;
    enum run_content content; /* It is never RUN_CONTENT_AUTO. */
    uint64_t file_bytes;
    void *ctx;
    /* Reports that events of this segment can't be read. */
    void (*on_damage)(void *ctx, uint64_t segment);
};

struct run_jobs {
    struct scheduler scheduler; /* It must be the first member. */
    struct run_jobs_config config;

    struct run_merge *merge; /* It writes the current file, or is NULL between two files. */
    uint64_t merged_hash;    /* The current file has come up to this hash. */

    const struct erasures *erasures; /* The scheduler's erasure takes its batches from this set, */
    size_t erasures_at;              /* from this position on. */
    uint64_t erased_segment;         /* This segment has all of them, or it is RUNS_ANY_SEGMENT. */
    uint64_t trim_bytes; /* Erasures of single segments have cost this compaction so much. */
    struct run_erasures batch;
    uint64_t batch_segment;   /* This is the job's copy of erased_segment. */
    const struct run *failed; /* This is the oldest run in which the batch has failed. */

    uint64_t check_from, check_hash; /* The check has come to this run and hash. */
    const struct run *checked;

    uint64_t merges, merged_bytes; /* counters */
};

void run_jobs_init(struct run_jobs *jobs, const struct run_jobs_config *config,
                   const struct scheduler_config *scheduling);
/* Opens the runs. Call it after segments_open. */
void run_jobs_open(struct run_jobs *jobs);
void run_jobs_release(struct run_jobs *jobs);
/* Drops the runs if they have other content. */
void run_jobs_set_content(struct run_jobs *jobs, enum run_content content);
/* Reports the backlog, and calls scheduler_turn. */
uint64_t run_jobs_turn(struct run_jobs *jobs, uint64_t now_ns, bool may_merge);

/* Begins to take these events out of all runs, at the compaction's own rate. The set may grow
 * meanwhile, but not shrink. `segment` is the one that has them all. Once such calls have cost a
 * compaction as much as rebuilding the runs would, the runs are dropped instead. */
#define RUNS_ANY_SEGMENT UINT64_MAX
void run_jobs_erase(struct run_jobs *jobs, const struct erasures *erasures, uint64_t segment,
                    uint64_t bytes_per_s);
/* Tells that the compaction has ended or was given up. Its set is no longer used. */
void run_jobs_end_compaction(struct run_jobs *jobs);
/* Returns ERR_AGAIN while the erasure goes on. After ERR_OK, no file of a run has the content, not
 * even after a power cut. */
static inline enum err run_jobs_erased(const struct run_jobs *jobs)
{
    return scheduler_swept(&jobs->scheduler);
}

/* A repair has replaced this segment, perhaps with events that another replica has compacted. */
void run_jobs_on_repaired(struct run_jobs *jobs, uint64_t segment);

/* This describes the oldest unfinished merge, or else a large one that is about to begin. */
struct merge_progress {
    uint64_t segments; /* 0 if there is none */
    uint64_t percent;
};
struct merge_progress run_jobs_progress(const struct run_jobs *jobs);
/* Tells whether a merge is under way, or is due and has the disk space. */
bool run_jobs_are_merging(const struct run_jobs *jobs);
