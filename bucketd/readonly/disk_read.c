/* A read-only `struct disk`. Every operation that would change something returns ERR_IO. A failed
 * read is printed and remembered, but a shortage of descriptors or memory ends the process. */
#include "bucketd/readonly/disk_read.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/assert.h"
#include "common/buf.h"
#include "common/resources.h"

/* The exit status of a check that couldn't be run. For `verify` and `dump`, 1 means corruption. */
#define EXIT_NOT_RUN 2

struct disk_read {
    struct disk disk; /* first */
    const char *root;
    const char *one_name, *one_file;
    const char *frozen, *later; /* NULL: nothing is frozen */
    uint64_t frozen_size;
    bool has_failed;
};

struct file {
    int fd;
    uint64_t size_max;
};

static const struct disk_ops read_ops;

struct disk *disk_read_open(const char *root)
{
    struct disk_read *read = calloc(1, sizeof *read);
    ASSERT(read != NULL);
    read->disk.ops = &read_ops;
    read->root = root;
    return &read->disk;
}

struct disk *disk_read_open_one(const char *name, const char *file)
{
    struct disk *disk = disk_read_open(".");
    ((struct disk_read *)disk)->one_name = name;
    ((struct disk_read *)disk)->one_file = file;
    return disk;
}

void disk_read_freeze(struct disk *disk, const char *path, uint64_t size, const char *later)
{
    struct disk_read *read = (struct disk_read *)disk;
    read->frozen = path;
    read->frozen_size = size;
    read->later = later;
}

void disk_read_close(struct disk *disk)
{
    free(disk);
}

bool disk_read_finish(struct disk *disk)
{
    const struct disk_read *read = (struct disk_read *)disk;
    const bool has_failed = read->has_failed;
    if (has_failed)
        fprintf(stderr, "sierradb: %s: a read has failed: check the disk, and try again\n",
                read->root);
    disk_read_close(disk);
    return !has_failed;
}

static enum err fail(struct disk *disk)
{
    ((struct disk_read *)disk)->has_failed = true;
    return ERR_IO;
}

/* Exits if errno shows a shortage of descriptors or memory. Readers would take ERR_IO for a fault
 * of the file. */
static void end_if_short(const char *what)
{
    if (!resources_are_short(errno))
        return;
    fprintf(stderr,
            "sierradb: %s: %s: no file is at fault; raise the limit of open files (ulimit -n) "
            "or of memory\n",
            what, strerror(errno));
    fflush(stdout);
    _exit(EXIT_NOT_RUN);
}

/* Returns the path in the file system, or NULL if a disk with one file is asked for another. */
static const char *full_path(struct disk *disk, const char *path, struct buf *text)
{
    const struct disk_read *read = (struct disk_read *)disk;
    if (read->one_name != NULL)
        return strcmp(path, read->one_name) == 0 ? read->one_file : NULL;
    buf_printf(text, "%s/%s", read->root, path);
    buf_append(text, "", 1);
    return (const char *)text->ptr;
}

static enum err read_open(struct disk *disk, const char *path, enum open_mode mode,
                          struct file **ret_file)
{
    const struct disk_read *read = (struct disk_read *)disk;
    if (mode != OPEN_READ && mode != OPEN_RANDOM)
        return ERR_IO;
    if (read->later != NULL && strcmp(path, read->later) == 0)
        return ERR_NOTFOUND;
    struct buf text = {0};
    const char *full = full_path(disk, path, &text);
    int fd = full == NULL ? -1 : open(full, O_RDONLY | O_CLOEXEC);
    bool missing = full == NULL || (fd < 0 && errno == ENOENT);
    if (fd < 0 && !missing) {
        end_if_short(full);
        fprintf(stderr, "%s: %s\n", full, strerror(errno));
    }
    buf_release(&text);
    if (fd < 0)
        return missing ? ERR_NOTFOUND : fail(disk);
    struct file *file = calloc(1, sizeof *file);
    ASSERT(file != NULL);
    file->fd = fd;
    file->size_max =
        read->frozen != NULL && strcmp(path, read->frozen) == 0 ? read->frozen_size : UINT64_MAX;
    *ret_file = file;
    return ERR_OK;
}

static void read_close(struct disk *disk, struct file *file)
{
    (void)disk;
    close(file->fd);
    free(file);
}

