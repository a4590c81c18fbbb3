/* Estimates how many bytes a segment's trimmed events take, without reading the segment. Indexes
 * have the offsets of events, but not their lengths.
 *
 * The events are offered in any order, and divided into strata of `stride` each. The sample has one
 * random event of each stratum. When it is full, neighbours are merged, and the stride doubles. So
 * the estimate has no bias, and is exact for fewer than SAMPLE_EVENTS events. */
#pragma once

#include "bucketd/core/env.h"

#define SAMPLE_EVENTS 128U

/* Zeroed but for `seed`, it is empty. */
struct sample {
    uint64_t seed;
    uint64_t offered;   /* events so far; the owner counts them */
    uint64_t wanted;    /* the number of the next one that it takes */
    uint32_t doublings; /* of the stride, which begins as 1 */
    uint32_t count;
    uint32_t offsets[SAMPLE_EVENTS];
};

/* Takes the offset of the event that is wanted. */
void sample_add(struct sample *sample, uint32_t offset);
/* In a job: the bytes of all offered events that still have content. What can't be read counts as
 * nothing. */
uint64_t sample_estimate_bytes(const struct sample *sample, struct disk *disk, uint64_t segment);
