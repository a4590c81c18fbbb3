/* Writes the next file of the newest output, in pieces: from the runs that it replaces, and from
 * the segments behind them. Its memory doesn't depend on their sizes. */
#pragma once

#include "bucketd/core/runs/runs.h"
#include "bucketd/core/runs/sorter.h"
#include "bucketd/core/runs/writer.h"

struct run_settings {
    bool has_copies, compresses;
    uint64_t file_bytes;   /* of each file, at most */
    uint64_t memory_bytes; /* for each segment that is read */
};

struct merge_input {
    const struct run *run; /* NULL: it is a segment */
    size_t next_file;
    struct run_reader reader;
    struct sorter sorter;
    struct bundle bundle; /* its next one */
    uint64_t hash;        /* of that; RUN_HASH_END: it has ended */
};

struct run_merge {
    struct run_settings settings;
    atomic_bool is_cancelled; /* a piece then fails soon */
    struct run_writer writer;
    struct buf streams; /* of the hash at hand */

    /* Results of the last piece. */
    uint64_t read_bytes, hash;
    struct run_file *file;            /* it is complete; whoever takes it sets this to NULL */
    const struct merge_input *failed; /* after an error: the input that can't be read, if any */

    uint32_t input_count;
    struct merge_input inputs[]; /* the oldest first */
};

/* The list of the runs must not change until it is freed. */
struct run_merge *run_merge_new(const struct runs *runs, const struct run_settings *settings);
/* NULL is fine. */
void run_merge_free(struct run_merge *merge);
/* In a job: reads about so many bytes of the inputs. No piece follows an error. */
enum err run_merge_piece(struct run_merge *merge, struct disk *disk, uint64_t bytes) MUST_CHECK;
