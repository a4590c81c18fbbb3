/* The threads that ship. Each takes a bucket for one step, those with new entries first. Whatever
 * the storage does, none of these functions waits for it. */
#pragma once

#include "archived/ship/bucket.h"

struct workers;

/* They never end. `access` has its key. wake_fd: an eventfd, which is raised when there is
 * something to report. */
struct workers *workers_start(struct access *access, const struct uuid *cluster_id, int wake_fd);
/* news: NULL if the node doesn't lead the bucket. */
void workers_tell(struct workers *workers, uint32_t bucket, const struct bucket_news *news);
/* The archive has this entry of the bucket, and this cut. */
bool workers_have(struct workers *workers, uint32_t bucket, uint64_t idx, uint64_t position);
/* Entries are on their way, without a failure. */
bool workers_are_shipping(struct workers *workers);

struct workers_report {
    struct buf buckets; /* shipped_bucket */
    char error[STORAGE_ERROR_SIZE];
    uint64_t stored_bytes;
};
/* The caller releases ret_report->buckets. */
void workers_report(struct workers *workers, struct workers_report *ret_report);
