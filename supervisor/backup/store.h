/* The files of one backup, by their names (common/layout.h). Only this module opens, links or
 * examines them; logs are read and cut through a `struct disk`. False: a message went to stderr. */
#pragma once

#include "bucketd/core/log/format.h"
#include "common/buf.h"
#include "supervisor/files/tree.h"

struct store {
    const char *dir; /* borrowed; NULL: there is no such backup */
    struct buf sums; /* its SHA256SUMS, as far as it is written */
};

/* Of a segment. Its header tells whose log it is and which edition of the file, and has a checksum;
 * its footer has the chain over all entries, and how many batches they are in. */
struct segment_ends {
    struct segment_header header;
    struct segment_footer footer; /* or whatever stands at the end of an open one */
    uint64_t bytes;
};

/* See tree_find. */
enum err store_find(const struct store *store, const char *name) MUST_CHECK;
/* Without the zeros at its end. 0: there is no such file. */
uint64_t store_data_bytes(const struct store *store, const char *name);
/* Without a message. */
bool store_read_ends(const struct store *store, const char *name, struct segment_ends *ret_ends);
/* Copies it to the same name below another directory. */
bool store_get(const struct store *store, const char *name, const char *to, struct pace *pace);
/* The same as a hard link, which takes no space. Where there are none, the file is moved. */
bool store_share(const struct store *store, const char *name, const char *to);

/* Copies it from the same name below a directory. See tree_salvage_file. */
bool store_put(const struct store *store, const char *name, const char *from, struct pace *pace,
               bool *unreadable);
bool store_put_empty(const struct store *store, const char *name);
/* The file is complete: it gets its sum, and *bytes its size added. */
bool store_note(struct store *store, const char *name, uint64_t *bytes);
/* Shares the last backup's file, with its sum: nothing of it is read again. False, without a
 * message: not every file system has links. */
bool store_reuse(struct store *store, const struct store *last, const char *name);
