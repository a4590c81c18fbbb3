/* Yields a bucket's old events in the global order, for ordered.c. Their computed positions
 * (position_of_old) sort by sequence and then by partition, so the partitions take turns. */
#pragma once

#include "bucketd/core/scan/fetch.h"
#include "common/merge.h"

struct old_events {
    /* one for each slot; NULL until the first read of old events */
    struct old_partition *partitions;
    bool ends_known; /* Each partition's `end` is known, while segments->moves equals `moves`. */
    uint64_t moves;
    /* The next two fields are valid only within the current step. */
    struct merge merge;   /* The heap's sources are slots, and its keys are positions. */
    struct source source; /* the source of the partition at the heap's top */
};

void old_release(struct old_events *old);

/* Works as a source's seek, and also prepares the fetcher. ERR_NOTFOUND: the range has no further
 * old event. ERR_CHANGED: the caller must call it again. */
enum err old_seek(struct scans *scans, struct old_events *old, struct fetcher *fetcher,
                  struct source *source);
/* Returns ERR_CORRUPT unless the fetched event is the source's current one. */
enum err old_check(struct old_events *old, const struct source *source,
                   const struct event_view *event);
/* Works as a source's skip_to_names, within the partition of the current event. */
enum err old_skip_to_names(struct scans *scans, struct old_events *old, struct source *source,
                           const struct span *names, uint32_t name_count);
/* Works as a source's skip_to_place, within the partition of the current event. */
enum err old_skip(struct scans *scans, struct old_events *old, struct source *source,
                  const struct log_place *place);
