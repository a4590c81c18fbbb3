/* Walks backwards through a bucket's committed events, some at a time, by what the indexes know.
 *
 * A walk stands at an event, not at an offset: replicas have the same events in the same order,
 * but in other places of other files. So a walk can go on at any replica. */
#pragma once

#include "bucketd/core/events/events.h"

struct place {
    uint32_t partition;
    uint64_t need; /* the event's sequence + 1; 0: there is no such event */
};

/* Events that stand together in one part of a segment. */
struct window {
    uint32_t part;        /* after an error: the one that can't be read */
    uint32_t top;         /* the position of the newest one */
    struct buf positions; /* uint32_t, in any order */
    struct place before;  /* the next event of the walk */
};

/* Sets `part` and `top` to an event, which is committed. */
enum err window_open(struct events *events, struct window *window, struct place place) MUST_CHECK;
/* Sets `before` to the last event before this offset in `part`, or in an earlier part. */
enum err window_close(struct events *events, struct window *window, uint64_t offset) MUST_CHECK;
/* Lists the events from this offset up to `top`, and closes the window before them. */
enum err window_fill(struct events *events, struct window *window, uint64_t offset) MUST_CHECK;
/* How many thousandths of the log lie before `top`, roughly. */
uint64_t window_left(const struct events *events, const struct window *window);
