/* Yields the events of one part of the log in the order in which they are stored, by merging its
 * partitions' lists of offsets.
 *
 * All readers of a bucket share one merge. That is safe because their steps don't nest, and each
 * step begins the merge again. */
#pragma once

#include "bucketd/core/scan/postings.h"

/* An offset beyond all events of a part. */
#define MERGED_END UINT64_MAX

struct merged_event {
    uint32_t offset, partition;
    uint64_t sequence;
};

/* Begins a merge of the part's events from the offset on, or with `reverse` of those before it.
 * ERR_CHANGED: the part's index was rebuilt, so parts may have moved. The other errors are those of
 * source.h. */
enum err merged_begin(struct scans *scans, uint32_t part, uint64_t offset, bool reverse);
bool merged_is_empty(const struct scans *scans);
/* Returns the merge's next event. The merge must not be empty. */
struct merged_event merged_first(const struct scans *scans, bool reverse);
/* Moves the merge's next offsets into the source's empty cursor. It takes one more than `count`,
 * because that event tells where the next chunk begins. If the merge can't continue after them, the
 * cursor is marked as not valid. */
void merged_take(struct scans *scans, struct source *source, uint64_t count);
/* Moves the cursor to its first offset at or beyond the place. Returns false if it has none. */
bool merged_skip_in_cursor(struct source *source, const struct log_place *place);
/* The last_neighbour of struct source_ops, for sources whose events all lie next to each other. */
uint64_t merged_last_neighbour(struct scans *scans, const struct source *source, uint64_t count,
                               uint32_t event_bytes);

void merged_release(struct scans *scans);
