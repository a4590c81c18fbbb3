/* Loaded into a node's processes (LD_PRELOAD), this library makes their disk full for a while,
 * delays its data syncs, or stops it after a number of writes and syncs, so that further ones hang.
 * A test chooses the fault at any time, through the file that the variable DISK names (disks.py).
 * The file is mapped at the start, because the process's sandbox forbids opening it later. */
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <stdatomic.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/statfs.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

#define NS_PER_S    1000000000LL
#define BLOCK_BYTES 4096

/* The disk stops when changes_left has come down to 1. At 0 there is no limit. */
struct disk {
    _Atomic int64_t full_until_ns, changes_left, sync_us_min, sync_us_max;
};

static struct disk *disk;

__attribute__((constructor)) static void load(void)
{
    const char *path = getenv("DISK");
    const int fd = path == NULL ? -1 : open(path, O_RDWR | O_CLOEXEC);
    void *mapped = mmap(NULL, sizeof *disk, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);

    if (mapped == MAP_FAILED)
        abort();
    close(fd);
    disk = mapped;
}

/* The kernel's clock decides, since a test may have moved that of libc. */
static bool is_full(void)
{
    struct timespec now = {0};

    syscall(SYS_clock_gettime, CLOCK_MONOTONIC, &now);
    return disk != NULL && (now.tv_sec * NS_PER_S) + now.tv_nsec < disk->full_until_ns;
}

static void count_change(void)
{
    int64_t left = disk != NULL ? disk->changes_left : 0;

    while (left > 1 && !atomic_compare_exchange_weak(&disk->changes_left, &left, left - 1))
        ;
    while (left == 1)
        pause();
}

/* Whether a change that makes the file at least `end` bytes long fails. The standard streams,
 * sockets and shared memory aren't on the disk. */
static bool is_refused(int fd, off64_t end)
{
    struct stat info;

    if (fd <= STDERR_FILENO || fstat(fd, &info) != 0 || !S_ISREG(info.st_mode) ||
        info.st_nlink == 0)
        return false;
    count_change();
    if (end <= (info.st_size + BLOCK_BYTES - 1) / BLOCK_BYTES * BLOCK_BYTES || !is_full())
        return false;
    errno = ENOSPC;
    return true;
}

/* The clock's last digits draw the delay. */
static void delay_sync(void)
{
    struct timespec now = {0};

    if (disk == NULL || disk->sync_us_max == 0)
        return;
    syscall(SYS_clock_gettime, CLOCK_MONOTONIC, &now);
    const int64_t range = disk->sync_us_max - disk->sync_us_min + 1;
    usleep((useconds_t)(disk->sync_us_min + (range > 0 ? now.tv_nsec % range : 0)));
}

#define NEXT(name) ((typeof(name) *)dlsym(RTLD_NEXT, #name))

/* The names of the parameters in libc's headers are reserved. */
/* NOLINTBEGIN(readability-inconsistent-declaration-parameter-name) */
ssize_t write(int fd, const void *from, size_t len)
{
    const off64_t end = lseek64(fd, 0, SEEK_CUR) + (off64_t)len;

    return is_refused(fd, end) ? -1 : NEXT(write)(fd, from, len);
}

ssize_t pwrite64(int fd, const void *from, size_t len, off64_t offset)
{
    return is_refused(fd, offset + (off64_t)len) ? -1 : NEXT(pwrite64)(fd, from, len, offset);
}

int fallocate64(int fd, int mode, off64_t offset, off64_t len)
{
    return is_refused(fd, offset + len) ? -1 : NEXT(fallocate64)(fd, mode, offset, len);
}

int fsync(int fd)
{
    count_change();
    return NEXT(fsync)(fd);
}

int fdatasync(int fd)
{
    count_change();
    delay_sync();
    return NEXT(fdatasync)(fd);
}

/* A bucket uses this call for writes that sync. */
ssize_t pwritev64v2(int fd, const struct iovec *parts, int count, off64_t offset, int flags)
{
    off64_t end = offset;

    for (int i = 0; i < count; i++)
        end += (off64_t)parts[i].iov_len;
    if (is_refused(fd, end))
        return -1;
    delay_sync();
    return NEXT(pwritev64v2)(fd, parts, count, offset, flags);
}

int fstatfs64(int fd, struct statfs64 *info)
{
    const int result = NEXT(fstatfs64)(fd, info);

    if (result == 0 && is_full())
        info->f_bavail = info->f_bfree = 0;
    return result;
}
/* NOLINTEND(readability-inconsistent-declaration-parameter-name) */
