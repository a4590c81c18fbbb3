/* A purge takes erased content out of a damaged segment that no other replica can repair.
 *
 * The file is copied batch by batch. Whole records are copied or emptied, and the damaged bytes
 * between them are copied unchanged. All that could be read can therefore still be read, and the
 * damage is reported as before. Damaged bytes are overwritten only where the old index says that
 * they belong to a deleted event. Without an index, the file stays as it is if its damaged bytes
 * may hold any content. */
#pragma once

#include "bucketd/core/deletion/erasures.h"
#include "bucketd/core/repair/kept.h"
#include "bucketd/core/repair/rewrite.h"

enum purge_pass {
    PURGE_LOCATES,  /* finds the damaged stretches */
    PURGE_LOOKS,    /* checks whether any content must go */
    PURGE_WRITES,   /* writes the new file */
    PURGE_WRITTEN,  /* The new file is complete and synced. */
    PURGE_NEEDLESS, /* Nothing must go, so the old file stays. */
};

/* The caller keeps owning everything that the task points at. */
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

/* All three functions run in jobs. */
enum err purge_open(const struct purge_task *task, struct disk *disk,
                    struct purge **ret_purge) MUST_CHECK;
/* Works on the next few megabytes, and returns the pass and the bytes read and written. Returns
 * ERR_CORRUPT if the index is needed but missing, is damaged too, or isn't that of this file. */
enum err purge_piece(struct purge *purge, enum purge_pass *ret_pass,
                     uint64_t *ret_bytes) MUST_CHECK;
/* Accepts NULL. */
void purge_free(struct purge *purge);
