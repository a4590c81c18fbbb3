/* The threads that carry out the tasks of archived/core/dispatch.h. Whatever the storage does, none
 * of these functions waits for it. */
#pragma once

#include "archived/core/dispatch.h"
#include "archived/ship/bucket.h"

struct workers;

/* `wake_fd` is an eventfd, which is raised when there is something to report. */
struct workers *workers_new(struct access *access, const struct uuid *cluster_id, int wake_fd);
/* Starts the threads, unless they run. They never end. `access` must have its key by now. */
void workers_start(struct workers *workers);
/* Locks and returns the dispatch. workers_unlock lets the threads see what was posted to it. */
struct dispatch *workers_lock(struct workers *workers);
void workers_unlock(struct workers *workers);
/* Sets the archive's share of the node's budget (common/budget.h). The caller holds no lock. */
void workers_set_share(struct workers *workers, uint64_t cpu_ppm);
/* Whether a bucket that the node leads has an object with this key. The caller holds no lock. */
bool workers_need_key(struct workers *workers, uint64_t key_id);
