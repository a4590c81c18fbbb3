/* The core's environment, with a list of the jobs that run. Every job passes through it, so no
 * part of a bucket needs a list of its own. */
#pragma once

#include "bucketd/core/env.h"

struct jobs {
    struct env env;
    struct env *inner;
    LIST_HEAD(, job) running;
};

/* `inner` must outlive it. */
void jobs_init(struct jobs *jobs, struct env *inner);
/* The jobs that run will never end. Call it before their owners are freed. */
void jobs_release(struct jobs *jobs);
/* A job writes this segment's index files, or a file that is made from them. */
bool jobs_use_index(const struct jobs *jobs, uint64_t segment);
/* Since when the log has been waiting for the oldest job that it needs; 0: it waits for none. */
uint64_t jobs_awaited_ns(const struct jobs *jobs);

static inline bool jobs_are_running(const struct jobs *jobs)
{
    return !LIST_EMPTY(&jobs->running);
}
