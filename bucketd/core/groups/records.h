/* A bucket's own records: the few values that its log keeps for the whole bucket, and for no group.
 * They are stored as changes (changes.h), so they share the groups' entries, snapshots and views.
 * This module only keeps them. Each is interpreted by the module that its comment names. */
#pragma once

#include "bucketd/core/groups/changes.h"

/* A zeroed struct is empty. */
struct bucket_records {
    struct buf lineage;   /* all histories so far (proto/lineage.h) */
    uint64_t divided_idx; /* the last erasure that a division has renumbered (proto/receipts.h) */
    struct buf plan;      /* the last split_plan (proto/split.h) */
    uint64_t copied;      /* how far a split has copied the parent (split/divider.c) */
    struct buf ages;      /* the last list of recorded_age (timers/ages.h) */
    /* A change sets these, and split/steps.c and write/aging.c clear them once they have acted. */
    bool plan_is_new, ages_are_new;
};

/* Forgets all records, and frees their memory. */
void bucket_records_clear(struct bucket_records *records);
/* Applies a change that has no group. Returns false if it is malformed. */
[[nodiscard]] bool bucket_records_apply(struct bucket_records *records,
                                        const struct change *change);
/* Appends the changes that rebuild the records from nothing. */
void bucket_records_save(const struct bucket_records *records, struct changes *out);
