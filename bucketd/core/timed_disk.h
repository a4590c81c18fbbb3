/* A wrapper of the disk for jobs, by which the bucket's thread sees that a read hangs. It times
 * each read, not the job or its wait in a queue, so a busy disk isn't taken for a hung one. */
#pragma once

#include "bucketd/core/env.h"

/* The wrapper passes every operation on to env->disk. */
void timed_disk_init(struct timed_disk *timed, struct env *env);
/* Returns when the oldest unfinished read began, or `now_ns` if there is none. */
uint64_t timed_disk_reading_ns(const struct timed_disk *timed, uint64_t now_ns);
