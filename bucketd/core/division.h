/* Divides a bucket: its log is read once, and written as the logs of the buckets that have its
 * partitions when there are more buckets (`sierradb restore --buckets`).
 *
 *   a transaction   goes to the child with its partition, byte for byte. Only "entry" in the
 *                   metadata of `$deletions` changes: it is the event's idx in the child.
 *                   With `marks_erasures`, a CHANGE_DIVIDED precedes each erasure, so every prefix
 *                   of the log has the marks of its erasures (proto/receipts.h)
 *   NOOP, BOUND     go to all children
 *   CONFIG          goes to all, with their own bucket numbers
 *   GROUP           a child gets the groups whose keys show one of its partitions, and their
 * changes but those of other partitions. Groups and consumers keep their numbers, which
 *                   acknowledgements in transactions refer to
 *   PREPARE         a child gets the keys and acknowledgements of its partitions, if there are any.
 *                   One that is emptied doesn't say where its parts are, and goes to all
 *   SETTLED         goes to the children that got some of its prepare, with their own changes
 *
 * Each segment becomes a sealed segment of the same age in every child that gets an entry of it.
 * Positions stay, so they lie in the parent's lane, which is wider than the child's. A BOUND of
 * POSITION_OLD_END, which binds nobody, says so before the first such event of each term. */
#pragma once

#include "bucketd/core/log/log.h"

struct division_child {
    struct disk *disk;        /* its directory, without a log */
    struct wal_config config; /* bucket_count is a multiple of the parent's */
    uint64_t segments;        /* that were written; begins as 0 */
    bool has_marks;           /* of erasures; begins as false */
};

struct division_task {
    struct disk *disk; /* the parent's directory; it is only read */
    const struct wal_config *config;
    uint64_t segments; /* 1 at least */
    uint64_t last_idx; /* where the log ends; UINT64_MAX: with its last segment, which is sealed */
    struct division_child *children; /* all of the parent's, or some */
    uint32_t child_count;
    bool marks_erasures;
    /* So many more bytes of the parent's files were read. May be NULL. */
    void (*on_read)(void *ctx, uint64_t bytes);
    void *ctx;
};

/* Memory: a batch for each child, and a piece of the parent's log. Unless ERR_OK, the children are
 * unusable, and *ret_segment is the parent's at which it has stopped. ERR_CORRUPT: an entry is
 * corrupt or missing. ERR_INVALID: one belongs in no single child. ERR_FULL, ERR_IO. */
enum err division_run(const struct division_task *task, uint64_t *ret_segment) MUST_CHECK;
