/* `restore --buckets`: the option, and the directories that bucketd/core/division.h writes to. */
#pragma once

#include "bucketd/core/log/log.h"
#include "common/cli/progress.h"
#include "supervisor/backup/source.h"

/* False, here and below: a message went to stderr. text may be NULL. */
bool divide_parse(const char *text, uint64_t *ret_count);
/* Whether the buckets of this backup can become so many. */
bool divide_check(uint64_t count, const struct meta *meta);
/* How many times the log of each bucket is read. */
uint32_t divide_passes(uint32_t count, const struct meta *meta);

struct divide {
    const char *from;             /* the directory of a backup's bucket ... */
    const struct wal_config *wal; /* ... whose log it is ... */
    uint64_t segments;            /* ... all of them sealed */
    const char *to;               /* gets buckets/N for each child */
    uint32_t count;               /* of all buckets afterwards */
    bool has_receipts;            /* the backup's format allows them (proto/receipts.h) */
    struct meta *meta;            /* of the restored store; marks of erasures raise its format */
    const struct log *log;
    struct progress *progress;
};

/* Leaves the children's logs as those of a backup are, and says in segments[bucket] how many
 * segments each has. */
bool divide_bucket(const struct divide *divide, uint64_t *segments);
