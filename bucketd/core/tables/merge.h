/* Writes one lookup table, in pieces that run as jobs. Its inputs are either adjacent tables, which
 * it streams, or a few segments, whose entries the first piece loads into memory. The file gets its
 * name only when it is complete and synced, and has as many entries as its segments should give. */
#pragma once

#include "bucketd/core/tables/file.h"
#include "bucketd/core/tables/plan.h"

struct table_input {
    struct table_range range;
    struct table_reader reader; /* The reader's file is NULL if the input is a segment. */
    struct buf loaded;          /* the entries of a segment */
    /* The input's next entries. at == end means that it has ended. */
    const struct table_entry *at, *end;
};

/* The caller sets the first group of fields, and zeroes the rest. */
struct table_merge {
    struct table_id id; /* the planned table */
    /* No further segment is loaded once the entries take this much memory, so the table may be
     * narrower than planned. */
    uint64_t memory_bytes;
    uint64_t filter_bytes_max;
    struct table_input inputs[TABLE_INPUTS_MAX]; /* The caller sets `range` and `reader.file`. */
    uint32_t input_count;

    struct table_file output;
    char new_path[TABLE_PATH_LEN]; /* the name until it is complete; empty before the first piece */
    struct buf pages;              /* the pages of the current piece */
    uint64_t copied;               /* the number of entries so far */
    bool is_complete;
    uint64_t piece_bytes;             /* the bytes that the last piece has read */
    const struct table_input *failed; /* the input that was unreadable, or NULL */
};

/* Writes the next piece, of about this many bytes. After an error, or to give up, the caller
 * releases the merge and removes its file. Once is_complete is set, the caller may take
 * `output`. */
enum err table_merge_piece(struct table_merge *merge, struct disk *disk, uint64_t bytes);
void table_merge_release(struct table_merge *merge);
