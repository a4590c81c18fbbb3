/* The pager's open files, by path: a set-associative table that closes the least recently used.
 * Only this folder includes it. */
#pragma once

#include "bucketd/core/pager/pager.h"

#define PAGED_PATH_MAX 64u

struct paged_file {
    uint64_t hash;       /* the hash of the path */
    uint64_t used;       /* the pager's clock at the last use; 0 if the entry is free */
    struct file *handle; /* NULL until the file is opened */
    uint64_t size;       /* the size when it was opened */
    bool sequential;     /* opened with the kernel's read-ahead; a file may be open in both ways */
    uint32_t lent;       /* how many reads of jobs use the handle, which stays open for them */
    char path[PAGED_PATH_MAX]; /* empty if the file was forgotten while it was lent */
};

/* Returns the size of a table that keeps at most `most` files open, or the smallest possible
 * size. */
uint32_t files_room(uint64_t most);
/* Returns the entry for a path, and makes one if needed. The pointer is valid until the next
 * call. */
struct paged_file *files_find(struct pager *pager, const char *path, bool sequential);
/* Lets a job use the handle until files_take_back. Returns false if the job must open the file
 * itself. */
bool files_lend(const struct pager *pager, struct paged_file *file);
void files_take_back(struct pager *pager, struct paged_file *file);
/* Opens a file and learns its size. It blocks, and jobs may call it. */
enum err files_open(struct disk *disk, const char *path, bool sequential, struct file **ret_handle,
                    uint64_t *ret_size);
/* Closes the files whose paths begin with `prefix`. */
void files_close(struct pager *pager, const char *prefix);
