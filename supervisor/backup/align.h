/* Turns the points of a running node into one consistent cut, so that the events up to them are a
 * prefix of `$all`. A *point* is the last entry that a backup takes of a bucket's log. */
#pragma once

#include "bucketd/core/log/log.h"
#include "supervisor/backup/points.h"
#include "supervisor/operator/options.h"

struct alignment {
    uint64_t position;   /* the cut's position; 0: there is no cut */
    const char *why_not; /* the reason why there is none; a static string */
    struct points second;
};

/* Asks for the position and the second points, after the first points were taken. A failure
 * leaves the position 0, and may print a warning. */
void align_ask(const struct options *options, const struct config *config,
               const struct points *first, struct alignment *ret_alignment);
/* Moves the first points to the cut, or gives the cut up in the same way. `wal` describes the logs,
 * but for its `bucket`. */
void align_points(struct alignment *alignment, const char *dir, const struct wal_config *wal,
                  struct points *first);
void align_release(struct alignment *alignment);
