/* Readers with filters that have all merged events of the live hub. New events cost nothing for
 * them: they sleep until one arrives that they want, and only then move over the others. Pure. */
#pragma once

#include "netd/order/history.h"
#include "proto/clues.h"

/* One reader. It sets `range` and `waiter`; the rest begins as zero. */
struct sleeper {
    struct clue_set clues; /* first: the index leads here */
    struct order_range *range;
    struct order_waiter *waiter;

    uint64_t news; /* it wants no event above this that has arrived */
    bool is_asleep;
    LIST_ENTRY(sleeper) link;
};

/* Zeroed is empty. */
struct sleepers {
    struct clues clues; /* also of those that are awake for a moment */
    LIST_HEAD(, sleeper) asleep;
    uint64_t end; /* no range of these ends before it */
};

/* In all of these, the hub has merged the events below `next`, and none above `newest` has arrived.
 */

/* False: an event may be on its way that the reader must see, so it has to wait for the merge. */
bool sleeper_lie_down(struct sleepers *sleepers, struct sleeper *sleeper,
                      const struct filter *const filters[static 2], uint64_t next, uint64_t newest);
/* Where the reader goes on, whether it sleeps or not. */
uint64_t sleeper_from(const struct sleeper *sleeper, uint64_t next);
/* Moves its range there. These two do nothing where there is nothing to do. */
void sleeper_get_up(struct sleeper *sleeper, uint64_t next);
/* It won't be back soon. */
void sleeper_leave(struct sleepers *sleepers, struct sleeper *sleeper, uint64_t next);

/* Events up to `newest` have arrived, and sleepers->clues has looked at them as one batch. Those
 * who want one join the list. */
void sleepers_wake_found(struct sleepers *sleepers, uint64_t next, uint64_t newest,
                         struct order_waiters *list);
void sleepers_wake_all(struct sleepers *sleepers, uint64_t next, struct order_waiters *list);

/* Some range may end at or before this position. */
static inline bool sleepers_may_end(const struct sleepers *sleepers, uint64_t position)
{
    return !LIST_EMPTY(&sleepers->asleep) && sleepers->end <= position;
}
