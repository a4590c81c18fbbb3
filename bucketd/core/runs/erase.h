/* Takes erased or trimmed content out of a run's file, in place. For jobs. */
#pragma once

#include "bucketd/core/deletion/erasures.h"
#include "bucketd/core/runs/file.h"

/* Some of the erasures that wait. Zeroed is empty. */
struct run_erasures {
    struct erasures set;
    struct buf hashes; /* uint32_t: of their streams */
    bool compresses;
    uint64_t cost_bytes; /* counts whole pages that were written, or read in vain */
};

/* Adds the erasure that stands at *at among those that wait, and moves on. False: there is none. */
bool run_erasures_take(struct run_erasures *batch, const struct format_salt *salt,
                       const struct erasures *waiting, size_t *at);
void run_erasures_clear(struct run_erasures *batch);

/* Durable afterwards. After an error the file must be removed: nobody knows what it has. */
enum err run_erase(struct disk *disk, const struct run_file *file,
                   struct run_erasures *batch) MUST_CHECK;
