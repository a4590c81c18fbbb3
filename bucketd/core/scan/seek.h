/* Finds where a position lies in the log. That needs no index of positions, because the log is
 * sorted by them: old events, which store none, come first. The result is a bracket (source.h): the
 * closest readable events below the position, and at or above it. seek.c has the algorithm. */
#pragma once

#include "bucketd/core/scan/fetch.h"

/* Narrows the bracket until no readable event lies strictly inside it, or until one side is exact
 * (see the next two functions). The bracket may hold seek points from an earlier search for any
 * position. ERR_AGAIN: the bracket keeps what was learnt. ERR_CHANGED: an index was rebuilt, so
 * parts may have moved, and the caller must search again. */
enum err seek_position(struct scans *scans, uint64_t position, struct bracket *bracket);

/* The next two functions return true if that side is exact: its position is adjacent or equal, so
 * no event lies between it and the position, not even a corrupt one. */
static inline bool seek_is_right_below(const struct bracket *bracket, uint64_t position)
{
    return bracket->below.position == position - 1;
}
static inline bool seek_is_right_above(const struct bracket *bracket, uint64_t position)
{
    return bracket->above.position == position;
}
/* Returns true if a scan must begin at the lower side. A scan begins at the far side only if that
 * is exact. Otherwise it starts before the bracket, so that it reports any corrupt event inside. */
static inline bool seek_starts_below(const struct bracket *bracket, uint64_t position, bool reverse)
{
    return reverse ? seek_is_right_below(bracket, position)
                   : !seek_is_right_above(bracket, position);
}

/* Reads one event, and returns its seek point. */
enum err seek_probe(struct scans *scans, uint32_t part, uint32_t offset,
                    struct seek_point *ret_seek_point);
/* Caches the seek point for later searches. Its event must be committed, and store a position. */
void seek_remember(struct scans *scans, struct seek_point point);
/* Asserts that the cached seek points are of committed events, and in the order of the log. */
void seek_check_invariants(const struct scans *scans);
