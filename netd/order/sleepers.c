/* A reader's clues stay in the index while it keeps up, so an event that it wants costs no change
 * of the index. */
#include "netd/order/sleepers.h"

static void wake(struct sleeper *sleeper, uint64_t next, struct order_waiters *list);

bool sleeper_lie_down(struct sleepers *sleepers, struct sleeper *sleeper,
                      const struct filter *const filters[static 2], uint64_t next, uint64_t newest)
{
    if (!clues_have(&sleeper->clues)) {
        clues_add(&sleepers->clues, &sleeper->clues,
                  &(struct clue_wish){.filters = {filters[0], filters[1]},
                                      .partition = CLUES_ANY_PARTITION});
        sleeper->news = newest;
    }
    const uint64_t end = sleeper->range->to;
    if (sleeper->news >= next || end <= newest)
        return false;
    order_waiter_leave(sleeper->waiter);
    sleepers->end = LIST_EMPTY(&sleepers->asleep) ? end : min_u64(sleepers->end, end);
    sleeper->is_asleep = true;
    LIST_INSERT_HEAD(&sleepers->asleep, sleeper, link);
    return true;
}

uint64_t sleeper_from(const struct sleeper *sleeper, uint64_t next)
{
    const struct order_range *range = sleeper->range;
    return sleeper->is_asleep ? max_u64(range->from, min_u64(next, range->to + 1)) : range->from;
}

void sleeper_get_up(struct sleeper *sleeper, uint64_t next)
{
    if (!sleeper->is_asleep)
        return;
    sleeper->range->from = sleeper_from(sleeper, next);
    sleeper->is_asleep = false;
    LIST_REMOVE(sleeper, link);
}

void sleeper_leave(struct sleepers *sleepers, struct sleeper *sleeper, uint64_t next)
{
    sleeper_get_up(sleeper, next);
    clues_remove(&sleepers->clues, &sleeper->clues);
}

void sleepers_wake_found(struct sleepers *sleepers, uint64_t next, uint64_t newest,
                         struct order_waiters *list)
{
    for (struct clue_set *set; (set = clues_take_found(&sleepers->clues)) != NULL;) {
        struct sleeper *sleeper = (struct sleeper *)set;
        sleeper->news = max_u64(sleeper->news, newest);
        if (sleeper->is_asleep)
            wake(sleeper, next, list);
    }
}

void sleepers_wake_all(struct sleepers *sleepers, uint64_t next, struct order_waiters *list)
{
    while (!LIST_EMPTY(&sleepers->asleep))
        wake(LIST_FIRST(&sleepers->asleep), next, list);
}

static void wake(struct sleeper *sleeper, uint64_t next, struct order_waiters *list)
{
    sleeper_get_up(sleeper, next);
    order_waiter_join(sleeper->waiter, list);
}
