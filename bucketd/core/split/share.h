/* Decides what a new bucket (a child) gets of each entry in the log of the bucket that is divided
 * (its parent). `restore --buckets` (division.h) and a split (divider.c) both use these rules, and
 * differ only in where the entries go.
 *
 *   a transaction   goes to the child with its partition, byte for byte. Only "entry" in the
 *                   metadata of `$deletions` changes: it is the event's idx in the child.
 *                   A CHANGE_DIVIDED precedes each erasure, so every prefix
 *                   of the log has the marks of its erasures (proto/receipts.h). The other children
 *                   share in an erasure through their heritage (deletion/deletions.h)
 *   BOUND           goes to all children
 *   GROUP           a child gets the groups whose keys cover one of its partitions, and their
 *                   changes, except those of other partitions. Groups and consumers keep their
 *                   numbers, which acknowledgements in transactions refer to
 *   PREPARE         a child gets the keys and acknowledgements of its partitions, if there are any.
 *                   One that compaction has emptied no longer names them, and goes to all
 *   SETTLED         goes to the children that got some of its prepare, with their own changes
 *   NOOP, CONFIG    belong to the parent's Raft group, and are left to the caller
 *   STEP            concerns only the parent
 *
 * Positions stay, so they lie in the parent's lane (common/position.h), which is wider than the
 * child's. A BOUND of POSITION_OLD_END, which promises nothing, says so before the first such event
 * of each term. */
#pragma once

#include "bucketd/core/groups/changes.h"
#include "bucketd/core/log/log.h"

/* The child's log. An error of an `add` leaves the share unusable. */
struct share_log {
    void *ctx;
    struct wal_point (*last)(void *ctx);
    /* Adds an entry that is no transaction. `body` is what follows its term (log/format.h). */
    enum err (*add_short)(void *ctx, enum entry_kind kind, uint64_t term, struct span body);
    /* Adds the records of a transaction, of which `emptied` have lost their content. */
    enum err (*add_transaction)(void *ctx, struct span records, uint32_t emptied);
};

/* The first three fields are set by the caller, and the rest begins as zero. */
struct share {
    const struct wal_config *config; /* the child's configuration */
    struct share_log log;

    uint64_t marked_idx;        /* the entry that the last CHANGE_DIVIDED names, or 0 */
    uint64_t marked_term;       /* the last term with the BOUND for the parent's lane */
    bool has_group[GROUPS_MAX]; /* whether the child has the consumer group with this number */
    struct buf open; /* struct uuid: the transactions of the child's prepares that aren't settled */
    struct changes changes;
    struct buf bytes, content, text;
};

void share_release(struct share *share);
/* Writes the child's share of the parent's next entry, as entries of `term`. ERR_CORRUPT: the entry
 * is malformed. ERR_INVALID: it belongs in no single child. Other errors are the log's. */
enum err share_entry(struct share *share, const struct wal_entry *entry, uint64_t term);
/* Whether the entry is an erasure, or shows that the parent may have inherited one. */
bool share_is_heritage(const struct wal_entry *entry);
/* Follows share_entry for such an entry, and marks the child's entries so far as ones that it
 * concerns. A split needs no such marks, because its CHANGE_COPIED has the same effect. */
enum err share_mark_heritage(struct share *share, uint64_t term);
/* Returns the most bytes that share_entry writes for this entry. */
uint64_t share_bound(const struct wal_entry *entry);
