/* Makes one consistent cut of the points of a running node: the events up to them are then a
 * beginning of `$all`.
 *
 * The first points are taken, then EPOSITION, then the second points. What a first point covers was
 * caused by events at or below that position, and the second points cover all those events. So each
 * log ends at its first point or at its last transaction that begins at or below the position,
 * whichever is later. */
#pragma once

#include "bucketd/core/log/log.h"
#include "supervisor/backup/points.h"
#include "supervisor/operator/options.h"

struct alignment {
    uint64_t position;   /* 0: there is no cut ... */
    const char *why_not; /* ... for this reason; static */
    struct points second;
};

/* After the first points were taken. Never switches positions on. What goes wrong is a warning on
 * stderr, and leaves the position 0. */
void align_ask(const struct options *options, const struct config *config,
               const struct points *first, struct alignment *ret_alignment);
/* Moves the first points to the cut, or gives the cut up as above. wal: but for `bucket`. */
void align_points(struct alignment *alignment, const char *dir, const struct wal_config *wal,
                  struct points *first);
void align_release(struct alignment *alignment);
