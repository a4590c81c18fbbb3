/* A thread that has a low priority for CPU and disk, and runs one job at a time. It is often
 * preempted, so it doesn't wake the loop through libuv, which would spin for such a sender.
 *
 * All functions are for the loop's thread. */
#pragma once

#include <stdatomic.h>
#include <uv.h>

#include "bucketd/core/env.h"

/* Zeroed is valid: the thread begins with the first job. */
struct background {
    struct disk *disk;
    struct job *job; /* from background_start until its `done` is called; else NULL */
    atomic_bool has_worked;
    uv_thread_t thread;
    uv_sem_t started;
    int ended; /* an eventfd */
    uv_poll_t poll;
};

/* No job may be running. The loop calls the job's `done`. */
void background_start(struct background *background, uv_loop_t *loop, struct disk *disk,
                      struct job *job);
/* No job may be running. The loop must run once more before the memory is freed. */
void background_release(struct background *background);
