/* The seam between bucketd's core and the world. The core is a deterministic state
 * machine: it calls no clock, no socket, no file, no thread; it gets all of them through this
 * interface. bucketd/env_posix.c is the real one (files, libuv's pool, links); tests/sim has a
 * simulated one. */
#pragma once

#include <stdlib.h>
#include <sys/queue.h>

#include "bucketd/core/retry.h"
#include "common/budget.h"
#include "common/err.h"
#include "common/limits.h"
#include "common/log.h"
#include "proto/messages.h"

#define NS_PER_MS 1000000ull

/* --- Disk: synchronous; called in recovery and, from there on, inside jobs
 * ------------------------ */

/* Paths are relative to the bucket's directory ("segments/0000000003/data.evts"). A file is an open
 * handle, owned by who opened it until disk->close. Errors: ERR_NOTFOUND, ERR_FULL (ENOSPC, EDQUOT:
 * nothing promised about what was written), ERR_EXISTS, ERR_IO (anything else; already logged with
 * errno). A lack of descriptors or memory is no error here, because ERR_IO counts against the file:
 * the disk waits for it to pass, or ends the process. */
struct file;

enum open_mode {
    OPEN_READ,
    OPEN_WRITE,
    OPEN_CREATE, /* read and write; fails if it exists */
    OPEN_RANDOM, /* for reads that lie far apart: the kernel reads nothing ahead */
};

struct disk {
    const struct disk_ops *ops;
};

struct disk_ops {
    enum err (*open)(struct disk *, const char *path, enum open_mode, struct file **ret_file);
    void (*close)(struct disk *, struct file *);
    /* The file exists, and opening it won't wait for the disk. False also where nobody knows. */
    bool (*opens_at_once)(struct disk *, const char *path);
    /* Whole or error; short reads at the end of the file give *ret_len < len. */
    enum err (*pread)(struct disk *, struct file *, uint64_t offset, void *to, size_t len,
                      size_t *ret_len);
    /* As many of the first bytes as can be had without waiting for the disk; perhaps none. */
    size_t (*pread_cached)(struct disk *, struct file *, uint64_t offset, void *to, size_t len);
    /* A hint: the disk may begin to read these bytes. */
    void (*prefetch)(struct disk *, struct file *, uint64_t offset, uint64_t len);
    enum err (*pwrite)(struct disk *, struct file *, uint64_t offset, const void *from, size_t len);
    /* fdatasync, including what is needed to find the data again (size). */
    enum err (*sync)(struct disk *, struct file *);
    /* Both at once: the bytes are durable afterwards. Zeros follow them up to `zeros_end`, and
     * nobody else writes to the file before that place meanwhile. */
    enum err (*pwrite_sync)(struct disk *, struct file *, uint64_t offset, const void *from,
                            size_t len, uint64_t zeros_end);
    /* Blocks for [offset, offset+len) exist afterwards and read as zeros where not written before.
     */
    enum err (*allocate)(struct disk *, struct file *, uint64_t offset, uint64_t len);
    enum err (*size)(struct disk *, struct file *, uint64_t *ret_size);
    enum err (*truncate)(struct disk *, struct file *, uint64_t size);
    /* Bytes that are free on the file system; UINT64_MAX: nobody knows. */
    uint64_t (*room)(struct disk *);
    /* The same for inodes, of which each file and directory takes one. */
    uint64_t (*inodes)(struct disk *);
    /* Zeroed memory that takes room only where it was written to: for files of which parts are
     * read. */
    uint8_t *(*reserve)(struct disk *, size_t len);
    void (*unreserve)(struct disk *, uint8_t *memory, size_t len);
    enum err (*rename)(struct disk *, const char *from, const char *to);
    enum err (*unlink)(struct disk *, const char *path); /* a file, or an empty directory */
    enum err (*mkdir)(struct disk *, const char *path);  /* ERR_OK where it exists already */
    enum err (*sync_dir)(struct disk *,
                         const char *path); /* creations and renames in it are durable */
    /* Calls each(ctx, name) for every entry but . and .., in ascending order of names. It must
     * not change the directory. */
    enum err (*list)(struct disk *, const char *path, void (*each)(void *ctx, const char *name),
                     void *ctx);
};

