/* A source of the kind SOURCE_ORDER: all committed events of the bucket, by their positions. The
 * old ones come first (old.h). The others stand in the log in their order, which a merge of the
 * partitions' lists of offsets gives.
 *
 * Only an event itself tells its stored position. So `at` is a bound until the event at hand is
 * read, and a search for it (seek.h) reads events. These functions stand in for those of source.h,
 * and have the same errors. They work within one step of a reader at a time. */
#pragma once

#include "bucketd/core/scan/fetch.h"

/* It sees the positions up to `reached`. */
void ordered_set_range(struct source *source, uint64_t from, uint64_t to, bool reverse,
                       uint64_t reached);

/* As source_seek, for fetcher->count events. Prepares the fetcher for them. */
enum err ordered_seek(struct scans *scans, struct fetcher *fetcher,
                      struct source *source) MUST_CHECK;
/* The event at hand was read: `at` moves to it. ERR_NOTFOUND: it is beyond the range. ERR_CHANGED:
 * the source has come to the old events, and must seek again. */
enum err ordered_arrive(struct scans *scans, struct source *source,
                        const struct event_view *event) MUST_CHECK;
/* As source_skip_to_names. *ret_ways: so many partitions skip one by one. */
enum err ordered_skip_to_names(struct scans *scans, struct source *source, const struct span *names,
                               uint32_t name_count, uint32_t *ret_ways) MUST_CHECK;
/* As share_skip. ERR_NOTFOUND: it stands at an event that must be read now. */
enum err ordered_skip(struct scans *scans, struct source *source,
                      const struct log_place *place) MUST_CHECK;
/* The step ends. */
void ordered_leave(struct scans *scans, const struct source *source);

/* What the bucket keeps for such sources. */
void ordered_release(struct scans *scans);
