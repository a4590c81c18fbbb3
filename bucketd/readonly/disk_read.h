/* A read-only disk for the operator's commands: it changes nothing, locks nothing, and works on a
 * backup or on read-only media. */
#pragma once

#include "bucketd/core/env.h"

/* Paths are below `root` (borrowed, must outlive the disk). */
struct disk *disk_read_open(const char *root);
/* A disk that holds one file: whatever `name` (borrowed) is asked for, `file` (borrowed) is read.
 */
struct disk *disk_read_open_one(const char *name, const char *file);
/* From now on `path` ends at `size`, and `later` isn't there, however a running node goes on (both
 * borrowed). */
void disk_read_freeze(struct disk *disk, const char *path, uint64_t size, const char *later);
void disk_read_close(struct disk *disk);
/* Closes it after readers that skip corruption, and so skip an I/O error too. False: there was one,
 * and a message went to stderr. */
bool disk_read_finish(struct disk *disk) MUST_CHECK;
/* All of a file that one of these disks opened; the caller releases it. */
enum err disk_read_whole(struct disk *disk, struct file *file, struct buf *ret_bytes) MUST_CHECK;
