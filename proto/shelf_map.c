/* mmap, and its length. */
#include "proto/shelf_map.h"

#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

bool shelf_map(struct shelf *shelf, int fd, bool writable, const struct config *config,
               size_t *ret_len)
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
    *ret_len = len;
    if (shelf_open(shelf, memory, len, config->bucket.count, config->partition.count))
        return true;
    munmap(memory, len);
    return false;
}
