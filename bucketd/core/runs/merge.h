/* Writes the next file of the newest *output*, which is the sorted run that an unfinished merge is
 * building. Its inputs are the runs that it replaces, and the sealed segments after them. Each
 * input delivers *slices* (one stream's record) in the order of their hashes. The work is done in
 * pieces, and its memory doesn't depend on the inputs' sizes. */
#pragma once

#include "bucketd/core/runs/runs.h"
#include "bucketd/core/runs/sorter.h"
#include "bucketd/core/runs/writer.h"

struct run_settings {
    bool has_copies, compresses;
    uint64_t file_bytes;   /* No file gets larger. */
    uint64_t memory_bytes; /* Each segment that is read may take this much. */
};

struct merge_input {
    const struct run *run; /* This is NULL if the input is a segment. */
    size_t next_file;
    struct run_reader reader;
    struct sorter sorter;
    struct slice slice; /* This is the input's next slice, */
    uint64_t hash;      /* and this its hash, or RUN_HASH_END at the end. */
};

struct run_merge {
    struct run_settings settings;
    atomic_bool is_cancelled; /* Once this is set, a running piece fails soon. */
    struct run_writer writer;
    struct buf streams; /* These streams have the current hash. */

    /* The last piece has left these results. */
    uint64_t read_bytes, hash;
    struct run_file *file;            /* Whoever takes the complete file sets this to NULL. */
    const struct merge_input *failed; /* After an error, this input can't be read, or is NULL. */

    uint32_t input_count;
    struct merge_input inputs[]; /* The oldest input comes first. */
};

/* The list of the runs must not change until the merge is freed. */
struct run_merge *run_merge_new(const struct runs *runs, const struct run_settings *settings);
/* Accepts NULL. */
void run_merge_free(struct run_merge *merge);
/* Reads about this many bytes of the inputs. It runs in a job. No piece may follow an error. */
enum err run_merge_piece(struct run_merge *merge, struct disk *disk, uint64_t bytes) MUST_CHECK;
