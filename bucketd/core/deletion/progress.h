/* The file segments/erased: how far deletions are carried out in this replica's files. Without it,
 * all are looked at again, which changes nothing twice. */
#pragma once

#include "bucketd/core/log/log.h"

/* Zeroed: none is. */
struct progress {
    uint64_t idx;        /* the erasures up to this entry are */
    uint64_t uncut;      /* no segment below this one has entries that were cut */
    struct buf versions; /* uint64_t by slot: of `$deletions`, the first that may not be */
};

/* Leaves *progress zeroed where there is no whole file of this log. False: there is none at all. */
bool progress_read(struct disk *disk, const struct wal_config *config, uint64_t disk_id,
                   struct progress *progress);
/* Both are durable afterwards. */
enum err progress_write(struct disk *disk, const struct wal_config *config, uint64_t disk_id,
                        const struct progress *progress) MUST_CHECK;
enum err progress_remove(struct disk *disk) MUST_CHECK;

static inline uint64_t progress_version(const struct progress *progress, uint32_t slot)
{
    const bool known = slot < BUF_COUNT(uint64_t, &progress->versions);
    return known ? BUF_ITEMS(uint64_t, &progress->versions)[slot] : 0;
}

static inline void progress_clear(struct progress *progress)
{
    buf_release(&progress->versions);
    *progress = (struct progress){0};
}
