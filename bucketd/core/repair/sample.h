/* Estimates how many bytes a segment's trimmed events take, without reading the whole segment.
 * Indexes have the offsets of events, but not their lengths.
 *
 * The events are offered in any order, and divided into strata of `stride` events each. The sample
 * has one random event of each stratum. When the sample is full, neighbouring strata are merged,
 * and the stride doubles. Each event is thus equally likely to be taken, and the estimate is exact
 * for fewer than SAMPLE_EVENTS events. */
#pragma once

#include "bucketd/core/env.h"

#define SAMPLE_EVENTS 128U

/* An empty sample is zeroed, except for `seed`. */
struct sample {
    uint64_t seed;
    uint64_t offered;   /* the events so far, which the owner counts */
    uint64_t wanted;    /* the number of the next event that the sample takes */
    uint32_t doublings; /* The stride is 2 to this power. */
    uint32_t count;
    uint32_t offsets[SAMPLE_EVENTS];
};

/* Adds the offset of the event with the number sample->wanted. */
void sample_add(struct sample *sample, uint32_t offset);
/* Estimates the bytes of all offered events that still have content. An event that can't be read
 * counts as 0 bytes. Reads the disk, so it must run in a job. */
uint64_t sample_estimate_bytes(const struct sample *sample, struct disk *disk, uint64_t segment);
