/* Copies, syncs and removes files and directories. */
#include "supervisor/files/tree.h"

#include <errno.h>
#include <fcntl.h>
#include <fts.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "common/assert.h"
#include "common/bytes.h"
#include "supervisor/node/datadir.h"

/* Appends wait for the disk behind what is written at a time: beside pieces of 1 MiB, one in 100
 * took 3 ms; beside 128 KiB, 0.9 ms. */
#define COPY_BYTES  (64u << 10)
#define BLOCK_BYTES 4096u
#define NS_PER_S    1000000000ull
#define WAIT_NS_MIN 1000000u /* entries of a log are small: not a wait for each */

static bool copy_bytes(int in, int out, struct pace *pace, bool *unreadable);
static ssize_t read_block(int fd, off_t at, uint8_t *bytes, bool *unreadable);

static bool failed(const char *path, const char *what)
{
    fprintf(stderr, "sierradb: %s: %s: %s\n", path, what, strerror(errno));
    return false;
}

static uint64_t now_ns(void)
{
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (uint64_t)now.tv_sec * NS_PER_S + (uint64_t)now.tv_nsec;
}

void pace_keep(struct pace *pace, uint64_t bytes)
{
    if (pace->bytes_per_s == 0)
        return;
    uint64_t now = now_ns();
    if (pace->from_ns == 0)
        pace->from_ns = now;
    pace->bytes += bytes;
    uint64_t due_ns =
        pace->from_ns + (uint64_t)((double)pace->bytes / (double)pace->bytes_per_s * 1e9);
    if (due_ns >= now + WAIT_NS_MIN) {
        struct timespec wait = {.tv_sec = (time_t)((due_ns - now) / NS_PER_S),
                                .tv_nsec = (long)((due_ns - now) % NS_PER_S)};
        nanosleep(&wait, NULL);
    } else if (due_ns < now) { /* lost time isn't made up for */
        pace->from_ns = now;
        pace->bytes = 0;
    }
}

enum err tree_find(const char *path)
{
    if (access(path, F_OK) == 0)
        return ERR_OK;
    return errno == ENOENT || errno == ENOTDIR ? ERR_NOTFOUND : ERR_IO;
}

bool tree_make(const char *path)
{
    char *copy = strdup(path);
    ASSERT(copy != NULL);
    bool made = true;
    for (char *end = copy; made && *end != '\0';) {
        end = strchrnul(end + 1, '/');
        char saved = *end;
        *end = '\0';
        struct stat info;
        made = mkdir(copy, 0700) == 0 ||
               (errno == EEXIST && stat(copy, &info) == 0 && S_ISDIR(info.st_mode)) ||
               failed(copy, "can't create directory");
        *end = saved;
    }
    free(copy);
    return made;
}

bool tree_copy_file(const char *from, const char *to, struct pace *pace)
{
    return tree_salvage_file(from, to, pace, NULL);
}

