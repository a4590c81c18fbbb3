/* The events that store no position, in the order of their computed ones (position_of_old): the
 * partitions take turns. Each is read by a source of its own kind. For ordered.c. */
#pragma once

#include "bucketd/core/scan/fetch.h"
#include "common/merge.h"

struct old_events {
    struct old_partition *partitions; /* by slot; NULL: nobody has asked for old events yet */
    bool ends_known;                  /* and valid until parts move */
    uint64_t moves;
    /* Of the step at hand. */
    struct merge merge;   /* of slots, by position */
    struct source source; /* of the first one's partition */
};

void old_release(struct old_events *old);

/* As a source's seek; also prepares the fetcher. ERR_NOTFOUND: the range has no further old event.
 * ERR_CHANGED: call it again. */
enum err old_seek(struct scans *scans, struct old_events *old, struct fetcher *fetcher,
                  struct source *source) MUST_CHECK;
/* ERR_CORRUPT: this isn't the event at hand. */
enum err old_check(struct old_events *old, const struct source *source,
                   const struct event_view *event) MUST_CHECK;
/* As a source's skip_to_names, within the partition of the event at hand. */
enum err old_skip_to_names(struct scans *scans, struct old_events *old, struct source *source,
                           const struct span *names, uint32_t name_count) MUST_CHECK;
/* As its skip_to_place, likewise. */
enum err old_skip(struct scans *scans, struct old_events *old, struct source *source,
                  const struct log_place *place) MUST_CHECK;
