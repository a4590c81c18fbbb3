/* Writes the next file of the newest output. Its inputs are the runs that it replaces, and the
 * sealed segments after them. The work is done in pieces, and its memory doesn't depend on the
 * inputs' sizes. */
#pragma once

#include "bucketd/core/runs/runs.h"
#include "bucketd/core/runs/sorter.h"
#include "bucketd/core/runs/writer.h"

struct run_settings {
    /* If `has_copies` is false, the run stores only the addresses of events. */
    bool has_copies, compresses;
    uint64_t file_bytes;   /* the size limit of a file */
    uint64_t memory_bytes; /* the memory budget for each input segment */
};

struct merge_input {
    const struct run *run; /* NULL if the input is a segment, which `sorter` reads */
    size_t next_file;
    struct run_reader reader;
    struct sorter sorter;
    struct stream_record record; /* the input's next stream record */
    uint64_t hash;               /* the hash of `record`, or RUN_HASH_END at the input's end */
};

struct run_merge {
    struct run_settings settings;
    atomic_bool is_cancelled; /* Once this is set, a running piece fails soon. */
    atomic_bool is_closing;   /* Once this is set, a piece completes the file after one hash. */
    struct run_writer writer;
    struct buf streams; /* struct joined (merge.c): the streams with the current hash */

    /* The results of the last piece. */
    uint64_t read_bytes, hash;        /* the bytes that it has read, and its last hash */
    struct run_file *file;            /* the file, once complete; whoever takes it sets NULL */
    const struct merge_input *failed; /* the input that has caused an error, or NULL */

    uint32_t input_count;
    struct merge_input inputs[]; /* The oldest input comes first. */
};

/* The list of the runs must not change until the merge is freed. */
struct run_merge *run_merge_new(const struct runs *runs, const struct run_settings *settings);
/* Accepts NULL. */
void run_merge_free(struct run_merge *merge);
/* Merges about `bytes` of the inputs, in a job. Sets merge->file if that completes the file.
 * Returns ERR_AGAIN if the merge was cancelled. No piece may follow an error. */
enum err run_merge_piece(struct run_merge *merge, struct disk *disk, uint64_t bytes);
