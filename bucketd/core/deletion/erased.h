/* The file segments/erased: how far deletions are carried out in this replica's files. Without it,
 * all are looked at again, which changes nothing twice. */
#pragma once

#include "bucketd/core/log/log.h"

/* Zeroed: none is. */
struct erased {
    uint64_t idx;         /* the erasures up to this entry are */
    uint64_t uncut;       /* no segment below this one has cut entries, or prepares with content */
    uint32_t planned_end; /* the last round with trims has ended before this segment */
    bool minds_tags;      /* the round that has set `uncut` has left no trimmed event with tags */
    struct buf versions;  /* uint64_t by slot: of `$deletions`, the first that may not be */
};

/* Leaves *erased zeroed where there is no whole file of this log. False: there is none at all. */
bool erased_read(struct disk *disk, const struct wal_config *config, uint64_t disk_id,
                 struct erased *erased);
/* Both are durable afterwards. */
enum err erased_write(struct disk *disk, const struct wal_config *config, uint64_t disk_id,
                      const struct erased *erased) MUST_CHECK;
enum err erased_remove(struct disk *disk) MUST_CHECK;

static inline uint64_t erased_version(const struct erased *erased, uint32_t slot)
{
    const bool known = slot < BUF_COUNT(uint64_t, &erased->versions);
    return known ? BUF_ITEMS(uint64_t, &erased->versions)[slot] : 0;
}

static inline void erased_clear(struct erased *erased)
{
    buf_release(&erased->versions);
    *erased = (struct erased){0};
}
