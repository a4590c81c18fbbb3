/* A disk for jobs that tells how long its reads have been waiting. It times each read, not the job
 * or its place in a queue, so a disk with much to do differs from one that hangs. */
#pragma once

#include "bucketd/core/env.h"

/* The wrapper passes every operation on to env->disk. */
void timed_disk_init(struct timed_disk *timed, struct env *env);
/* Returns when the oldest unfinished read began, or `now_ns` if there is none. */
uint64_t timed_disk_reading_ns(const struct timed_disk *timed, uint64_t now_ns);
