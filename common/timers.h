/* A heap of timers that their owners embed. Setting and cancelling one take logarithmic time, and
 * timers that aren't due cost nothing. Pure. */
#pragma once

#include "common/buf.h"

/* A timer starts zeroed except for `fire`. It must not move while it is set. */
struct timer {
    /* Called only by timers_fire, which has unset the timer. The callback may free it, or set it
     * again for a time after now_ns. */
    void (*fire)(struct timer *timer, uint64_t now_ns);
    uint64_t at_ns;
    size_t place; /* the index in the heap + 1; 0 if the timer isn't set */
};

/* A zeroed struct has no timers. */
struct timers {
    struct buf heap; /* struct timer * */
};

static inline bool timers_are_set(const struct timers *timers)
{
    return timers->heap.len > 0;
}

/* Returns the earliest timer, or NULL if none is set. */
static inline struct timer *timers_first(const struct timers *timers)
{
    return timers_are_set(timers) ? BUF_ITEMS(struct timer *, &timers->heap)[0] : NULL;
}

/* Sets or reschedules a timer. A time of UINT64_MAX cancels it. */
void timers_set(struct timers *timers, struct timer *timer, uint64_t at_ns);
/* Fires the due timers, the earliest first. Returns when the next one is due, or UINT64_MAX. */
uint64_t timers_fire(struct timers *timers, uint64_t now_ns);
/* Frees the heap without accessing its timers. */
void timers_release(struct timers *timers);
