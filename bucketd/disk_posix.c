/* POSIX files behind struct disk: openat below the bucket's directory, whole reads and writes,
 * errors logged once where errno is known. Has no state but the directory's descriptor, so any
 * thread may use it. */
#include "bucketd/disk_posix.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/fs.h>
#include <linux/magic.h>
#include <linux/openat2.h>
#include <stdlib.h>
#include <sys/file.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <sys/vfs.h>
#include <unistd.h>

#include "bucketd/disk_direct.h"
#include "common/assert.h"
#include "common/resources.h"

#define LOCK_WAIT_MS_MAX 5000
#define ZERO_BYTES       (64u << 10)
/* For descriptors or memory. */
#define SHORTAGE_WAIT_MS_MAX 1000u
#define SHORTAGE_PAUSE_MS    10u
/* The disk begins with writes of so many bytes at once. Otherwise the sync behind them has much to
 * do in one go, and all others who sync wait for it. Batches of up to 64 KiB are among them. */
#define LARGE_WRITE_BYTES (32u << 10)

struct disk_posix {
    struct disk disk; /* first: the core knows only this */
    int dir;
    char *path;
    const struct log *log;
};

struct file {
    int fd;
    char *path; /* for the log */
    struct direct direct;
};

static const struct disk_ops posix_ops;

static bool make_dirs(const char *path, const struct log *log);
static int compare_names(const void *a, const void *b);

static struct disk_posix *posix_of(struct disk *disk)
{
    return (struct disk_posix *)disk;
}

