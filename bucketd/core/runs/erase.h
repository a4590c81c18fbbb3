/* Takes erased or trimmed content out of a sorted run's file, in place. A run is a derived copy of
 * sealed segments, so compaction must reach it too. The functions that take a disk block, and run
 * in jobs. */
#pragma once

#include "bucketd/core/deletion/erasures.h"
#include "bucketd/core/runs/file.h"

/* A batch has some of the erasures that wait. A zeroed batch is empty. */
struct run_erasures {
    struct erasures set;
    struct buf hashes; /* These are the uint32_t hashes of their streams. */
    bool compresses;
    uint64_t cost_bytes; /* This counts whole pages that were written, or read in vain. */
};

/* Adds the erasure at position *at of those that wait, and advances *at. Returns false if there is
 * none. */
bool run_erasures_take(struct run_erasures *batch, const struct format_salt *salt,
                       const struct erasures *waiting, size_t *at);
void run_erasures_clear(struct run_erasures *batch);

/* Stamps all files with copies, durably. Call it when they have lost all erased content. A start
 * drops a file with an older stamp. */
enum err run_erase_stamp(struct disk *disk, uint32_t stamp) MUST_CHECK;
/* The result is durable. After an error the file must be removed, because its content is
 * unknown. */
enum err run_erase(struct disk *disk, const struct run_file *file,
                   struct run_erasures *batch) MUST_CHECK;
