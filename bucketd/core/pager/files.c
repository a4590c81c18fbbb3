/* Only the bucket's thread uses the pager's table of open files. A path's hash picks a set of WAYS
 * entries. A path that isn't in its set replaces the least recently used entry there.
 *
 * A handle that is lent to a job is never closed or replaced. If its file is closed meanwhile
 * (files_close), as after a replacement, the entry only loses its path, so that no lookup finds it,
 * and the last job's return closes it. */
#include "bucketd/core/pager/files.h"

#include <stdlib.h>

#include "common/assert.h"
#include "common/name_hash.h"

/* Enough for the segments and the sorted runs of a bucket with a quarter of a billion events. */
#define SETS_MAX 256u
#define WAYS     8u

static void close_file(struct pager *pager, struct paged_file *file);

uint32_t files_room(uint64_t most)
{
    return (uint32_t)max_u64(min_u64(most / WAYS, SETS_MAX), 1) * WAYS;
}

/* The handle is NULL until the caller opens the file. A file has separate entries for sequential
 * and for random reads, because it is opened differently for them. */
struct paged_file *files_find(struct pager *pager, const char *path, bool sequential)
{
    if (pager->files == NULL) {
        pager->files = calloc(pager->files_max, sizeof *pager->files);
        ASSERT(pager->files != NULL);
    }
    const size_t len = strlen(path);
    const uint64_t hash = name_hash(0, span_of(path, len));
    const uint64_t sets = pager->files_max / WAYS;
    struct paged_file *set = &pager->files[((hash >> 32) * sets >> 32) * WAYS], *least = set;
    for (struct paged_file *file = set; file < set + WAYS; file++) {
        if (file->hash == hash && file->sequential == sequential && strcmp(file->path, path) == 0) {
            file->used = ++pager->clock;
            return file;
        }
        least = file->lent == 0 && file->used <= least->used ? file : least;
    }
    ASSERT(len < PAGED_PATH_MAX);
    close_file(pager, least);
    least->hash = hash;
    least->sequential = sequential;
    least->used = ++pager->clock;
    memcpy(least->path, path, len + 1);
    return least;
}

/* The first entry of each set is never lent, so that there is always one to replace. */
bool files_lend(const struct pager *pager, struct paged_file *file)
{
    const bool may = file->handle != NULL && (size_t)(file - pager->files) % WAYS != 0;
    file->lent += may;
    return may;
}

void files_take_back(struct pager *pager, struct paged_file *file)
{
    if (--file->lent == 0 && file->path[0] == '\0')
        close_file(pager, file);
}

enum err files_open(struct disk *disk, const char *path, bool sequential, struct file **ret_handle,
                    uint64_t *ret_size)
{
    struct file *handle;
    enum err err = disk->ops->open(disk, path, sequential ? OPEN_READ : OPEN_RANDOM, &handle);
    if (err != ERR_OK)
        return err;
    err = disk->ops->size(disk, handle, ret_size);
    if (err == ERR_OK)
        *ret_handle = handle;
    else
        disk->ops->close(disk, handle);
    return err;
}

void files_close(struct pager *pager, const char *prefix)
{
    const size_t len = strlen(prefix);
    for (size_t i = 0; pager->files != NULL && i < pager->files_max; i++) {
        if (pager->files[i].used != 0 && strncmp(pager->files[i].path, prefix, len) == 0)
            close_file(pager, &pager->files[i]);
    }
}

static void close_file(struct pager *pager, struct paged_file *file)
{
    if (file->lent > 0) {
        file->path[0] = '\0';
        return;
    }
    if (file->handle != NULL)
        pager->env->disk->ops->close(pager->env->disk, file->handle);
    *file = (struct paged_file){0};
}
