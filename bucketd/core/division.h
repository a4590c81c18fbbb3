/* Divides a stopped bucket (the parent) for `sierradb restore --buckets`. Its log is read once, and
 * written as the logs of the buckets that take over its partitions (the children).
 *
 * split/share.h says which child gets what. Entries keep their terms, and every child also gets the
 * parent's NOOP and CONFIG entries, the latter with its own bucket number. Each segment becomes a
 * sealed segment of the same age in every child that gets an entry of it. */
#pragma once

#include "bucketd/core/log/log.h"

struct division_child {
    struct disk *disk;        /* the child's directory, which has no log yet */
    struct wal_config config; /* bucket_count is a multiple of the parent's */
    uint64_t segments;        /* result: the number of segments written; must start as 0 */
};

struct division_task {
    struct disk *disk; /* the parent's directory; it is only read */
    const struct wal_config *config;
    uint64_t segments; /* the number of the parent's segments, at least 1 */
    /* The last entry to divide. UINT64_MAX means all, and the last segment must then be sealed. */
    uint64_t last_idx;
    struct division_child *children; /* may be a subset of the parent's children */
    uint32_t child_count;
    /* Reports progress: `bytes` of the parent's files were read since the last call. May be
     * NULL. */
    void (*on_read)(void *ctx, uint64_t bytes);
    void *ctx;
};

/* Needs memory for a batch of each child, and a piece of the parent's log. After an error the
 * children are unusable, and *ret_segment is the parent's segment at which it has stopped.
 * ERR_CORRUPT: an entry is corrupt or missing. ERR_INVALID: an entry belongs in no single child.
 * The disk may give ERR_FULL or ERR_IO. */
enum err division_run(const struct division_task *task, uint64_t *ret_segment);
