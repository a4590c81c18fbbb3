/* The source of all committed events of the bucket, by their positions. The old ones come first
 * (old.h). The others stand in the log in their order (merged.h).
 *
 * Only an event itself tells its stored position, so a search for one (seek.h) reads events. */
#pragma once

#include "bucketd/core/scan/fetch.h"

extern const struct source_ops ordered_source;

/* Makes it such a source, which sees the positions up to `reached`. */
void ordered_set_range(struct source *source, uint64_t from, uint64_t to, bool reverse,
                       uint64_t reached);

/* What the bucket keeps for such sources. */
void ordered_release(struct scans *scans);
