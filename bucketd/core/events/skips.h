/* Empty ranges ("skips"): filtered scans of a partition or of the bucket skip the gaps that earlier
 * ones have found (proto/gaps.h), and record those that they find themselves. */
#pragma once

#include "bucketd/core/events/commit.h"
#include "bucketd/core/scan/reader.h"
#include "proto/key.h"

/* A chunk that costs less, for each event that it finds, is repeated rather than remembered. */
#define SKIPS_COST_USUAL 10000U

/* Before a chunk's first event is read: moves the source over the gap that it stands in. */
void skips_begin(struct partitions *partitions, struct reader *reader);
/* The chunk has ended. found: its events, packed. more: the source stands at a further one. */
void skips_end(struct partitions *partitions, const struct reader *reader, struct span found,
               bool more);
/* A group with this filter has nothing to do. Its next scans skip all events up to one that passes,
 * however long that takes. */
void skips_open_for_group(struct partitions *partitions, struct span words);