static enum err read_pread(struct disk *disk, struct file *file, uint64_t offset, void *to,
                           size_t len, size_t *ret_len)
{
    size_t got = 0;
    while (got < len) {
        ssize_t n = pread(file->fd, (uint8_t *)to + got, len - got, (off_t)(offset + got));
        if (n < 0 && errno == EINTR)
            continue;
        if (n < 0) {
            end_if_short("read");
            fprintf(stderr, "read at %llu: %s\n", (unsigned long long)(offset + got),
                    strerror(errno));
            return fail(disk);
        }
        if (n == 0)
            break;
        got += (size_t)n;
    }
    *ret_len = got;
    return ERR_OK;
}

static enum err read_size(struct disk *disk, struct file *file, uint64_t *ret_size)
{
    struct stat stat;
    if (fstat(file->fd, &stat) != 0)
        return fail(disk);
    *ret_size = min_u64((uint64_t)stat.st_size, file->size_max);
    return ERR_OK;
}

enum err disk_read_whole(struct disk *disk, struct file *file, struct buf *ret_bytes)
{
    uint64_t size = 0;
    enum err err = read_size(disk, file, &size);
    if (err != ERR_OK)
        return err;
    struct buf bytes = {0};
    buf_reserve(&bytes, size);
    err = read_pread(disk, file, 0, bytes.ptr, size, &bytes.len);
    if (err == ERR_OK)
        *ret_bytes = bytes;
    else
        buf_release(&bytes);
    return err;
}

static uint8_t *read_reserve(struct disk *disk, size_t len)
{
    (void)disk;
    uint8_t *memory = calloc(1, len);
    ASSERT(memory != NULL);
    return memory;
}

static void read_unreserve(struct disk *disk, uint8_t *memory, size_t len)
{
    (void)disk;
    (void)len;
    free(memory);
}

static enum err read_list(struct disk *disk, const char *path,
                          void (*each)(void *ctx, const char *name), void *ctx)
{
    struct buf text = {0};
    const char *full = full_path(disk, path, &text);
    struct dirent **names = NULL;
    int count = full == NULL ? -1 : scandir(full, &names, NULL, alphasort);
    if (count < 0 && full != NULL)
        end_if_short(full);
    const bool is_missing = full == NULL || errno == ENOENT;
    enum err err = count >= 0 ? ERR_OK : is_missing ? ERR_NOTFOUND : fail(disk);
    for (int i = 0; i < count; i++) {
        if (strcmp(names[i]->d_name, ".") != 0 && strcmp(names[i]->d_name, "..") != 0)
            each(ctx, names[i]->d_name);
        free(names[i]);
    }
    free(names);
    buf_release(&text);
    return err;
}

/* --- what a read-only disk refuses --- */

static enum err refuse_pwrite(struct disk *disk, struct file *file, uint64_t offset,
                              const void *from, size_t len)
{
    (void)disk, (void)file, (void)offset, (void)from, (void)len;
    return ERR_IO;
}

static enum err refuse_pwrite_sync(struct disk *disk, struct file *file, uint64_t offset,
                                   const void *from, size_t len, uint64_t zeros_end)
{
    (void)zeros_end;
    return refuse_pwrite(disk, file, offset, from, len);
}

static enum err refuse_file(struct disk *disk, struct file *file)
{
    (void)disk, (void)file;
    return ERR_IO;
}

static enum err refuse_allocate(struct disk *disk, struct file *file, uint64_t offset, uint64_t len)
{
    (void)disk, (void)file, (void)offset, (void)len;
    return ERR_IO;
}

static enum err refuse_truncate(struct disk *disk, struct file *file, uint64_t size)
{
    (void)disk, (void)file, (void)size;
    return ERR_IO;
}

static enum err refuse_rename(struct disk *disk, const char *from, const char *to)
{
    (void)disk, (void)from, (void)to;
    return ERR_IO;
}

static enum err refuse_path(struct disk *disk, const char *path)
{
    (void)disk, (void)path;
    return ERR_IO;
}

static const struct disk_ops read_ops = {
    .open = read_open,
    .close = read_close,
    .pread = read_pread,
    .pwrite = refuse_pwrite,
    .sync = refuse_file,
    .pwrite_sync = refuse_pwrite_sync,
    .allocate = refuse_allocate,
    .size = read_size,
    .truncate = refuse_truncate,
    .reserve = read_reserve,
    .unreserve = read_unreserve,
    .rename = refuse_rename,
    .unlink = refuse_path,
    .mkdir = refuse_path,
    .sync_dir = refuse_path,
    .list = read_list,
};
