/* Keeps the sleeping readers' filters in an index of clues (proto/clues.h), so a new event costs
 * one lookup, however many readers sleep.
 *
 * No event that a reader may want has arrived above its `news`.
 * 1. A reader falls asleep only if no unmerged event may be for it: reader->news is below `next`.
 * 2. Each arriving event that may be for it raises reader->news, and wakes it.
 * 3. A reader that wakes moves its range up to `next` at once. By 1 and 2, it skips only events
 *    that its filters reject.
 *
 * A reader's clues stay in the index while it keeps up, so a wanted event doesn't change the
 * index. */
#include "netd/order/idle_readers.h"

static void wake(struct idle_reader *reader, uint64_t next, struct order_waiters *list);

bool idle_reader_sleep(struct idle_readers *readers, struct idle_reader *reader,
                       const struct filter *const filters[static 2], uint64_t next, uint64_t newest)
{
    if (!clues_have(&reader->clues)) {
        clues_add(&readers->clues, &reader->clues,
                  &(struct clue_wish){.filters = {filters[0], filters[1]},
                                      .partition = CLUES_ANY_PARTITION});
        reader->news = newest;
    }
    const uint64_t end = reader->range->to;
    if (reader->news >= next || end <= newest)
        return false;
    order_waiter_leave(reader->waiter);
    readers->end = LIST_EMPTY(&readers->asleep) ? end : min_u64(readers->end, end);
    reader->is_asleep = true;
    LIST_INSERT_HEAD(&readers->asleep, reader, link);
    return true;
}

uint64_t idle_reader_from(const struct idle_reader *reader, uint64_t next)
{
    const struct order_range *range = reader->range;
    return reader->is_asleep ? max_u64(range->from, min_u64(next, range->to + 1)) : range->from;
}

void idle_reader_resume(struct idle_reader *reader, uint64_t next)
{
    if (!reader->is_asleep)
        return;
    reader->range->from = idle_reader_from(reader, next);
    reader->is_asleep = false;
    LIST_REMOVE(reader, link);
}

void idle_reader_leave(struct idle_readers *readers, struct idle_reader *reader, uint64_t next)
{
    idle_reader_resume(reader, next);
    clues_remove(&readers->clues, &reader->clues);
}

void idle_readers_wake_found(struct idle_readers *readers, uint64_t next, uint64_t newest,
                             struct order_waiters *list)
{
    for (struct clue_set *set; (set = clues_take_found(&readers->clues)) != NULL;) {
        struct idle_reader *reader = (struct idle_reader *)set;
        reader->news = max_u64(reader->news, newest);
        if (reader->is_asleep)
            wake(reader, next, list);
    }
}

void idle_readers_wake_all(struct idle_readers *readers, uint64_t next, struct order_waiters *list)
{
    while (!LIST_EMPTY(&readers->asleep))
        wake(LIST_FIRST(&readers->asleep), next, list);
}

static void wake(struct idle_reader *reader, uint64_t next, struct order_waiters *list)
{
    idle_reader_resume(reader, next);
    order_waiter_join(reader->waiter, list);
}
