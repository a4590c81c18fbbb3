/* Finds a position in the log. That needs no index, because the log is sorted by the stored
 * positions, and its old events come first. The search bisects the segments by their checkpoints,
 * and then the events of one segment. Landmarks, which earlier readers have left, narrow it down
 * beforehand: a reader that pages starts where its last chunk has ended, or close to that. */
#pragma once

#include "bucketd/core/scan/fetch.h"

/* Narrows the bracket until no event that can be read lies within it, or until one of its sides is
 * exact. Its landmarks may be of an earlier search for any position. ERR_AGAIN: it keeps what was
 * learnt. ERR_CHANGED: an index was rebuilt, so parts may have moved; search again. */
enum err seek_position(struct scans *scans, uint64_t position, struct bracket *bracket) MUST_CHECK;

/* No event lies between the position and this side, whatever damage there is. */
static inline bool seek_is_right_below(const struct bracket *bracket, uint64_t position)
{
    return bracket->below.position == position - 1;
}
static inline bool seek_is_right_above(const struct bracket *bracket, uint64_t position)
{
    return bracket->above.position == position;
}
/* From which side a scan begins. Where the position falls into damage, it runs into that. */
static inline bool seek_starts_below(const struct bracket *bracket, uint64_t position, bool reverse)
{
    return reverse ? seek_is_right_below(bracket, position)
                   : !seek_is_right_above(bracket, position);
}

/* Reads one event for its landmark. */
enum err seek_probe(struct scans *scans, uint32_t part, uint32_t offset,
                    struct landmark *ret_landmark) MUST_CHECK;
/* Keeps the landmark of a committed event for later searches. */
void seek_remember(struct scans *scans, struct landmark landmark);
