/* `restore --buckets`: checks the option, and prepares the directories in which
 * bucketd/core/division.h divides each bucket's log among several new buckets, its children. A
 * function that returns false has printed a message to stderr. */
#pragma once

#include "bucketd/core/log/log.h"
#include "common/cli/progress.h"
#include "supervisor/backup/source.h"

/* Parses the option's text. With NULL, *ret_count stays as it is. */
bool divide_parse(const char *text, uint64_t *ret_count);
/* Checks that the buckets of this backup can be divided into this many. */
bool divide_check(uint64_t count, const struct meta *meta);
/* Returns how many times the log of each bucket is read. */
uint32_t divide_passes(uint32_t count, const struct meta *meta);

struct divide {
    const char *from;             /* the directory of the parent bucket */
    const struct wal_config *wal; /* the parent's log */
    uint64_t segments;            /* the parent's number of segments, which must all be sealed */
    const char *to;               /* the directory that gets buckets/N for each child */
    uint32_t count;               /* the number of all buckets afterwards */
    const struct log *log;
    struct progress *progress;
};

/* Writes the children's logs, sealed as those of a backup are. Sets segments[bucket] to the number
 * of segments of each child. */
bool divide_bucket(const struct divide *divide, uint64_t *segments);
