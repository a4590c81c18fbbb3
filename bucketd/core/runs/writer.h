/* Writes one file of a sorted run, in a merge's jobs. The caller adds stream records in the order
 * of their hashes. The file gets its name only when all of it is synced.
 *
 * Errors are those of the disk. */
#pragma once

#include "bucketd/core/runs/file.h"

/* A zeroed writer may be released. */
struct run_writer {
    /* The caller sets id, hash_from, chain, has_copies, stamp and families before
     * run_writer_open. */
    struct run_header header;
    struct disk *disk;
    struct file *handle;
    uint32_t base;      /* the salt of the file's CRCs */
    uint64_t written;   /* `out` belongs at this offset in the file. */
    struct buf out;     /* unwritten bytes: complete slots, and then the open one */
    size_t slot_at;     /* the open slot's offset in `out` */
    struct buf entries; /* struct run_entry for each slot, for the directory */
};

enum err run_writer_open(struct run_writer *writer, struct disk *disk);
/* An unfinished file stays on the disk, until runs_sweep removes it. */
void run_writer_release(struct run_writer *writer);

/* Adds an unpacked stream record. Hashes must not descend. `known` is as for
 * stream_record_compress. Returns ERR_FULL if too many streams have this hash. */
enum err run_writer_add(struct run_writer *writer, uint32_t hash, struct stream_record record,
                        struct span known, bool compresses);
/* Adds a stream record of another run's file as it is stored, without unpacking it. It must be the
 * only stream record of its hash. */
void run_writer_copy(struct run_writer *writer, uint32_t hash, const struct stream_record *record);
/* Tells whether the file should end here, to stay within about file_bytes. Call it between two
 * hashes. */
bool run_writer_is_full(const struct run_writer *writer, uint64_t file_bytes);
/* Writes the buffered slots, without a sync. Call it between two hashes. */
enum err run_writer_flush(struct run_writer *writer);
/* Completes the file, which covers the hashes below hash_end. */
enum err run_writer_finish(struct run_writer *writer, uint64_t hash_end,
                           struct run_file **ret_file);
