/* Whole files and directories, for backups. False: a message went to stderr. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "common/err.h"

/* Bounds how much is copied in a second, and tells of it. */
struct pace {
    uint64_t bytes_per_s; /* 0: no bound */
    uint64_t from_ns, bytes;
    void (*on_copied)(void *ctx, uint64_t bytes); /* by tree_copy_file; may be NULL */
    void *ctx;
};
/* Waits until so many more bytes may have been copied. */
void pace_keep(struct pace *pace, uint64_t bytes);

/* Without a message. ERR_NOTFOUND: it is certainly missing. ERR_IO: errno says why that is unknown.
 */
enum err tree_find(const char *path);
/* Makes the directory with its parents. */
bool tree_make(const char *path);
/* `to` doesn't exist yet. The disk begins to write at once, so that never much is left for the sync
 * at the end: others wait for the disk, too. */
bool tree_copy_file(const char *from, const char *to, struct pace *pace);
/* The same, but blocks that the disk can't read become zeros, and set *unreadable. */
bool tree_salvage_file(const char *from, const char *to, struct pace *pace, bool *unreadable);
/* `path`, a directory, is `dir` or lies below it, and isn't another file system that is mounted
 * there. */
bool tree_is_inside(const char *path, const char *dir);
/* How far a file's data goes: the newest segment of a log ends with zeros, room for what comes. 0:
 * there is none. */
uint64_t tree_data_end(const char *path);
/* The directory and those in it are durable. Its files must have been synced. */
bool tree_sync(const char *path);
/* What root has made below `path` belongs to the owner of `dir`; others change nothing. */
bool tree_give(const char *path, const char *dir);
/* With all that is in it; it may be missing. */
bool tree_remove(const char *path);
