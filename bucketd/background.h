/* The thread on which a bucket's merges run, one job at a time, with a low priority for CPU and
 * disk. It wakes the event loop through an eventfd. With uv_async_send, the loop would spin
 * whenever this thread is preempted inside that call.
 *
 * Call all functions but background_work in the event loop's thread. */
#pragma once

#include <stdatomic.h>
#include <uv.h>

#include "bucketd/core/env.h"

struct background {
    struct disk *disk;
    struct job *job;        /* the running job, or NULL; cleared before its `done` is called */
    atomic_bool has_worked; /* The thread has finished the job's `work`. */
    bool has_thread;        /* The first job creates the thread. */
    uv_thread_t thread;
    uv_sem_t started;
    int ended; /* the eventfd that wakes the loop */
    uv_poll_t poll;
};

/* Opens the eventfd, so that a job can start while descriptors are short. */
void background_init(struct background *background, uv_loop_t *loop, struct disk *disk);
/* Runs the job's `work` in the thread, and then its `done` in the loop. No job may be running. */
void background_start(struct background *background, struct job *job);
/* No job may be running. The loop must run once more before the memory is freed. */
void background_release(struct background *background);
/* Does a job's `work` in the calling thread, and notes its CPU time. */
void background_work(struct job *job, struct disk *disk);
