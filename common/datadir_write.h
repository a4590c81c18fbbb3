/* Durable writes of small files in a data directory or a backup. On ERR_IO, each function appends a
 * line to `error` that names the path and the system call. */
#pragma once

#include "common/buf.h"
#include "common/err.h"

/* A directory that has this file is a backup, not a data directory: its files may be hard links,
 * which belong to other backups too. */
#define DATADIR_BACKUP_FILE "backup.json"

/* Replaces dir/name atomically: writes dir/name.new, syncs it, renames it, and syncs the directory.
 * After a crash, the file has either its old content or all of the new one. */
enum err datadir_write_file(const char *dir, const char *name, struct span content,
                            struct buf *error);
/* Makes the directory's entries durable. */
enum err datadir_sync_dir(const char *path, struct buf *error);
/* Writes all bytes, without a sync. Returns false with the cause in errno. A single write() isn't
 * enough: when the disk fills up, it stores a part and leaves errno as it was. */
[[nodiscard]] bool datadir_write_all(int fd, struct span bytes);
