/* The pager's open files, by path: a set-associative table that closes the least recently used.
 * Only this folder includes it. */
#pragma once

#include "bucketd/core/pager/pager.h"

#define PAGED_PATH_MAX 64u

struct paged_file {
    uint64_t hash;             /* of the path */
    uint64_t used;             /* the pager's clock; 0: the entry is free */
    struct file *handle;       /* NULL: it isn't open yet */
    uint64_t size;             /* when it was opened */
    bool sequential;           /* with the kernel's read-ahead: a file may be open in both ways */
    uint32_t lent;             /* to so many reads of jobs: it stays open for them */
    char path[PAGED_PATH_MAX]; /* empty: it was forgotten while it was lent */
};

/* The size of a table that keeps at most so many files open, or the smallest one. */
uint32_t files_room(uint64_t most);
/* The entry of a path; it is made if there is none. Valid until the next call. */
struct paged_file *files_find(struct pager *pager, const char *path, bool sequential);
/* Lets a job use the handle until files_take_back. False: the job must open the file itself. */
bool files_lend(const struct pager *pager, struct paged_file *file);
void files_take_back(struct pager *pager, struct paged_file *file);
/* Opens a file and learns its size. It blocks, and jobs may call it. */
enum err files_open(struct disk *disk, const char *path, bool sequential, struct file **ret_handle,
                    uint64_t *ret_size) MUST_CHECK;
/* Closes those whose paths begin so. */
void files_close(struct pager *pager, const char *prefix);
