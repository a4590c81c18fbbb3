/* The sums of a backup's files, in its file SHA256SUMS, as `sha256sum -c` reads them. It is written
 * last: a directory that has it is whole, or was damaged since. */
#pragma once

#include "common/buf.h"
#include "common/err.h"

#define SUMS_FILE     "SHA256SUMS"
#define SUM_TEXT_SIZE 65u

/* Adds the line of a file; name: below dir. False: a message went to stderr. */
bool sums_add(struct buf *sums, const char *dir, const char *name);
/* The sum that stands there for this name; false: none. */
bool sums_find(struct span sums, const char *name, char ret_sum[static SUM_TEXT_SIZE]);
/* The next line, taken from *sums; false: there is none. */
bool sums_next(struct span *sums, struct span *ret_sum, struct span *ret_name);
/* ERR_NOTFOUND: there is no such file in dir. The caller releases *ret_sums. */
enum err sums_read(const char *dir, struct buf *ret_sums);
/* The last by name of the directories in this one that have a SHA256SUMS: the newest backup. False:
 * there is none. */
bool sums_find_dir(const char *dir, char ret_name[static 256]);
/* How much there is to read for sums_check. */
uint64_t sums_bytes(struct span sums, const char *dir);
/* Reads all files that are named there, and tells `on_read` (may be NULL) how much. False: one is
 * missing or has another sum; `wrong` says which, in a line. */
bool sums_check(struct span sums, const char *dir, void (*on_read)(void *ctx, uint64_t bytes),
                void *ctx, struct buf *wrong);
