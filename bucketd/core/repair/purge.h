/* Takes erased content out of a damaged segment that no other replica can repair.
 *
 * The file is copied batch by batch. Whole records are copied or emptied, and the bytes between
 * them stay as they are: all that could be read can still be, and the damage is reported as before.
 * Damaged bytes are overwritten only where they belong to a deleted event. The old index tells
 * that; without one, the file stays as it is if its damaged bytes may hold any content. */
#pragma once

#include "bucketd/core/deletion/erasures.h"
#include "bucketd/core/repair/kept.h"
#include "bucketd/core/repair/rewrite.h"

enum purge_pass {
    PURGE_LOCATES, /* where the damage is */
    PURGE_LOOKS,   /* for something that must go */
    PURGE_WRITES,
    PURGE_WRITTEN, /* the new file is complete and synced */
    PURGE_NEEDLESS,
};

/* All that it points at stays its owner's. */
struct purge_task {
    const struct wal_config *config;
    const struct rewrite_start *start;
    const struct erasures *plan;
    const struct kept *kept;
    struct rewrite *rewrite; /* gets the new file, and its index if the old one has one */
    uint64_t hash_seed;
    bool indexed; /* the segment has index files */
};

struct purge;

/* These run in jobs. */
enum err purge_open(const struct purge_task *task, struct disk *disk,
                    struct purge **ret_purge) MUST_CHECK;
/* The next piece. ERR_CORRUPT: the index is needed but missing, or is damaged too, or isn't that of
 * this file. */
enum err purge_piece(struct purge *purge, enum purge_pass *ret_pass,
                     uint64_t *ret_bytes) MUST_CHECK;
/* NULL is fine. */
void purge_free(struct purge *purge);
