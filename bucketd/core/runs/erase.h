/* Takes erased or trimmed content out of a sorted run's file. Each affected slot (format.h) is
 * rewritten in place at its old length, so the file's directory stays valid. The functions that
 * take a disk block, and run in jobs. */
#pragma once

#include "bucketd/core/deletion/erasures.h"
#include "bucketd/core/runs/file.h"

/* The erasures that one job carries out. A zeroed batch is empty. */
struct run_erasures {
    struct erasures set;
    struct buf hashes; /* uint32_t: the run_hash of the streams in `set` */
    bool compresses;
    uint64_t cost_bytes; /* the I/O so far, in whole pages, for the rate limit */
};

/* Copies the next erasure of `waiting` into the batch, and advances the cursor *at, which starts as
 * 0. Returns false if none is left. */
bool run_erasures_take(struct run_erasures *batch, const struct format_salt *salt,
                       const struct erasures *waiting, size_t *at);
void run_erasures_clear(struct run_erasures *batch);

/* Writes `stamp` (see run_stamp_of) durably into the header of each file that has copies of events.
 * Call it once they have lost all erased content. A start drops a file with another stamp. */
enum err run_erase_stamp(struct disk *disk, uint32_t stamp);
/* Removes the content of the batch's events from the file, durably. After an error the file must be
 * removed, because its content is unknown. */
enum err run_erase(struct disk *disk, const struct run_file *file, struct run_erasures *batch);
