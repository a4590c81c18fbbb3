/* The file segments/erased, which records how far compaction has carried out deletions in this
 * replica's files. Without the file, all deletions are looked at again, which is harmless.
 *
 * A *round* is one pass of compaction. *Cut* entries were truncated from the log, but their bytes
 * stay in the segment until it is rewritten. A *slot* numbers a partition within the bucket, and
 * `$deletions` is the stream in which a partition logs its deletions. */
#pragma once

#include "bucketd/core/log/log.h"

/* A zeroed one says that nothing is carried out. */
struct erased {
    uint64_t idx;         /* The erasures up to this entry are carried out. */
    uint64_t uncut;       /* No segment below this one has cut entries, or prepares with content. */
    uint32_t planned_end; /* The last round with trims has ended before this segment. */
    bool minds_tags;      /* The round that set `uncut` has left no trimmed event with tags. */
    /* uint64_t by slot: the first version of `$deletions` that may still wait */
    struct buf versions;
};

/* Reads the file. Leaves *erased zeroed if the file is missing, damaged or of another log. Returns
 * false only if it is missing. */
bool erased_read(struct disk *disk, const struct wal_config *config, uint64_t disk_id,
                 struct erased *erased);
/* The next two are durable when they return. */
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
