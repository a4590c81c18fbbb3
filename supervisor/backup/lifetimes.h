/* Keeps `restore --until` from leaving a consumer group in only some of its buckets.
 *
 * The entries of groups have no position. One that precedes a restored transaction came before the
 * cut. Of those that follow a bucket's last restored transaction, nothing says that, so they are
 * dropped. But a group on `$all`, `$ce-` or `$et-` is created and destroyed in all buckets at once:
 * if that came before the cut in one bucket, every other log is kept up to the same change. */
#pragma once

#include "bucketd/core/log/log.h"
#include "supervisor/operator/progress.h"

/* A group's creation or destruction in one log. */
struct lifetime_edge {
    uint64_t id; /* the same in all buckets */
    uint32_t bucket;
    uint64_t segment;
    struct wal_point entry;
};

/* Zeroed is empty. */
struct lifetimes {
    struct buf before;  /* uint64_t, each once, ascending: ids of edges that came before the cut */
    struct buf undated; /* struct lifetime_edge */
};

/* Reads a log up to its first transaction that begins above the position, or its first corruption.
 */
void lifetimes_read(struct lifetimes *lifetimes, struct disk *disk, const struct wal_config *wal,
                    uint64_t segments, uint64_t position, struct progress *progress);
/* When all logs are read: the last edge that this bucket must keep although no restored transaction
 * follows it. NULL: there is none up to last_idx. */
const struct lifetime_edge *lifetimes_last_kept(const struct lifetimes *lifetimes, uint32_t bucket,
                                                uint64_t last_idx);
void lifetimes_release(struct lifetimes *lifetimes);
