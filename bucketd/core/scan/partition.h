/* The source of a partition: its numbers are sequences. */
#pragma once

#include "bucketd/core/scan/source.h"

extern const struct source_ops partition_source;

/* Of one event, which is stored. */
static inline struct source source_of_sequence(uint32_t partition, uint64_t sequence)
{
    return (struct source){.ops = &partition_source,
                           .partition = partition,
                           .at = sequence,
                           .end = sequence,
                           .watermark = sequence + 1};
}

/* Finds the event at hand, for those who don't read it as a reader does. */
enum err partition_seek(struct scans *scans, struct source *source) MUST_CHECK;
