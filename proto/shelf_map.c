/* Maps the supervisor's file, writable for the bucket and read-only for netd, and keeps it out of
 * core dumps. */
#include "proto/shelf_map.h"

#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

/* Giving back this much takes a fraction of a millisecond. */
#define RETURN_BYTES (1u << 20)

bool shelf_map(struct shelf *shelf, int fd, bool writable, const struct config *config)
{
    struct stat stat;
    if (fstat(fd, &stat) != 0)
        return false;
    size_t len = (size_t)stat.st_size;
    void *memory =
        mmap(NULL, len, writable ? PROT_READ | PROT_WRITE : PROT_READ, MAP_SHARED, fd, 0);
    close(fd);
    if (memory == MAP_FAILED)
        return false;
    (void)madvise(memory, len, MADV_DONTDUMP);
    if (shelf_open(shelf, memory, len, config->bucket.count, config->partition.count))
        return true;
    munmap(memory, len);
    return false;
}

bool shelf_return_memory(struct shelf *shelf)
{
    const struct span unused = shelf_take_unused(shelf, RETURN_BYTES);
    if (unused.len == 0)
        return false;
    /* The machine's pages may be larger than the shelf's. */
    const uint64_t page = (uint64_t)sysconf(_SC_PAGESIZE), start = (uintptr_t)unused.ptr;
    const uint64_t before = min_u64(align_up(start, page) - start, unused.len);
    (void)madvise((void *)(uintptr_t)(start + before), (unused.len - before) / page * page,
                  MADV_REMOVE);
    return true;
}
