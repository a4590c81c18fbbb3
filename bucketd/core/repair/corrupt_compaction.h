/* Takes erased content out of a damaged segment that no other replica can repair.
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

enum corrupt_pass {
    CORRUPT_LOCATES,  /* finds the damaged stretches */
    CORRUPT_LOOKS,    /* checks whether any content must go */
    CORRUPT_WRITES,   /* writes the new file */
    CORRUPT_WRITTEN,  /* The new file is complete and synced. */
    CORRUPT_NEEDLESS, /* Nothing must go, so the old file stays. */
};

/* The caller keeps owning everything that the task points at. */
struct corrupt_compaction_task {
    const struct wal_config *config;
    const struct rewrite_start *start;
    const struct erasures *plan;
    const struct kept *kept;
    struct rewrite *rewrite; /* gets the new file, and its index if the old one has one */
    uint64_t hash_seed;
    bool indexed; /* the segment has index files */
};

struct corrupt_compaction;

/* All three functions run in jobs. */
enum err corrupt_compaction_open(const struct corrupt_compaction_task *task, struct disk *disk,
                                 struct corrupt_compaction **ret_corrupt);
/* Works on the next few megabytes, and returns the pass and the bytes read and written. Returns
 * ERR_CORRUPT if the index is needed but missing, is damaged too, or isn't that of this file. */
enum err corrupt_compaction_piece(struct corrupt_compaction *compaction,
                                  enum corrupt_pass *ret_pass, uint64_t *ret_bytes);
/* Accepts NULL. */
void corrupt_compaction_free(struct corrupt_compaction *compaction);
