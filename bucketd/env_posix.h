/* The real environment of a bucket's core: libuv's clock and pool, the kernel's random numbers,
 * links. */
#pragma once

#include <uv.h>

#include "bucketd/background.h"
#include "bucketd/core/env.h"
#include "bucketd/flusher.h"

/* Where the core packs messages; either gives NULL where it can't be reached. */
struct env_posix_links {
    void *ctx;
    struct buf *(*outbox)(void *ctx, uint32_t link);
    /* The same bucket's process on another node; NULL where this node is the only replica. */
    struct buf *(*peer)(void *ctx, uint32_t node);
    /* Called before the process ends because a file is missing. May be NULL. */
    void (*on_missing)(void *ctx);
};

struct job_list {
    struct job *first, *last;
};

/* Jobs of one kind: as many run as it has threads, the others wait in order. */
struct env_lane {
    unsigned threads, running;
    struct job_list waiting;
};

struct env_posix {
    struct env env; /* first: the core knows only this */
    uv_loop_t *loop;
    struct env_posix_links links;
    struct env_lane lanes[JOB_KINDS];
    struct flusher flusher;
    struct background background;
    struct job_list brief; /* submitted in this step */
    uint8_t random[256];   /* the last random_left of them weren't used yet */
    size_t random_left;
};

/* Before each step of the core: tells it of a flush that has ended. */
void env_posix_begin_step(struct env_posix *env);
/* At the end of each step of the core: starts the jobs that wait, as far as there are threads, and
 * does the brief ones; true if a job is done, and the core needs another step. What the core has
 * packed must have left before: the other replicas then write at the same time. The end of a flush
 * wakes the loop only if it is awaited (bucket_awaits_flush). */
bool env_posix_do_jobs(struct env_posix *env, bool flush_awaited);

/* Fills in env->env, before the process has used libuv's pool. disk and log are borrowed and must
 * outlive it; links is copied. The other kinds of jobs have one thread each. */
void env_posix_init(struct env_posix *env, uv_loop_t *loop, struct disk *disk,
                    const struct log *log, const struct env_posix_links *links,
                    unsigned read_threads, unsigned build_threads);
/* When no job runs. The loop must run once more before the memory is freed. */
void env_posix_release(struct env_posix *env);
