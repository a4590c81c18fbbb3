/* The merge scheduler ("upkeep") decides what is done to a bucket's runs, and does it in one job at
 * a time. The jobs are, in the order of their priority:
 *
 *   erase   rewrites the bundles of deleted events, before compaction takes them from the log
 *   sweep   removes all files of runs that aren't in the list
 *   merge   writes a piece of a file; policy.h chooses the merge, and pace.h its rate
 *   check   reads all runs once after each round of the scrubber
 *
 * Its invariants are:
 *   1. The list of the runs changes only while no job runs.
 *   2. No merge runs from the start of an erasure until the log has lost its events, too. A merge
 *      could copy them back.
 *   3. An erasure ends with a sweep, so that no dropped file keeps its content.
 *   4. No merge writes while there are leftovers, so a start never sees files of two attempts.
 *
 * When the disk is nearly full, all runs are removed. */
#pragma once

#include "bucketd/core/runs/erase.h"
#include "bucketd/core/runs/merge.h"
#include "bucketd/core/runs/pace.h"
#include "common/run_content.h"

struct upkeep_config {
    struct runs *runs;
    struct merge_pace *pace;
    enum run_content content; /* It is never RUN_CONTENT_AUTO. */
    uint64_t file_bytes;      /* Twice this size is left free on the disk. */
    uint64_t check_bytes_per_s;
    void *ctx;
    /* Reports that events of this segment can't be read. */
    void (*on_damage)(void *ctx, uint64_t segment);
    /* Reports, after upkeep_make_room, that all files are removed that could be. */
    void (*on_room)(void *ctx);
};

enum upkeep_work { UPKEEP_NONE, UPKEEP_ERASE, UPKEEP_SWEEP, UPKEEP_MERGE, UPKEEP_CHECK };

struct upkeep {
    struct job job; /* It must be the first member. */
    struct upkeep_config config;
    enum upkeep_work work; /* This is what the running job does, */
    enum err err;          /* and this is its result. */
    uint64_t began_ns;
    uint64_t not_before_ns; /* A merge has failed or found no room, and waits until then. */
    uint64_t pause_ns;      /* The last failure led to this pause. A success resets it to 0. */

    struct run_merge *merge; /* It writes the current file, or is NULL between two files. */
    uint64_t merged_hash;    /* The current file has come up to this hash. */
    bool has_leftovers;      /* The directory may have files that aren't in the list. */
    uint64_t sweep_ns;       /* After a failed sweep, the next one waits until then. */

    uint64_t look_ns;   /* The disk's free space is checked again at this time. */
    bool lacks_room;    /* A merge is due, and waits for free space. */
    bool owes_room;     /* on_room is yet to be called. */
    bool has_made_room; /* A sweep has ended since the last upkeep_make_room. */

    const struct erasures *erasures; /* This is NULL unless a compaction waits for the runs. */
    size_t erasures_at;
    uint64_t erased_segment; /* This segment has all of them, or it is UPKEEP_ANY_SEGMENT. */
    uint64_t trim_bytes;     /* Erasures of single segments have cost this compaction so much. */
    uint64_t erase_bytes_per_s, erase_ns; /* The next batch waits until erase_ns. */
    bool ends_erasure;                    /* The running sweep is the erasure's last step. */
    enum err erased;                      /* upkeep_erased returns this result. */
    struct run_erasures batch;
    uint64_t batch_segment;   /* This is the job's copy of erased_segment. */
    const struct run *failed; /* This is the oldest run in which the batch has failed. */

    uint64_t check_from, check_hash; /* The check has come to this run and hash, or UINT64_MAX. */
    uint64_t check_ns;
    const struct run *checked;

    uint64_t merges, merged_bytes; /* counters */
};

/* This tells the scheduler what the rest of the bucket is doing. */
struct upkeep_state {
    bool may_merge; /* No segment is being rewritten, and the bucket isn't stopping. */
    bool is_full;   /* Another part of the bucket has found the disk full. */
};

void upkeep_init(struct upkeep *upkeep, const struct upkeep_config *config);
/* Call it after segments_open. */
void upkeep_open(struct upkeep *upkeep);
void upkeep_release(struct upkeep *upkeep);
/* Drops the runs if they have other content. */
void upkeep_set_content(struct upkeep *upkeep, enum run_content content);
/* Returns the next wanted time. */
uint64_t upkeep_turn(struct upkeep *upkeep, uint64_t now, struct upkeep_state state);

/* Begins to take these events out of all runs, at the compaction's own rate. The set may grow
 * meanwhile, but not shrink. No merge may run until their segments have lost them, too. `segment`
 * is the one that has them all. Once such calls have cost a compaction as much as rebuilding the
 * runs would, the runs are dropped instead. */
#define UPKEEP_ANY_SEGMENT UINT64_MAX
void upkeep_erase(struct upkeep *upkeep, const struct erasures *erasures, uint64_t segment,
                  uint64_t bytes_per_s);
/* Tells that the compaction has ended or was given up. Its set is no longer used. */
void upkeep_end_round(struct upkeep *upkeep);
/* Returns ERR_AGAIN while the erasure goes on. After ERR_OK, no file of a run has the content, not
 * even after a power cut. */
static inline enum err upkeep_erased(const struct upkeep *upkeep)
{
    return upkeep->erasures != NULL ? ERR_AGAIN : upkeep->erased;
}

/* A repair has replaced this segment, perhaps with events that another replica has compacted. */
void upkeep_on_repaired(struct upkeep *upkeep, uint64_t segment);

/* Tells that the log has found the disk full. If it returns true, the runs are being removed, and
 * on_room follows in a turn. */
bool upkeep_make_room(struct upkeep *upkeep);
/* Has all runs read and checked once. */
void upkeep_check(struct upkeep *upkeep);
/* Counts the sealed segments that no run covers. */
uint64_t upkeep_uncovered(const struct upkeep *upkeep);

/* This describes the oldest unfinished merge, or else a large one that is about to begin. */
struct upkeep_progress {
    uint64_t segments; /* 0 if there is none */
    uint64_t percent;
};
struct upkeep_progress upkeep_progress(const struct upkeep *upkeep);
