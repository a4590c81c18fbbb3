/* The background work on a bucket's sorted runs. A scheduler starts these jobs
 * (merges/scheduler.h):
 *
 *   erase   rewrites the stream records of a batch of deleted events
 *   merge   writes a piece of a file; policy.h chooses the merge
 *   check   reads a piece of a run
 *
 * No merge may run from the start of an erasure until the log has lost its events, too, because it
 * could copy them back. The scheduler sees to that during the erasure, and the caller
 * afterwards. */
#pragma once

#include "bucketd/core/merges/scheduler.h"
#include "bucketd/core/runs/erase.h"
#include "bucketd/core/runs/merge.h"
#include "common/run_content.h"

struct run_jobs_config {
    struct runs *runs;
    enum run_content content;
    uint64_t file_bytes; /* the size limit of a run's files */
    void *ctx;
    /* Reports that events of this segment can't be read. */
    void (*on_damage)(void *ctx, uint64_t segment);
};

struct run_jobs {
    struct scheduler scheduler; /* must be the first member */
    struct run_jobs_config config;

    struct run_merge *merge; /* the merge of the current file; NULL between two files */
    uint64_t merged_hash;    /* the hash that this merge has reached */

    const struct erasures *erasures; /* the set passed to run_jobs_erase */
    size_t erasures_at;              /* the cursor in that set, for the next batch */
    uint64_t erased_segment;         /* the segment with all its events, or RUNS_ANY_SEGMENT */
    uint64_t trim_bytes; /* the I/O that this compaction has spent on erasures of single segments */
    struct run_erasures batch;
    uint64_t batch_segment;   /* the running job's copy of erased_segment */
    const struct run *failed; /* the oldest run in which the batch has failed */

    uint64_t check_from, check_hash; /* the check's cursor: a run's first segment, and a hash */
    const struct run *checked;

    uint64_t merges, merged_bytes; /* metrics: completed merges, and the bytes that merges read */
};

void run_jobs_init(struct run_jobs *jobs, const struct run_jobs_config *config,
                   const struct scheduler_config *scheduling);
/* Opens the runs. Call it after segments_open. */
void run_jobs_open(struct run_jobs *jobs);
void run_jobs_release(struct run_jobs *jobs);
/* Reports the backlog to the rate limiter, and returns the result of scheduler_turn. */
uint64_t run_jobs_turn(struct run_jobs *jobs, uint64_t now_ns, bool may_merge);

/* Makes the current merge complete its file now, so that a compaction doesn't cost it that work.
 * Returns true once no file is open. */
bool run_jobs_close_file(struct run_jobs *jobs);
/* Begins to take these events out of all runs, at the compaction's own rate. The set is borrowed,
 * and may grow meanwhile, but not shrink. `segment` has all of the events, or is RUNS_ANY_SEGMENT.
 * Once calls for single segments have cost a compaction more than rebuilding the runs would, the
 * segment's run and all later ones are dropped instead. */
#define RUNS_ANY_SEGMENT UINT64_MAX
void run_jobs_erase(struct run_jobs *jobs, const struct erasures *erasures, uint64_t segment,
                    uint64_t bytes_per_s);
/* Call this when the compaction has ended or was abandoned. Its set of erasures is no longer
 * used. */
void run_jobs_end_compaction(struct run_jobs *jobs);
/* Returns ERR_AGAIN while the erasure goes on. After ERR_OK, no file of a run has the content, not
 * even after a power cut. */
static inline enum err run_jobs_erased(const struct run_jobs *jobs)
{
    return scheduler_swept(&jobs->scheduler);
}

/* Call this when a repair has replaced the segment. Its events may come from a replica that has
 * compacted them, so runs with copies are rebuilt from the segment's run on. */
void run_jobs_on_repaired(struct run_jobs *jobs, uint64_t segment);

/* The progress of the oldest unfinished merge, or else of a large one that is about to begin. */
struct merge_progress {
    uint64_t segments; /* how many segments the merge covers; 0 without a merge */
    uint64_t percent;
};
struct merge_progress run_jobs_progress(const struct run_jobs *jobs);
/* Tells whether a merge is under way, or is due and has the disk space. */
bool run_jobs_are_merging(const struct run_jobs *jobs);
