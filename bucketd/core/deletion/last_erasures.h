/* Tells the guard INTACT when a stream or a partition key last lost content. The time is given as
 * the partition's watermark: a read at that watermark, or above, has seen the erasure.
 *
 * Recent erasures are kept by name, so that a busy queue makes no other stream look erased. For
 * older erasures, and those before the start, only the last of each partition is kept. The answer
 * can thus only be too late, and that matters only to reads that are older than all the erasures
 * kept by name. */
#pragma once

#include "bucketd/core/deletion/erasures.h"
#include "bucketd/core/log/deletion.h"

/* Begins zeroed, except for the sets' seeds. The end of each range in a set is a watermark. */
struct last_erasures {
    struct erasures newer, older;
    struct erasures forgotten; /* one range for each partition */
};

void last_erasures_release(struct last_erasures *last);
void last_erasures_add(struct last_erasures *last, uint32_t partition,
                       const struct deletion *deletion, uint64_t watermark);
/* Notes that anything in this partition may have been erased up to this watermark. */
void last_erasures_forget(struct last_erasures *last, uint32_t partition, uint64_t watermark);
/* Returns the watermark of the last erasure, or 0 if there was none. `name` is a stream's name, or
 * the bytes of a partition key. */
uint64_t last_erasures_find(const struct last_erasures *last, uint32_t partition, struct span name);
