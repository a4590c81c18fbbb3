/* A read-only disk for the operator's commands and archived: it changes nothing, locks nothing, and
 * works on a backup or on read-only media. */
#pragma once

#include "bucketd/core/env.h"

/* Paths are below `root` (borrowed, must outlive the disk). */
struct disk *disk_read_open(const char *root);
/* Opens a disk that holds one file: a request for `name` reads `file`. Both are borrowed. */
struct disk *disk_read_open_one(const char *name, const char *file);
/* Hides a running node's further growth: when opened from now on, the file `path` reports at most
 * `size`, and the file `later` is missing. Both strings are borrowed. */
void disk_read_freeze(struct disk *disk, const char *path, uint64_t size, const char *later);
void disk_read_close(struct disk *disk);
/* Closes the disk. Returns false, and prints a message to stderr, if any read has failed. Use it
 * after readers that skip corruption, because they skip I/O errors too. */
[[nodiscard]] bool disk_read_finish(struct disk *disk);
/* Reads all of a file that one of these disks has opened. The caller releases the bytes. */
enum err disk_read_whole(struct disk *disk, struct file *file, struct buf *ret_bytes);
