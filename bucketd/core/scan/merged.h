/* The events of one part in the order of the log: a merge of its partitions' lists of offsets.
 *
 * Steps don't nest, and keep nothing of it from one to the next. So all readers share one. */
#pragma once

#include "bucketd/core/scan/share.h"

/* Behind all events of a part. */
#define MERGED_END UINT64_MAX

struct merged_event {
    uint32_t offset, partition;
    uint64_t sequence;
};

/* Of the part's events from the offset on; backwards, of those before it. ERR_CHANGED: its index
 * was rebuilt, so parts may have moved. Otherwise the errors of source.h. */
enum err merged_begin(struct scans *scans, uint32_t part, uint64_t offset, bool reverse) MUST_CHECK;
bool merged_is_empty(const struct scans *scans);
/* It isn't empty. */
struct merged_event merged_first(const struct scans *scans, bool reverse);
/* Moves its next offsets into the source's empty cursor: one more than `count`, which tells where
 * the chunk ends. If the merge can't go on behind them, the cursor is no longer valid. */
void merged_take(struct scans *scans, struct source *source, uint64_t count);
/* Moves the cursor on to a place, if that is among its offsets. */
bool merged_skip_in_cursor(struct source *source, const struct log_place *place);
/* For struct source_ops: all events are neighbours. */
uint64_t merged_last_neighbour(struct scans *scans, const struct source *source, uint64_t count,
                               uint32_t event_bytes);

void merged_release(struct scans *scans);
