/* Divides a bucket that doesn't run: its log is read once, and written as the logs of the buckets
 * that have its partitions when there are more buckets (`sierradb restore --buckets`).
 *
 * split/share.h says which child gets what. Entries keep their terms, and every child also gets the
 * parent's NOOP and CONFIG entries, the latter with its own bucket number. Each segment becomes a
 * sealed segment of the same age in every child that gets an entry of it. */
#pragma once

#include "bucketd/core/log/log.h"

struct division_child {
    struct disk *disk;        /* its directory, without a log */
    struct wal_config config; /* bucket_count is a multiple of the parent's */
    uint64_t segments;        /* counts those that were written; begins as 0 */
    bool has_marks;           /* it got marks of erasures; begins as false */
};

struct division_task {
    struct disk *disk; /* the parent's directory; it is only read */
    const struct wal_config *config;
    uint64_t segments; /* 1 at least */
    uint64_t last_idx; /* where the log ends; UINT64_MAX: with its last segment, which is sealed */
    struct division_child *children; /* all of the parent's, or some */
    uint32_t child_count;
    bool marks_erasures;
    /* Reports that so many more bytes of the parent's files were read. May be NULL. */
    void (*on_read)(void *ctx, uint64_t bytes);
    void *ctx;
};

/* Needs memory for a batch of each child, and a piece of the parent's log. After an error the
 * children are unusable, and *ret_segment is the parent's segment at which it has stopped.
 * ERR_CORRUPT: an entry is corrupt or missing. ERR_INVALID: an entry belongs in no single child.
 * The disk may give ERR_FULL or ERR_IO. */
enum err division_run(const struct division_task *task, uint64_t *ret_segment) MUST_CHECK;
