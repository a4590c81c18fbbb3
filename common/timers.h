/* A heap of timers that their owners embed. Setting and cancelling one take logarithmic time, and
 * timers that aren't due cost nothing. Pure. */
#pragma once

#include "common/buf.h"

/* Zeroed but for `fire`, it isn't set. It must not move while it is. */
struct timer {
    /* It isn't set any more. It may be freed, or set again for a later time than now_ns.
     * Only timers_fire calls it. */
    void (*fire)(struct timer *timer, uint64_t now_ns);
    uint64_t at_ns;
    size_t place; /* in the heap + 1; 0: none */
};

/* Zeroed is empty. */
struct timers {
    struct buf heap; /* struct timer * */
};

static inline bool timers_are_set(const struct timers *timers)
{
    return timers->heap.len > 0;
}

/* The earliest one; NULL: none is set. */
static inline struct timer *timers_first(const struct timers *timers)
{
    return timers_are_set(timers) ? BUF_ITEMS(struct timer *, &timers->heap)[0] : NULL;
}

/* In place of its earlier time. UINT64_MAX cancels it. */
void timers_set(struct timers *timers, struct timer *timer, uint64_t at_ns);
/* Fires those that are due, the earliest first. Returns the next time, or UINT64_MAX. */
uint64_t timers_fire(struct timers *timers, uint64_t now_ns);
/* Touches no timer. */
void timers_release(struct timers *timers);
