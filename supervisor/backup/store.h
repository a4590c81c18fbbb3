/* The files of one backup, by their names (common/layout.h). Only this module opens, links or
 * examines them; logs are read and cut through a `struct disk`. A function that returns false has
 * printed a message to stderr, unless it says otherwise. */
#pragma once

#include "bucketd/core/log/format.h"
#include "common/buf.h"
#include "supervisor/files/tree.h"

struct store {
    const char *dir; /* borrowed; NULL: there is no such backup */
    struct buf sums; /* the backup's SHA256SUMS, as far as that is written */
};

/* The two ends of a segment, which identify its content. The header tells whose log it is and which
 * edition of the file, and has a checksum. The footer has the hash chain over all entries, and how
 * many batches they are in. */
struct segment_ends {
    struct segment_header header;
    struct segment_footer footer; /* An open segment has no footer, only its last bytes. */
    uint64_t bytes;
};

/* Returns as tree_find does. */
enum err store_find(const struct store *store, const char *name);
/* Returns the file's size without the zeros at its end, or 0 if there is no such file. */
uint64_t store_data_bytes(const struct store *store, const char *name);
/* Prints no message if it fails. */
bool store_read_ends(const struct store *store, const char *name, struct segment_ends *ret_ends);
/* Copies the file to the same name below another directory. */
bool store_get(const struct store *store, const char *name, const char *to, struct pace *pace);
/* Does the same by a hard link, which takes no space. Without hard links, the file is moved. */
bool store_share(const struct store *store, const char *name, const char *to);

/* Copies the file into the backup, from the same name below a directory. See tree_salvage_file. */
bool store_put(const struct store *store, const char *name, const char *from, struct pace *pace,
               bool *unreadable);
bool store_put_empty(const struct store *store, const char *name);
/* Adds a complete file's checksum to `sums`, and its size to *bytes. */
bool store_note(struct store *store, const char *name, uint64_t *bytes);
/* Links the previous backup's file, and takes over its checksum without reading it again. Prints no
 * message if it fails, because not every file system has links. */
bool store_reuse(struct store *store, const struct store *last, const char *name);
