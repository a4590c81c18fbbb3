/* Loaded into bucketd (LD_PRELOAD), this library simulates a disk whose reads are slow or hang.
 * Each pread outside /proc is delayed by the milliseconds in the file that the variable SLOW_READS
 * names, which a test can change even during the wait. While the delay isn't 0, preadv2, by which
 * bucketd tries the page cache without blocking, fails with EAGAIN. The file is mapped at the
 * start, because the process's sandbox forbids opening it later. */
#include <errno.h>
#include <fcntl.h>
#include <linux/magic.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/statfs.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

#define STEP_MS 10U

static const volatile uint32_t *delay_ms;

__attribute__((constructor)) static void load(void)
{
    const char *path = getenv("SLOW_READS");
    const int fd = path == NULL ? -1 : open(path, O_RDONLY | O_CLOEXEC);
    void *mapped = mmap(NULL, sizeof *delay_ms, PROT_READ, MAP_SHARED, fd, 0);

    if (mapped == MAP_FAILED)
        abort();
    delay_ms = mapped;
    close(fd);
}

ssize_t pread64(int fd, void *buf, size_t nbytes, off64_t offset)
{
    struct statfs system;
    const int is_disk = fstatfs(fd, &system) != 0 || system.f_type != PROC_SUPER_MAGIC;
    for (uint32_t ms = 0; is_disk && delay_ms != NULL && ms < *delay_ms; ms += STEP_MS)
        usleep(STEP_MS * 1000);
    return syscall(SYS_pread64, fd, buf, nbytes, offset);
}

ssize_t preadv64v2(int fp, const struct iovec *iovec, int count, off64_t offset, int flags)
{
    if (delay_ms == NULL || *delay_ms == 0)
        return syscall(SYS_preadv2, fp, iovec, count, offset, 0, flags);
    errno = EAGAIN;
    return -1;
}
