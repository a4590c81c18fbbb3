/* The source of all committed events of the bucket, in the global order, which is that of their
 * positions. Old events, which store no position, come first (old.h). The others lie in the log in
 * that order (merged.h).
 *
 * Only an event's own record has its position, so the search for one (seek.h) reads events. */
#pragma once

#include "bucketd/core/scan/fetch.h"

extern const struct source_ops ordered_source;

/* Makes `source` such a source for the inclusive range. It sees the positions up to `reached`. */
void ordered_set_range(struct source *source, uint64_t from, uint64_t to, bool reverse,
                       uint64_t reached);

/* Frees the state that all such sources of a bucket share. */
void ordered_release(struct scans *scans);
