/* A shelf is an anonymous file of a sealed length, with one descriptor that can write and one that
 * can't. It takes memory only where it is written, so its blocks tell its use. */
#include "supervisor/node/shelves.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/assert.h"
#include "common/partition_map.h"
#include "common/resources.h"
#include "proto/shelf.h"

/* Smaller changes of what is allowed aren't worth waking all buckets. */
#define CHANGE_BYTES_MIN (32ULL << 20)

static bool allow(struct shelves *shelves, uint64_t bytes, unsigned sharers);
static uint64_t used_bytes(const struct shelves *shelves);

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

static int open_readable(int fd)
{
    char path[64];
    snprintf(path, sizeof path, "/proc/self/fd/%d", fd);
    return open(path, O_RDONLY | O_CLOEXEC);
}

void shelves_make(struct shelves *shelves, const struct config *config, uint64_t assured_bytes,
                  unsigned sharers, const struct log *log)
{
    const struct cache_range range = {.assured_bytes = shelf_budget(assured_bytes),
                                      .most_bytes = shelf_budget(config->cache.capacity_bytes)};
    uint32_t partitions = slot_count_bound(config->bucket.count, config->partition.count);
    unsigned buckets =
        config->bucket.ids_count > 0 ? config->bucket.ids_count : config->bucket.count;
    struct rlimit file_bytes; /* the limit on file sizes applies to these files, too */
    ASSERT(getrlimit(RLIMIT_FSIZE, &file_bytes) == 0);
    const size_t len =
        shelf_len(min_u64(range.most_bytes / max_u64(sharers, 1), file_bytes.rlim_cur), partitions);
    *shelves = (struct shelves){.len = len, .head_len = shelf_head_len(partitions), .range = range};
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
    (void)allow(shelves, allowance_of_cache(&range, 0, resources_memory()), sharers);
}

bool shelves_fit(struct shelves *shelves, unsigned sharers, const struct log *log)
{
    const struct cache_range *range = &shelves->range;
    uint64_t bytes = shelves->allowed_bytes;
    const uint64_t used = range->most_bytes > range->assured_bytes ? used_bytes(shelves) : 0;
    /* A cache that doesn't grow and has nothing to give back needn't know of the machine. */
    if (used != shelves->used_bytes || used > range->assured_bytes) {
        const struct memory memory = resources_memory();
        const uint64_t now = allowance_of_cache(range, used, memory);
        if (now == range->assured_bytes || now == range->most_bytes ||
            max_u64(now, bytes) - min_u64(now, bytes) >= CHANGE_BYTES_MIN)
            bytes = now;
        if (bytes < min_u64(range->most_bytes, used + (used / 8)) && !shelves->told_of_shortage) {
            log_info(log, "caches.limited",
                     "available_mib=%lu read_cache_mib=%lu reason=\"memory is short\"",
                     memory.available_bytes >> 20, bytes >> 20);
            shelves->told_of_shortage = true;
        }
        shelves->told_of_shortage &= bytes < range->most_bytes;
    }
    shelves->used_bytes = used;
    return allow(shelves, bytes, sharers);
}

uint64_t shelves_bytes(const struct shelves *shelves, unsigned i)
{
    struct stat stat;
    if (i >= shelves->count || fstat(shelves->writable[i], &stat) != 0)
        return 0;
    return (uint64_t)stat.st_blocks * S_BLKSIZE;
}

void shelves_empty(const struct shelves *shelves, unsigned i)
{
    if (i < shelves->count)
        (void)fallocate(shelves->writable[i], FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE,
                        (off_t)shelves->head_len, (off_t)(shelves->len - shelves->head_len));
}

static bool allow(struct shelves *shelves, uint64_t bytes, unsigned sharers)
{
    const uint64_t before = shelves->limit_bytes;
    shelves->allowed_bytes = bytes;
    shelves->limit_bytes = bytes / max_u64(sharers, 1);
    return shelves->limit_bytes != before;
}

static uint64_t used_bytes(const struct shelves *shelves)
{
    uint64_t bytes = 0;
    for (unsigned i = 0; i < shelves->count; i++)
        bytes += shelves_bytes(shelves, i);
    return bytes;
}
