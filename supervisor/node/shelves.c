/* Anonymous files of a fixed length. */
#include "supervisor/node/shelves.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>

#include "common/assert.h"
#include "common/partition_map.h"
#include "common/resources.h"
#include "proto/shelf.h"
#include "supervisor/node/allowance.h"

static int make_file(size_t len)
{
    int fd = memfd_create("sierradb-shelf", MFD_CLOEXEC | MFD_ALLOW_SEALING);
    if (fd >= 0 && ftruncate(fd, (off_t)len) == 0 &&
        fcntl(fd, F_ADD_SEALS, F_SEAL_SHRINK | F_SEAL_GROW | F_SEAL_SEAL) == 0)
        return fd;
    if (fd >= 0)
        close(fd);
    return -1;
}

/* A further descriptor that can't write. */
static int open_readable(int fd)
{
    char path[64];
    snprintf(path, sizeof path, "/proc/self/fd/%d", fd);
    return open(path, O_RDONLY | O_CLOEXEC);
}

void shelves_make(struct shelves *shelves, const struct config *config, unsigned sharers,
                  const struct log *log)
{
    *shelves = (struct shelves){0};
    uint32_t partitions = slot_count_bound(config->bucket.count, config->partition.count);
    unsigned buckets =
        config->bucket.ids_count > 0 ? config->bucket.ids_count : config->bucket.count;
    size_t len = shelf_len(config->cache.capacity_bytes / max_u64(sharers, 1) / 2, partitions);
    if (len == 0)
        return;
    const uint64_t needed = SUPERVISOR_OWN_FILES + sharers + 2 * buckets;
    if (resources_open_files() < needed) {
        log_warn(log, "shelves.none",
                 "error=\"the limit of open files is below %lu\" effect=\"reads are slower\"",
                 needed);
        return;
    }
    shelves->writable = calloc(buckets, sizeof *shelves->writable);
    shelves->readable = calloc(buckets, sizeof *shelves->readable);
    ASSERT(shelves->writable != NULL && shelves->readable != NULL);
    for (unsigned i = 0; i < buckets; i++) {
        shelves->writable[i] = make_file(len);
        shelves->readable[i] = shelves->writable[i] < 0 ? -1 : open_readable(shelves->writable[i]);
        if (shelves->readable[i] >= 0)
            continue;
        log_warn(log, "shelves.none", "error=\"%s\" effect=\"reads are slower\"", strerror(errno));
        return;
    }
    shelves->count = buckets;
}