/* Derived files leave this many inodes to the log, whose segments take up to nine each. */
#define INODES_RESERVE 64U

static inline bool disk_lacks_inodes(struct disk *disk)
{
    return disk->ops->inodes(disk) < INODES_RESERVE;
}

/* Names the cause of an ERR_FULL, for the log. */
static inline const char *disk_shortage(struct disk *disk)
{
    return disk_lacks_inodes(disk) ? "the file system has run out of inodes"
                                   : "the disk is nearly full";
}

#define TIMED_READS_MAX 16u

/* See timed_disk.h. */
struct timed_disk {
    struct disk disk;
    struct env *env;
    _Atomic uint64_t began_ns[TIMED_READS_MAX]; /* of reads that haven't ended; 0: unused */
};

/* --- Jobs: blocking work on immutable input, done elsewhere -------------------------------------
 */

/* Jobs of one kind never wait for those of another: a flush must not wait for a cold read, nor room
 * for the log for the index of a whole segment. */
enum job_kind {
    JOB_READ,  /* reads of stored events */
    JOB_CHECK, /* reads that appends wait for: versions and duplicates */
    JOB_BUILD, /* indexes, summaries, repaired segments: may take long */
    JOB_SPACE, /* room for the log */
    JOB_FLUSH, /* of the log */
    JOB_MERGE, /* of sorted runs: at a low priority, and one at a time */
};
#define JOB_KINDS 6u

/* `work` runs in a thread of the pool and may touch only the job itself, what it points at that
 * nobody else changes meanwhile, and the disk. `done` runs in the core's thread afterwards; the job
 * belongs to the core again. Jobs are independent: they may run at the same time and end in any
 * order. */
struct job {
    void (*work)(struct job *, struct disk *);
    void (*done)(struct job *);
    enum job_kind kind;
    /* A wish: do the work in the core's thread, because it is short and nobody else waits for that
     * thread. It is done at the end of the core's step, behind what the core has packed. */
    bool brief;
    /* Frees it if the bucket is freed while it runs. NULL: its owner does. */
    void (*discard)(struct job *);
    /* It needs the index files of so many segments from this one on: they aren't replaced. */
    uint64_t segment;
    uint32_t indexes;
    /* After env_retry_job, this gets the job back when its retry is due. It starts or frees it. */
    void (*resume)(struct job *);
    struct retry retry;

    uint64_t cpu_ns; /* what its last `work` has taken; the environment may leave it 0 */

    /* From submit to done: */
    uint64_t awaited_ns;    /* since when the log can't go on without it; 0: it can */
    struct job *next;       /* the environment's */
    LIST_ENTRY(job) listed; /* This and the rest are those of env.c. */
    TAILQ_ENTRY(job) awaited;
    struct env_core *awaited_by; /* NULL: it isn't in a list `awaited` */
    void (*owners_done)(struct job *);
};

/* `discard` for a job at the beginning of a block of its own. */
static inline void job_discard(struct job *job)
{
    free(job);
}

/* Other nodes that a replica talks to at a time: the voters, the nodes that should be voters, and a
 * leader that is neither yet, as far as this replica knows. */
#define ENV_PEERS_MAX (2 * REPLICAS_MAX + 1)

/* Of the bucket that runs in an environment. Zeroed, there is none. */
struct env_core {
    LIST_HEAD(, job) running;
    TAILQ_HEAD(, job) awaited; /* the running jobs that have an awaited_ns, sorted by it */
    LIST_HEAD(, job) failed;   /* These jobs wait for their retries. */
    const uint64_t *reached;
    /* What was told last. Answers to one link mostly follow one another. */
    uint64_t told;
    uint32_t told_link;
    /* What the clocks of a majority of the nodes had reached, and when; 0: it wasn't told. */
    struct cluster_time {
        uint64_t time_ms, at_ns;
    } cluster_time;
    struct budget budget;
    /* Asked before a request fails for corrupt data. True: another replica will take over. May be
     * NULL. */
    bool (*on_corrupt)(void *ctx);
    void *ctx;
};

