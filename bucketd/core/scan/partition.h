/* The source of a partition's events, in the order of their sequences. It goes from `at` to `end`,
 * both inclusive, and sees the sequences below `watermark`. Such a sequence that can't be found
 * gives ERR_CORRUPT, never ERR_NOTFOUND. */
#pragma once

#include "bucketd/core/scan/source.h"

extern const struct source_ops partition_source;

/* Returns a source for one event, which must be stored. */
static inline struct source source_of_sequence(uint32_t partition, uint64_t sequence)
{
    return (struct source){.ops = &partition_source,
                           .partition = partition,
                           .at = sequence,
                           .end = sequence,
                           .watermark = sequence + 1};
}

/* Seeks the source's current event, for callers that use no reader. */
enum err partition_seek(struct scans *scans, struct source *source);
