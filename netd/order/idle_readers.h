/* Lets filtered readers sleep once they have all merged events of the live hub (live.h). New events
 * cost such a reader nothing: it sleeps until one arrives that it may want, and only then moves
 * over the others. The module is pure. */
#pragma once

#include "netd/order/merged_scan.h"
#include "proto/clues.h"

/* One reader. Its owner sets `range` and `waiter`, and zeroes the rest. */
struct idle_reader {
    struct clue_set clues; /* The index returns this first member for the struct. */
    struct order_range *range;
    struct order_waiter *waiter;

    uint64_t news; /* No event that it may want has arrived above this position. */
    bool is_asleep;
    LIST_ENTRY(idle_reader) link;
};

/* A zeroed struct is empty. */
struct idle_readers {
    /* the index of filters, including those of readers that are briefly awake */
    struct clues clues;
    LIST_HEAD(, idle_reader) asleep;
    uint64_t end; /* No sleeping reader's range ends before this position. */
};

/* All functions below are told that the hub has merged the events below `next`, and that no event
 * above `newest` has arrived. */

/* Puts the reader to sleep. Returns false if an event that it must see may have arrived but isn't
 * merged yet, so that it has to wait for the merge. */
bool idle_reader_sleep(struct idle_readers *readers, struct idle_reader *reader,
                       const struct filter *const filters[static 2], uint64_t next,
                       uint64_t newest);
/* Returns the position at which the reader continues, whether it sleeps or not. */
uint64_t idle_reader_from(const struct idle_reader *reader, uint64_t next);
/* Ends the reader's sleep, and moves the start of its range to that position. Does nothing unless
 * it sleeps. */
void idle_reader_resume(struct idle_reader *reader, uint64_t next);
/* Does the same, and removes the reader's filters from the index. This is for a reader that won't
 * be idle again soon. */
void idle_reader_leave(struct idle_readers *readers, struct idle_reader *reader, uint64_t next);

/* Reports that the events up to `newest` have arrived, and that readers->clues has looked at them
 * as one batch. The waiters of the readers that may want one join the list. */
void idle_readers_wake_found(struct idle_readers *readers, uint64_t next, uint64_t newest,
                             struct order_waiters *list);
void idle_readers_wake_all(struct idle_readers *readers, uint64_t next, struct order_waiters *list);

/* Returns true if some sleeping reader's range may end at or before this position. */
static inline bool idle_readers_may_end(const struct idle_readers *readers, uint64_t position)
{
    return !LIST_EMPTY(&readers->asleep) && readers->end <= position;
}
