/* Mishaps of a closed bucket's files, for tests on a disk in memory: a file is lost, or comes from
 * a copy of the directory. */
#pragma once

#include "bucketd/core/bucket_internal.h"
#include "tests/unit/bucketd/deletion_run.h"

#define ERASED_PATH "segments/" ERASED_FILE

struct path {
    char text[64];
};

static inline struct path path_in(uint64_t segment, const char *name)
{
    struct path path;
    snprintf(path.text, sizeof path.text, "segments/%010u/%s", (unsigned)segment, name);
    return path;
}

static inline void lose_file(struct mem_disk *mem, const char *path)
{
    const enum err err = mem->disk.ops->unlink(&mem->disk, path);
    ck_assert(err == ERR_OK || err == ERR_NOTFOUND);
}

/* Replaces a file by that of the other disk, which must have it. */
static inline void copy_file(struct mem_disk *to, struct mem_disk *from, const char *path)
{
    const struct buf *bytes = mem_disk_bytes(from, path);
    struct disk *disk = &to->disk;
    struct file *file = NULL;
    ck_assert_ptr_nonnull(bytes);
    lose_file(to, path);
    ck_assert_int_eq(disk->ops->open(disk, path, OPEN_CREATE, &file), ERR_OK);
    ck_assert_int_eq(disk->ops->pwrite(disk, file, 0, bytes->ptr, bytes->len), ERR_OK);
    disk->ops->close(disk, file);
}

static inline void lose_index(struct mem_disk *mem, uint64_t segment)
{
    for (unsigned i = 0; i < INDEX_FILES; i++)
        lose_file(mem, path_in(segment, index_file_names[i]).text);
}

/* Opens a second bucket on a copy of the first one's disk, at the same time. */
static inline struct bucket_run *open_copy(const struct bucket_run *model)
{
    struct bucket_run *run = bucket_run_on(mem_disk_copy(model->mem));
    run->config = model->config;
    run->appended = model->appended;
    bucket_run_open(run);
    return run;
}

/* Appends to partition 0 until a new segment has begun, and returns its number. */
static inline uint64_t begin_segment(struct bucket_run *run)
{
    for (const uint64_t count = bucket_run_segments(run); bucket_run_segments(run) == count;)
        append(run, "filler");
    return bucket_run_segments(run) - 1;
}

static inline uint64_t erased_idx_of(const struct bucket_run *run)
{
    struct replica_state state;
    bucket_get_replica_state(run->bucket, &state);
    return state.erased_idx;
}
