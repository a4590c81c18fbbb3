/* When streams and partition keys have last lost content, for the guard INTACT. The time is the
 * partition's watermark: a read at this one, or above, has seen the erasure.
 *
 * It has the recent erasures by name, so a busy queue makes no other stream look erased. Of the
 * older ones, and those before the start, it keeps only the last of each partition. So it may err
 * only towards "later", and only for reads that are older than all that it has by name. */
#pragma once

#include "bucketd/core/deletion/erasures.h"
#include "bucketd/core/log/deletion.h"

/* It begins as zeros, but for the seeds of the sets, whose ranges end at these watermarks. */
struct last_erasures {
    struct erasures newer, older;
    struct erasures forgotten; /* one range for each partition */
};

void last_erasures_release(struct last_erasures *last);
void last_erasures_add(struct last_erasures *last, uint32_t partition,
                       const struct deletion *deletion, uint64_t watermark);
/* Anything in this partition may have been erased up to there. */
void last_erasures_forget(struct last_erasures *last, uint32_t partition, uint64_t watermark);
/* name: a stream's, or the bytes of a partition key. 0: never. */
uint64_t last_erasures_find(const struct last_erasures *last, uint32_t partition, struct span name);