bool tree_salvage_file(const char *from, const char *to, struct pace *pace, bool *unreadable)
{
    int in = open(from, O_RDONLY | O_CLOEXEC);
    if (in < 0)
        return failed(from, "open");
    int out = open(to, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    bool copied = out >= 0 && copy_bytes(in, out, pace, unreadable);
    if (!copied)
        failed(to, "copy");
    close(in);
    if (out >= 0)
        close(out);
    return copied;
}

static bool copy_bytes(int in, int out, struct pace *pace, bool *unreadable)
{
    uint8_t *bytes = malloc(COPY_BYTES);
    ASSERT(bytes != NULL);
    off_t at = 0;
    ssize_t len;
    bool copied = true;
    while (copied && (len = pread(in, bytes, COPY_BYTES, at)) != 0) {
        if (len < 0 && errno == EIO && unreadable != NULL)
            len = read_block(in, at, bytes, unreadable);
        copied = len > 0 && datadir_write_all(out, span_of(bytes, (size_t)len));
        if (!copied)
            break;
        /* No sync: on many file systems it would hold up those of others. */
        (void)sync_file_range(out, at, len, SYNC_FILE_RANGE_WRITE);
        at += len;
        pace_keep(pace, (uint64_t)len);
        if (pace->on_copied != NULL)
            pace->on_copied(pace->ctx, (uint64_t)len);
    }
    free(bytes);
    return copied && fdatasync(out) == 0;
}

static ssize_t read_block(int fd, off_t at, uint8_t *bytes, bool *unreadable)
{
    struct stat info;
    ssize_t len = pread(fd, bytes, BLOCK_BYTES, at);
    if (len >= 0 || errno != EIO || fstat(fd, &info) != 0 || info.st_size <= at)
        return len;
    *unreadable = true;
    memset(bytes, 0, BLOCK_BYTES);
    return (ssize_t)min_u64(BLOCK_BYTES, (uint64_t)(info.st_size - at));
}

/* Upwards, whatever links led to it. */
bool tree_is_inside(const char *path, const char *dir)
{
    struct stat wanted, here, above = {0};
    int fd = open(path, O_PATH | O_DIRECTORY | O_CLOEXEC);
    bool inside = false;
    bool more = fd >= 0 && stat(dir, &wanted) == 0 && fstat(fd, &here) == 0;
    while (more) {
        inside = here.st_dev == wanted.st_dev && here.st_ino == wanted.st_ino;
        int parent = openat(fd, "..", O_PATH | O_DIRECTORY | O_CLOEXEC);
        close(fd);
        fd = parent;
        more = !inside && fd >= 0 && fstat(fd, &above) == 0 && above.st_dev == here.st_dev &&
               above.st_ino != here.st_ino;
        here = above;
    }
    if (fd >= 0)
        close(fd);
    return inside;
}

uint64_t tree_data_end(const char *path)
{
    uint8_t *bytes = malloc(COPY_BYTES);
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    struct stat info;
    ASSERT(bytes != NULL);
    uint64_t end = fd >= 0 && fstat(fd, &info) == 0 ? (uint64_t)info.st_size : 0;
    for (bool found = false; end > 0 && !found;) {
        uint64_t start = (end - 1) / COPY_BYTES * COPY_BYTES;
        ssize_t len = pread(fd, bytes, end - start, (off_t)start);
        while (len > 0 && bytes[len - 1] == 0)
            len--;
        found = len > 0;
        end = start + (found ? (uint64_t)len : 0);
    }
    if (fd >= 0)
        close(fd);
    free(bytes);
    return end;
}

bool tree_sync(const char *path)
{
    char *paths[] = {(char *)(uintptr_t)path, NULL};
    FTS *files = fts_open(paths, FTS_PHYSICAL | FTS_NOCHDIR | FTS_NOSTAT, NULL);
    ASSERT(files != NULL);
    bool synced = true;
    for (FTSENT *file; synced && (file = fts_read(files)) != NULL;) {
        if (file->fts_errno == EIO) {
            errno = EIO;
            synced = failed(file->fts_path, "sync");
        }
        if (!synced || file->fts_info != FTS_DP)
            continue;
        int fd = open(file->fts_accpath, O_RDONLY | O_CLOEXEC);
        synced = (fd >= 0 && fsync(fd) == 0) || failed(file->fts_path, "sync");
        if (fd >= 0)
            close(fd);
    }
    fts_close(files);
    return synced;
}

bool tree_give(const char *path, const char *dir)
{
    char *paths[] = {(char *)(uintptr_t)path, NULL};
    struct stat owner;
    if (geteuid() != 0)
        return true;
    if (stat(dir, &owner) != 0)
        return failed(dir, "stat");
    FTS *files = fts_open(paths, FTS_PHYSICAL | FTS_NOCHDIR | FTS_NOSTAT, NULL);
    ASSERT(files != NULL);
    bool given = true;
    for (FTSENT *file; given && (file = fts_read(files)) != NULL;)
        given = file->fts_info == FTS_D ||
                lchown(file->fts_accpath, owner.st_uid, owner.st_gid) == 0 ||
                failed(file->fts_path, "change the owner");
    fts_close(files);
    return given;
}

bool tree_remove(const char *path)
{
    struct buf error = {0};
    const bool is_removed = datadir_remove(path, &error) == ERR_OK;
    if (!is_removed)
        fprintf(stderr, "sierradb: %.*s", (int)error.len, (const char *)error.ptr);
    buf_release(&error);
    return is_removed;
}
