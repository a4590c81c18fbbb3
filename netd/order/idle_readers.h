/* Readers with filters that have all merged events of the live hub. New events cost nothing for
 * them: they sleep until one arrives that they want, and only then move over the others. Pure. */
#pragma once

#include "netd/order/merged_scan.h"
#include "proto/clues.h"

/* One reader. It sets `range` and `waiter`; the rest begins as zero. */
struct idle_reader {
    struct clue_set clues; /* first: the index leads here */
    struct order_range *range;
    struct order_waiter *waiter;

    uint64_t news; /* it wants no event above this that has arrived */
    bool is_asleep;
    LIST_ENTRY(idle_reader) link;
};

/* Zeroed is empty. */
struct idle_readers {
    struct clues clues; /* also of those that are awake for a moment */
    LIST_HEAD(, idle_reader) asleep;
    uint64_t end; /* no range of these ends before it */
};

/* In all of these, the hub has merged the events below `next`, and none above `newest` has arrived.
 */

/* False: an event may be on its way that the reader must see, so it has to wait for the merge. */
bool idle_reader_sleep(struct idle_readers *readers, struct idle_reader *reader,
                       const struct filter *const filters[static 2], uint64_t next,
                       uint64_t newest);
/* Where the reader goes on, whether it sleeps or not. */
uint64_t idle_reader_from(const struct idle_reader *reader, uint64_t next);
/* Moves the start of its range there. Does nothing unless the reader sleeps. */
void idle_reader_resume(struct idle_reader *reader, uint64_t next);
/* Also removes the reader's filters from the index: for a reader that won't be idle again soon. */
void idle_reader_leave(struct idle_readers *readers, struct idle_reader *reader, uint64_t next);

/* Events up to `newest` have arrived, and readers->clues has looked at them as one batch. Those
 * who want one join the list. */
void idle_readers_wake_found(struct idle_readers *readers, uint64_t next, uint64_t newest,
                             struct order_waiters *list);
void idle_readers_wake_all(struct idle_readers *readers, uint64_t next, struct order_waiters *list);

/* Some range may end at or before this position. */
static inline bool idle_readers_may_end(const struct idle_readers *readers, uint64_t position)
{
    return !LIST_EMPTY(&readers->asleep) && readers->end <= position;
}