struct env {
    const struct env_ops *ops;
    struct disk *disk;
    const struct log *log;
    struct env_core core;
    struct timed_disk timed; /* jobs' owners may keep it until they are freed */
};

/* That time, now. It is low by the delay of the messages that have told it. 0: not known. */
uint64_t env_cluster_time_ms(const struct env *env, uint64_t now_ns);
/* For timers: this machine's clock, or the cluster's time where that proves it wrong. */
uint64_t env_time_ms(struct env *env);

struct env_ops {
    /* Monotonic time in nanoseconds; drives timers only. Jobs may ask for it, too. */
    uint64_t (*now_ns)(struct env *);
    /* The calling thread's CPU time. May be NULL: then work costs the budget nothing. */
    uint64_t (*cpu_ns)(struct env *);
    /* The clock, in milliseconds since the epoch. It may jump. */
    uint64_t (*clock_ms)(struct env *);
    void (*random)(struct env *, void *to, size_t len);
    /* The job begins after what the core has packed in this step has left. */
    void (*submit)(struct env *, struct job *);
    /* Where the core packs messages for a link: a buffer that leaves at the end of the turn, NULL
     * when the link is gone (the message is dropped; the other side asks again). */
    struct buf *(*outbox)(struct env *, uint32_t link);
    /* The same for this bucket's process on another node. Messages may be lost, late, doubled and
     * in another order. */
    struct buf *(*peer)(struct env *, uint32_t node);
    /* The core can't go on (failed write or sync, broken disk), or wants to begin again from what
     * is on the disk now (ERR_OK): end the process; nothing more is sent. */
    void (*fatal)(struct env *, enum err, const char *what);
};

static inline uint64_t env_cpu_ns(struct env *env)
{
    return env->ops->cpu_ns != NULL ? env->ops->cpu_ns(env) : 0;
}

/* A bucket begins to run here. `reached` (proto/messages.def) must last until env_detach. */
void env_attach(struct env *env, const uint64_t *reached);
/* The jobs that run will never end. Call it before their owners are freed. */
void env_detach(struct env *env);

/* ops->submit. The job is listed until it is done, so no part of a bucket needs a list of its own.
 */
void env_start_job(struct env *env, struct job *job);
/* Notes that the log can't go on without this running job, unless that is known already. */
void env_await_job(struct env *env, struct job *job);
/* Keeps a job that has failed until its retry is due (retry.h). Meanwhile it doesn't count as
 * running. The job needs `resume` and `discard`. Returns true if the failure deserves a warning. */
bool env_retry_job(struct env *env, struct job *job, enum err err);
/* Resumes the failed jobs that are due. Returns the next wanted time. */
uint64_t env_resume_jobs(struct env *env, uint64_t now_ns);
/* Discards the failed jobs that a newer one has made needless. */
void env_discard_failed_jobs(struct env *env, const struct job *newer,
                             bool (*is_needless)(const struct job *job, const struct job *newer));
static inline bool env_has_failed_jobs(const struct env *env)
{
    return !LIST_EMPTY(&env->core.failed);
}
/* The disk that its `work` gets. */
struct disk *env_job_disk(struct env *env, const struct job *job);
/* A job writes this segment's index files, or a file that is made from them. */
bool env_jobs_use_index(const struct env *env, uint64_t segment);
/* Since when the log has been waiting for the oldest job that it needs; 0: it waits for none. */
uint64_t env_jobs_awaited_ns(const struct env *env);
/* Since when the oldest read of a job has been waiting; now, if one may begin; else 0. */
uint64_t env_jobs_reading_ns(struct env *env);
static inline bool env_has_jobs(const struct env *env)
{
    return !LIST_EMPTY(&env->core.running);
}

/* ops->outbox, with `reached` ahead of what is packed into it. So a netd has raised its clock
 * before it passes on an answer, whichever part of the core has packed that. */
struct buf *env_reply_to(struct env *env, uint32_t link);
/* Tells a link now, also that it is 0. */
void env_tell_reached(struct env *env, uint32_t link);
