/* Writes one file of a run (format.h), in jobs. It has its name only when all of it is synced.
 *
 * Errors are those of the disk. */
#pragma once

#include "bucketd/core/runs/file.h"

/* Zeroed is valid to release. */
struct run_writer {
    struct run_header header; /* id, hash_from, chain and has_copies are set before it is opened */
    struct disk *disk;
    struct file *handle;
    uint32_t base;
    uint64_t written;   /* `out` belongs behind so many bytes */
    struct buf out;     /* whole slots, and the one that is being made */
    size_t slot_at;     /* where that one begins in it */
    struct buf entries; /* struct run_entry */
};

enum err run_writer_open(struct run_writer *writer, struct disk *disk) MUST_CHECK;
/* A file that isn't finished stays, for whoever removes leftovers. */
void run_writer_release(struct run_writer *writer);

/* Adds an unpacked bundle. Hashes never descend. ERR_FULL: too many streams have this one. */
enum err run_writer_add(struct run_writer *writer, uint32_t hash, struct bundle bundle,
                        bool compresses) MUST_CHECK;
/* Between two hashes: the file should end here, if it is to have at most about so many bytes. */
bool run_writer_is_full(const struct run_writer *writer, uint64_t file_bytes);
/* Between two hashes: hands what was added to the disk. */
enum err run_writer_flush(struct run_writer *writer) MUST_CHECK;
/* The file covers the hashes below hash_end. */
enum err run_writer_finish(struct run_writer *writer, uint64_t hash_end,
                           struct run_file **ret_file) MUST_CHECK;
