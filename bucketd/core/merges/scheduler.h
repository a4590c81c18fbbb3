/* The scheduler of the background work on one set of derived files: a bucket's sorted runs, or its
 * lookup tables of one kind. The scheduler decides when work happens. The files' owner decides what
 * each job does (runs/jobs.h, tables/jobs.h). One job runs at a time, and these are their
 * priorities:
 *
 *   erase   takes deleted content out of the files, before compaction takes it from the log
 *   sweep   removes the leftovers, which are all files that the owner doesn't list
 *   merge   writes a piece of a new file, at the rate of pace.h
 *   check   reads all files once after each pass of the scrubber
 *
 * The invariants are:
 *   1. The owner's list of files changes only while no job runs, so a job may read it.
 *   2. No other job runs during an erasure. The erasure ends with a sweep, so that no dropped file
 *      keeps its content.
 *   3. No merge writes while there are leftovers, so a start never sees files of two attempts.
 *   4. A sweep or a merge that has failed is tried again, by the rule of retry.h. If an erasure or
 *      a check fails, the owner drops the file, and a merge rebuilds it.
 *   5. The files never cost an append its disk space. They are dropped when the disk is nearly
 *      full, and rebuilt when it has space again. */
#pragma once

#include "bucketd/core/env.h"
#include "bucketd/core/merges/pace.h"

struct scheduler;

/* The owner's callbacks for one kind of job. `plan` and `done` run in the bucket's thread. */
struct work_ops {
    /* Prepares the next job, and returns ERR_OK if there is one, or else ERR_NOTFOUND. A merge may
     * also return ERR_FULL if it doesn't fit on the disk, or ERR_CHANGED if it has dropped files.
     */
    enum err (*plan)(struct scheduler *);
    /* Does the job, in another thread. ERR_AGAIN means that it was cancelled. */
    enum err (*run)(struct scheduler *, struct disk *);
    /* Applies the job's result. Returns the bytes that count against the rate. */
    uint64_t (*done)(struct scheduler *, enum err);
    enum job_kind job_kind;
    const char *failure; /* the event that is logged if a sweep or a merge fails */
};

struct scheduler_ops {
    /* An owner that never erases leaves `erase` zeroed. A sweep has only `run`. */
    struct work_ops erase, sweep, merge, check;
    /* Tells whether the owner lists any file, or is writing one. */
    bool (*has_files)(const struct scheduler *);
    /* Marks all files as dropped. Returns their size, or 0 if they were dropped already. */
    uint64_t (*drop_all)(struct scheduler *);
    /* Ends the merges that can't go on, and takes the dropped files off the list, as far as a
     * running job allows. Each turn begins with this call. */
    void (*give_way)(struct scheduler *, bool may_merge);
    const char *removal, *removal_effect; /* the event logged after drop_all, and its `effect` */
};

struct scheduler_config {
    struct env *env;
    struct merge_pace *pace;
    enum merge_class class;
    uint64_t reserve_bytes; /* If less is free on the disk, the files are dropped. */
    uint64_t check_bytes_per_s;
    /* A bucket's schedulers share this time, before which none of them warns of a removal. */
    uint64_t *quiet_until_ns;
    void *ctx;
    /* Called after scheduler_make_room, once all files that can be removed are gone. */
    void (*on_room)(void *ctx);
};

struct scheduler {
    /* `job` must be the first member. A merge's `plan` sets job.segment and job.indexes to the
     * segments whose indexes it reads. */
    struct job job;
    struct scheduler_config config;
    const struct scheduler_ops *ops;
    const struct work_ops *work; /* the kind of the running job, or NULL if none runs */
    enum err err;                /* the result of its `run` */
    uint64_t began_ns;
    uint64_t merge_ns; /* The node's budget allows the next piece of a merge then. */

    bool is_erasing;
    uint64_t erase_bytes_per_s, erase_ns; /* The next batch waits until erase_ns. */
    bool has_leftovers;                   /* The owner sets this, while no job runs. */
    struct retry sweep_retry;
    struct retry merge_retry; /* The owner reports a success when it has a complete file. */
    bool hurries;             /* While the owner sets this, a merge doesn't wait for its rate. */
    bool is_checking;
    uint64_t check_ns;

    uint64_t look_ns;   /* The disk's free space is checked again at this time. */
    bool lacks_room;    /* A merge is due, and waits for free space. */
    bool owes_room;     /* on_room is yet to be called, so the scheduler needs a turn. */
    bool has_made_room; /* A sweep has ended since the last scheduler_make_room. */
};

void scheduler_init(struct scheduler *scheduler, const struct scheduler_config *config,
                    const struct scheduler_ops *ops);
/* Starts the most urgent job that is due. Merges and checks pause while may_merge is false. Returns
 * when it needs the next call, or UINT64_MAX. */
uint64_t scheduler_turn(struct scheduler *scheduler, uint64_t now_ns, bool may_merge);

/* Begins an erasure: erase jobs run at this rate until their `plan` finds no more work. */
void scheduler_erase(struct scheduler *scheduler, uint64_t bytes_per_s);
/* Begins a check, which reads all files once to find corruption. */
static inline void scheduler_check(struct scheduler *scheduler)
{
    scheduler->is_checking = true;
}
/* Returns ERR_OK if no leftover can survive a power cut, and the error if the last sweep has
 * failed. Otherwise it returns ERR_AGAIN. */
enum err scheduler_swept(const struct scheduler *scheduler);

/* Tells whether the disk has `bytes` free, and inodes to spare. */
bool scheduler_has_room(const struct scheduler *scheduler, uint64_t bytes);
/* Drops all files, because other work has found the disk full. */
void scheduler_drop_for_room(struct scheduler *scheduler);
/* Drops all files, because the log has found the disk full. Returns true if space is being freed,
 * or just was. A later scheduler_turn then calls on_room. */
bool scheduler_make_room(struct scheduler *scheduler);
