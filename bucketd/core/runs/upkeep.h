/* Decides what is done to a bucket's runs, and does it in one job at a time. By their priority:
 *
 *   erase   rewrites the bundles of deleted events, before compaction takes them from the log
 *   sweep   removes all files that aren't in the list
 *   merge   covers new segments, and takes in older runs until each is three times the next
 *   check   reads all runs once after each round of the scrubber
 *
 * Appends come first. Merges are paced, more so beside appends, have a low priority, and fall
 * behind rather than hurry. When the disk is nearly full, all runs are removed. */
#pragma once

#include "bucketd/core/runs/erase.h"
#include "bucketd/core/runs/merge.h"
#include "bucketd/core/runs/pace.h"
#include "common/run_content.h"

struct upkeep_config {
    struct runs *runs;
    struct merge_pace *pace;
    enum run_content content; /* not RUN_CONTENT_AUTO */
    uint64_t file_bytes;      /* twice as many are left free on the disk */
    uint64_t check_bytes_per_s;
    void *ctx;
    /* Events of this segment can't be read. */
    void (*on_damage)(void *ctx, uint64_t segment);
    /* After upkeep_make_room: all that could be removed is. */
    void (*on_room)(void *ctx);
};

enum upkeep_work { UPKEEP_NONE, UPKEEP_ERASE, UPKEEP_SWEEP, UPKEEP_MERGE, UPKEEP_CHECK };

struct upkeep {
    struct job job; /* first */
    struct upkeep_config config;
    enum upkeep_work work; /* of the job that runs */
    enum err err;          /* its result */
    uint64_t began_ns;
    uint64_t not_before_ns; /* A merge has failed or found no room, and waits until then. */
    uint64_t pause_ns;      /* after the last failure; 0: there was none since a success */

    struct run_merge *merge; /* of the file at hand */
    uint64_t merged_hash;    /* up to which it has come */
    bool has_leftovers;      /* the directory may have files that aren't in the list */
    uint64_t sweep_ns;       /* not before: the last sweep has failed */

    uint64_t look_ns;   /* at the disk's free space */
    bool lacks_room;    /* a merge is due, and waits for that */
    bool owes_room;     /* on_room is to be called */
    bool has_made_room; /* since upkeep_make_room was last called */

    const struct erasures *erasures; /* NULL: no round waits */
    size_t erasures_at;
    uint64_t erased_segment;              /* that has all of them; or UPKEEP_ANY_SEGMENT */
    uint64_t trim_bytes;                  /* what single segments have cost in this round */
    uint64_t erase_bytes_per_s, erase_ns; /* of the next batch */
    bool ends_erasure;                    /* the sweep that runs does */
    enum err erased;                      /* the result for the round */
    struct run_erasures batch;
    uint64_t batch_segment;   /* the job's copy of erased_segment */
    const struct run *failed; /* the oldest run in which the batch has failed */

    uint64_t check_from, check_hash; /* the run by its first segment; UINT64_MAX: none is checked */
    uint64_t check_ns;
    const struct run *checked;

    uint64_t merges, merged_bytes; /* counters */
};

/* What the rest of the bucket is doing. */
struct upkeep_state {
    bool may_merge; /* no segment is written anew, and the bucket goes on */
    bool is_full;   /* something else has found no room on the disk */
};

void upkeep_init(struct upkeep *upkeep, const struct upkeep_config *config);
/* After segments_open. */
void upkeep_open(struct upkeep *upkeep);
void upkeep_release(struct upkeep *upkeep);
/* Runs of other content are dropped. */
void upkeep_set_content(struct upkeep *upkeep, enum run_content content);
/* Returns the next wanted time. */
uint64_t upkeep_turn(struct upkeep *upkeep, uint64_t now, struct upkeep_state state);

/* Begins to take these events out of all runs, at the round's own rate. The set may grow meanwhile,
 * but not shrink. No merge may run until their segments have lost them, too.
 * segment: the one that has them all. Once such calls have cost a round as much as writing the runs
 * anew would, those are dropped instead. */
#define UPKEEP_ANY_SEGMENT UINT64_MAX
void upkeep_erase(struct upkeep *upkeep, const struct erasures *erasures, uint64_t segment,
                  uint64_t bytes_per_s);
/* The round has ended, or was given up. Its set is no longer looked at. */
void upkeep_end_round(struct upkeep *upkeep);
/* ERR_AGAIN: not yet. ERR_OK: no file of a run has their content, not even after a power cut. */
static inline enum err upkeep_erased(const struct upkeep *upkeep)
{
    return upkeep->erasures != NULL ? ERR_AGAIN : upkeep->erased;
}

/* A repair has replaced this segment, perhaps with events that another replica has compacted. */
void upkeep_on_repaired(struct upkeep *upkeep, uint64_t segment);

/* The log has found no room. True: runs are removed, and on_room follows in a turn. */
bool upkeep_make_room(struct upkeep *upkeep);
/* All runs are to be read once. */
void upkeep_check(struct upkeep *upkeep);
/* Sealed segments that no run covers. */
uint64_t upkeep_uncovered(const struct upkeep *upkeep);

/* The widest merge that is unfinished, or else a large one that is about to begin. */
struct upkeep_progress {
    uint64_t segments; /* 0 if there is none */
    uint64_t percent;
};
struct upkeep_progress upkeep_progress(const struct upkeep *upkeep);
