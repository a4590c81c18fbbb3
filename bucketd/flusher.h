/* The thread that flushes the log, one job at a time. Unlike libuv's pool, it wakes the event loop
 * only if the loop waits for the job. Otherwise the loop finds the finished job when something else
 * wakes it.
 *
 * Call all functions in the event loop's thread. */
#pragma once

#include <stdatomic.h>
#include <uv.h>

#include "bucketd/core/env.h"

enum flusher_state {
    FLUSHER_RUNNING,
    FLUSHER_AWAITED, /* The job is running, and will wake the loop when it ends. */
    FLUSHER_ENDED,
};

struct flusher {
    struct disk *disk;
    struct job *job; /* the current job until flusher_take returns it, or else NULL */
    _Atomic enum flusher_state state;
    uv_thread_t thread;
    uv_sem_t started;
    int wakeup; /* an eventfd */
    uv_poll_t ended;
};

void flusher_init(struct flusher *flusher, uv_loop_t *loop, struct disk *disk);
/* No job may be running. The loop must run once more before the memory is freed. */
void flusher_release(struct flusher *flusher);
/* The previous job must have been taken. */
void flusher_start(struct flusher *flusher, struct job *job);
/* Returns the job if its `work` has ended, or else NULL. With `awaited`, a job that is still
 * running will wake the loop when it ends. */
struct job *flusher_take(struct flusher *flusher, bool awaited);
