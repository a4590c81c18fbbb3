/* Remembers empty ranges ("skips"). A filtered scan of a partition or of the bucket skips the gaps
 * that earlier scans with its filter have found (proto/gaps.h), and records those that it finds
 * itself. A poll with a rare filter thus doesn't read the same events again. */
#pragma once

#include "bucketd/core/events/commit.h"
#include "bucketd/core/scan/reader.h"
#include "proto/key.h"

/* A gap is stored only if its chunk has cost this much for each event that it found, in the unit of
 * filter_cost. A cheaper chunk is simply repeated. */
#define SKIPS_COST_USUAL 10000U

/* Moves the source past the known gap that it stands in, if any. Call it before a chunk's first
 * event is read. */
void skips_begin(struct partitions *partitions, struct reader *reader);
/* Records the gap that a finished chunk has found. `found` has the chunk's packed events, and
 * `more` says that the source stands at a further event. */
void skips_end(struct partitions *partitions, const struct reader *reader, struct span found,
               bool more);
/* Opens a gap at the end of each partition, for a consumer group with this filter that has no work
 * left. The group's next scans then skip all events up to the first one that passes the filter,
 * however late it comes. */
void skips_open_for_group(struct partitions *partitions, struct span words);