struct disk *disk_posix_open(const char *bucket_dir, const struct log *log)
{
    if (!make_dirs(bucket_dir, log))
        return NULL;
    int dir = open(bucket_dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (dir < 0) {
        log_error(log, "disk.open_failed", "path=\"%s\" error=\"%s\"", bucket_dir, strerror(errno));
        return NULL;
    }
    for (unsigned waited_ms = 0; flock(dir, LOCK_EX | LOCK_NB) != 0; waited_ms += 10) {
        if (waited_ms >= LOCK_WAIT_MS_MAX || (errno != EWOULDBLOCK && errno != EINTR)) {
            log_error(log, "disk.lock_failed", "path=\"%s\" error=\"%s\"", bucket_dir,
                      strerror(errno));
            close(dir);
            return NULL;
        }
        usleep(10000);
    }
    struct disk_posix *posix = calloc(1, sizeof *posix);
    ASSERT(posix != NULL);
    posix->disk.ops = &posix_ops;
    posix->dir = dir;
    posix->path = strdup(bucket_dir);
    posix->log = log;
    ASSERT(posix->path != NULL);
    return &posix->disk;
}

void disk_posix_close(struct disk *disk)
{
    struct disk_posix *posix = posix_of(disk);
    close(posix->dir);
    free(posix->path);
    free(posix);
}

void disk_posix_unlock(struct disk *disk)
{
    (void)flock(posix_of(disk)->dir, LOCK_UN);
}

int disk_posix_fd(const struct file *file)
{
    return file->fd;
}

/* Makes each directory of the path that doesn't exist and syncs the one that holds it. */
static bool make_dirs(const char *path, const struct log *log)
{
    char *copy = strdup(path);
    ASSERT(copy != NULL);
    bool made = true;
    for (char *end = copy; made && *end != '\0';) {
        end = strchrnul(end + 1, '/');
        char saved = *end;
        *end = '\0';
        if (mkdir(copy, 0755) == 0) {
            char *slash = strrchr(copy, '/');
            char held = slash[1];
            slash[1] = '\0'; /* "/a/b" -> "/a/" */
            int parent = open(copy, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
            made = parent >= 0 && fsync(parent) == 0;
            if (parent >= 0)
                close(parent);
            slash[1] = held;
        } else {
            made = errno == EEXIST;
        }
        if (!made)
            log_error(log, "disk.mkdir_failed", "path=\"%s\" error=\"%s\"", copy, strerror(errno));
        *end = saved;
    }
    free(copy);
    return made;
}

/* --- Errors --- */

/* By errno, after a call that has failed and changed nothing. */
static bool is_worth_repeating(unsigned *waited_ms)
{
    if (!resources_are_short(errno) || *waited_ms >= SHORTAGE_WAIT_MS_MAX)
        return errno == EINTR;
    usleep(SHORTAGE_PAUSE_MS * 1000);
    *waited_ms += SHORTAGE_PAUSE_MS;
    return true;
}

/* Of errno. Full disks and missing or present files are ordinary news; the rest is logged. */
static enum err error_of(struct disk *disk, const char *operation, const char *path)
{
    int number = errno;
    if (number == ENOSPC || number == EDQUOT || number == EFBIG)
        return ERR_FULL;
    if (number == ENOENT)
        return ERR_NOTFOUND;
    if (number == EEXIST)
        return ERR_EXISTS;
    const struct disk_posix *posix = posix_of(disk);
    const bool is_shortage = resources_are_short(number);
    log_error(posix->log, "disk.error", "operation=%s path=\"%s/%s\" errno=%d error=\"%s\"%s",
              operation, posix->path, path, number, strerror(number),
              is_shortage ? " effect=\"the process exits, and no file is at fault: raise the limit "
                            "of open files (ulimit -Hn, LimitNOFILE, fs.file-max) or of memory\""
                          : "");
    if (is_shortage)
        _exit(EXIT_FAILURE);
    return ERR_IO;
}

static enum err result_of(struct disk *disk, int result, const char *operation, const char *path)
{
    return result == 0 ? ERR_OK : error_of(disk, operation, path);
}

/* --- Files --- */

/* btrfs writes each block to a new place, unless a file is marked while it is empty. Then a write
 * needs room even where the file has it already, and a full disk is met in the middle of a flush.
 * The log's own checksums stand in for those that such a file lacks. */
static void write_in_place(int fd)
{
    struct statfs info;
    int flags;
    if (fstatfs(fd, &info) != 0 || info.f_type != BTRFS_SUPER_MAGIC ||
        ioctl(fd, FS_IOC_GETFLAGS, &flags) != 0)
        return;
    flags |= FS_NOCOW_FL;
    (void)ioctl(fd, FS_IOC_SETFLAGS, &flags); /* without it the disk is full a little earlier */
}

static int open_below(struct disk *disk, const char *path, int flags)
{
    unsigned waited_ms = 0;
    int fd;
    do
        fd = openat(posix_of(disk)->dir, path, flags | O_CLOEXEC, 0644);
    while (fd < 0 && is_worth_repeating(&waited_ms));
    return fd;
}

static enum err posix_open(struct disk *disk, const char *path, enum open_mode mode,
                           struct file **ret_file)
{
    static const int flags[] = {[OPEN_READ] = O_RDONLY,
                                [OPEN_WRITE] = O_RDWR,
                                [OPEN_CREATE] = O_RDWR | O_CREAT | O_EXCL,
                                [OPEN_RANDOM] = O_RDONLY};
    int fd = open_below(disk, path, flags[mode]);
    if (fd < 0)
        return error_of(disk, "open", path);
    if (mode == OPEN_CREATE)
        write_in_place(fd);
    if (mode == OPEN_RANDOM)
        (void)posix_fadvise(fd, 0, 0, POSIX_FADV_RANDOM);
    struct file *file = malloc(sizeof *file);
    ASSERT(file != NULL);
    *file = (struct file){.fd = fd, .path = strdup(path)};
    ASSERT(file->path != NULL);
    *ret_file = file;
    return ERR_OK;
}

static void posix_close(struct disk *disk, struct file *file)
{
    (void)disk;
    close(file->fd);
    direct_release(&file->direct);
    free(file->path);
    free(file);
}

/* Before Linux 5.12, and under some filters of system calls, the call always fails. */
static bool posix_opens_at_once(struct disk *disk, const char *path)
{
    const struct open_how how = {.flags = O_PATH | O_CLOEXEC, .resolve = RESOLVE_CACHED};
    const long fd = syscall(SYS_openat2, posix_of(disk)->dir, path, &how, sizeof how);
    if (fd >= 0)
        close((int)fd);
    return fd >= 0;
}

static enum err posix_pread(struct disk *disk, struct file *file, uint64_t offset, void *to,
                            size_t len, size_t *ret_len)
{
    size_t done = 0;
    unsigned waited_ms = 0;
    direct_end(&file->direct, file->fd);
    while (done < len) {
        ssize_t got = pread(file->fd, (char *)to + done, len - done, (off_t)(offset + done));
        if (got < 0 && is_worth_repeating(&waited_ms))
            continue;
        if (got < 0)
            return error_of(disk, "read", file->path);
        if (got == 0)
            break;
        done += (size_t)got;
    }
    *ret_len = done;
    return ERR_OK;
}

/* Some file systems can't tell what is cached. A real error is met again by the read that waits. */
static size_t posix_pread_cached(struct disk *disk, struct file *file, uint64_t offset, void *to,
                                 size_t len)
{
    (void)disk;
    const ssize_t got = preadv2(file->fd, &(struct iovec){to, len}, 1, (off_t)offset, RWF_NOWAIT);
    return got < 0 ? 0 : (size_t)got;
}

static void posix_prefetch(struct disk *disk, struct file *file, uint64_t offset, uint64_t len)
{
    (void)disk;
    (void)posix_fadvise(file->fd, (off_t)offset, (off_t)len, POSIX_FADV_WILLNEED);
}

static enum err posix_pwrite(struct disk *disk, struct file *file, uint64_t offset,
                             const void *from, size_t len)
{
    direct_end(&file->direct, file->fd);
    for (size_t done = 0; done < len;) {
        ssize_t put =
            pwrite(file->fd, (const char *)from + done, len - done, (off_t)(offset + done));
        if (put < 0 && errno == EINTR)
            continue;
        if (put == 0)
            errno = EIO;
        if (put <= 0)
            return error_of(disk, "write", file->path);
        done += (size_t)put;
    }
    if (len >= LARGE_WRITE_BYTES)
        (void)sync_file_range(file->fd, (off_t)offset, (off_t)len, SYNC_FILE_RANGE_WRITE);
    return ERR_OK;
}

static enum err posix_sync(struct disk *disk, struct file *file)
{
    int result;
    do
        result = fdatasync(file->fd);
    while (result != 0 && errno == EINTR);
    return result_of(disk, result, "fdatasync", file->path);
}

static enum err posix_pwrite_sync(struct disk *disk, struct file *file, uint64_t offset,
                                  const void *from, size_t len, uint64_t zeros_end)
{
    if (direct_begin(&file->direct, file->fd, offset, len, zeros_end)) {
        if (direct_write(&file->direct, file->fd, offset, from, len))
            return ERR_OK;
        if (errno != EINVAL)
            return error_of(disk, "write", file->path);
    }
    enum err err = posix_pwrite(disk, file, offset, from, len);
    return err == ERR_OK ? posix_sync(disk, file) : err;
}

/* File systems without fallocate get zeros written, but only where the file doesn't reach yet:
 * what is there may be data. */
static enum err allocate_by_writing(struct disk *disk, struct file *file, uint64_t offset,
                                    uint64_t len)
{
    struct stat info;
    if (fstat(file->fd, &info) != 0)
        return error_of(disk, "stat", file->path);
    uint64_t end = offset + len;
    uint64_t at = max_u64(offset, (uint64_t)info.st_size);
    void *zeros = calloc(1, ZERO_BYTES);
    ASSERT(zeros != NULL);
    enum err err = ERR_OK;
    while (err == ERR_OK && at < end) {
        uint64_t step = min_u64(end - at, ZERO_BYTES);
        err = posix_pwrite(disk, file, at, zeros, (size_t)step);
        at += step;
    }
    free(zeros);
    return err;
}

static enum err posix_allocate(struct disk *disk, struct file *file, uint64_t offset, uint64_t len)
{
    int result;
    do
        result = fallocate(file->fd, 0, (off_t)offset, (off_t)len);
    while (result != 0 && errno == EINTR);
    if (result != 0 && errno == EOPNOTSUPP)
        return allocate_by_writing(disk, file, offset, len);
    return result_of(disk, result, "fallocate", file->path);
}

static enum err posix_size(struct disk *disk, struct file *file, uint64_t *ret_size)
{
    struct stat info;
    if (fstat(file->fd, &info) != 0)
        return error_of(disk, "stat", file->path);
    *ret_size = (uint64_t)info.st_size;
    return ERR_OK;
}

static enum err posix_truncate(struct disk *disk, struct file *file, uint64_t size)
{
    int result;
    do
        result = ftruncate(file->fd, (off_t)size);
    while (result != 0 && errno == EINTR);
    return result_of(disk, result, "truncate", file->path);
}

static uint64_t posix_room(struct disk *disk)
{
    struct statfs info;
    if (fstatfs(posix_of(disk)->dir, &info) != 0 || info.f_blocks == 0)
        return UINT64_MAX;
    return info.f_bavail * (uint64_t)info.f_frsize;
}

/* File systems that make their inodes on demand report a total of 0. */
static uint64_t posix_inodes(struct disk *disk)
{
    struct statfs info;
    if (fstatfs(posix_of(disk)->dir, &info) != 0 || info.f_files == 0)
        return UINT64_MAX;
    return info.f_ffree;
}

static uint8_t *posix_reserve(struct disk *disk, size_t len)
{
    (void)disk;
    void *memory =
        mmap(NULL, len, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
    ASSERT(memory != MAP_FAILED);
    /* A huge page would take 2 MiB for each 4 KiB that is used. Old kernels don't know them. */
    (void)madvise(memory, len, MADV_NOHUGEPAGE);
    return memory;
}

static void posix_unreserve(struct disk *disk, uint8_t *memory, size_t len)
{
    (void)disk;
    munmap(memory, len);
}

/* --- Directories --- */

static enum err posix_rename(struct disk *disk, const char *from, const char *to)
{
    int dir = posix_of(disk)->dir;
    return result_of(disk, renameat(dir, from, dir, to), "rename", from);
}

static enum err posix_unlink(struct disk *disk, const char *path)
{
    int dir = posix_of(disk)->dir;
    if (unlinkat(dir, path, 0) == 0)
        return ERR_OK;
    if (errno != EISDIR && errno != EPERM)
        return error_of(disk, "unlink", path);
    return result_of(disk, unlinkat(dir, path, AT_REMOVEDIR), "rmdir", path);
}

static enum err posix_mkdir(struct disk *disk, const char *path)
{
    if (mkdirat(posix_of(disk)->dir, path, 0755) == 0 || errno == EEXIST)
        return ERR_OK;
    return error_of(disk, "mkdir", path);
}

static int open_dir(struct disk *disk, const char *path)
{
    return open_below(disk, path[0] != '\0' ? path : ".", O_RDONLY | O_DIRECTORY);
}

static enum err posix_sync_dir(struct disk *disk, const char *path)
{
    int fd = open_dir(disk, path);
    if (fd < 0)
        return error_of(disk, "open", path);
    enum err err = result_of(disk, fsync(fd), "fsync", path);
    close(fd);
    return err;
}

static enum err posix_list(struct disk *disk, const char *path,
                           void (*each)(void *ctx, const char *name), void *ctx)
{
    int fd = open_dir(disk, path);
    if (fd < 0)
        return error_of(disk, "open", path);
    DIR *dir = fdopendir(fd);
    ASSERT(dir != NULL);
    char **names = NULL;
    size_t count = 0;
    struct dirent *entry;
    errno = 0;
    while ((entry = readdir(dir)) != NULL) {
        if (strcmp(entry->d_name, ".") == 0 || strcmp(entry->d_name, "..") == 0)
            continue;
        if ((count & (count - 1)) == 0) {
            names = reallocarray(names, count == 0 ? 1 : 2 * count, sizeof *names);
            ASSERT(names != NULL);
        }
        names[count] = strdup(entry->d_name);
        ASSERT(names[count] != NULL);
        count++;
        errno = 0;
    }
    enum err err = errno == 0 ? ERR_OK : error_of(disk, "readdir", path);
    closedir(dir);
    if (count > 1)
        qsort(names, count, sizeof *names, compare_names);
    for (size_t i = 0; i < count; i++) {
        if (err == ERR_OK)
            each(ctx, names[i]);
        free(names[i]);
    }
    free(names);
    return err;
}

static int compare_names(const void *a, const void *b)
{
    return strcmp(*(char *const *)a, *(char *const *)b);
}

static const struct disk_ops posix_ops = {
    .open = posix_open,
    .close = posix_close,
    .opens_at_once = posix_opens_at_once,
    .pread = posix_pread,
    .pread_cached = posix_pread_cached,
    .prefetch = posix_prefetch,
    .pwrite = posix_pwrite,
    .sync = posix_sync,
    .pwrite_sync = posix_pwrite_sync,
    .allocate = posix_allocate,
    .size = posix_size,
    .truncate = posix_truncate,
    .room = posix_room,
    .inodes = posix_inodes,
    .reserve = posix_reserve,
    .unreserve = posix_unreserve,
    .rename = posix_rename,
    .unlink = posix_unlink,
    .mkdir = posix_mkdir,
    .sync_dir = posix_sync_dir,
    .list = posix_list,
};
