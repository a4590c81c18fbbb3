/* Computes a stream's acknowledgement floor.
 *
 * A group on the stream itself numbers events by version, so its floor is known at once. An ordered
 * group numbers them by their sequence in the partition. Events are read to convert a sequence into
 * a version.
 *
 * A chain of its pending events (groups/chains.h) may mix several streams. A walk reads the chain's
 * events in turn, and leaps over long stretches of other streams. Its cost thus depends on the
 * stream in question, and not on the others' backlog.
 *
 * The invariant is that the floor may be too low, but never too high: in doubt, an event stays. */
#include "bucketd/core/events/ack_floor.h"

#include "bucketd/core/events/events.h"

/* One call reads at most this many pending events. Any further one counts as the stream's own. */
#define READS_MAX 2000U

static enum err limit_by_chain(struct events *events, const struct chain *chain,
                               struct bisection *unneeded, uint32_t *reads);

static const struct chain *next_chain(const struct ack_floor *floor, const struct chain *after)
{
    return chains_of_stream(floor->groups, floor->partition, floor->key, floor->stream, after);
}

enum err ack_floor_begin(struct events *events, struct ack_floor *floor)
{
    floor->groups = ledger_newest(events->derived->ledger, events->env->ops->now_ns(events->env));
    floor->version = floor->sequence = UINT64_MAX;
    if (floor->groups == NULL)
        return ERR_READ;
    for (const struct chain *chain = NULL; (chain = next_chain(floor, chain)) != NULL;) {
        if (!group_is_ordered(chain->group))
            floor->version = min_u64(floor->version, chain->part->next);
    }
    size_t first = 0;
    const size_t count = groups_of_virtual_keys(floor->groups, &first);
    for (size_t i = first; i < first + count; i++) {
        const struct group *group = groups_at(floor->groups, i);
        if (group_is_ordered(group) && group_may_show(group, floor->partition, floor->stream))
            floor->sequence =
                min_u64(floor->sequence, group_find_part(group, floor->partition)->next);
    }
    return ERR_OK;
}

bool ack_floor_has_own_group(struct events *events, struct ack_floor floor)
{
    return ack_floor_begin(events, &floor) == ERR_OK && floor.version != UINT64_MAX;
}

bool ack_floor_keeps_schedule(struct events *events, uint32_t partition, struct span stream)
{
    struct timer_table *table = events_timers(events);
    if (timer_table_backlog(table) > 0)
        timer_table_catch_up(table, UINT64_MAX);
    return timer_table_schedule(table, partition, stream) != NULL;
}

/* The versions from `stored` on belong to the current transaction, so they can't be read yet. */
enum err ack_floor_limit(struct events *events, const struct ack_floor *floor, uint64_t first,
                         uint64_t stored, uint64_t *end)
{
    const struct bisection all = {floor->partition, floor->key, floor->stream, first,
                                  min_u64(*end, floor->version)};
    struct bisection unneeded = all;
    enum err err = ERR_OK;
    if (floor->sequence != UINT64_MAX) {
        struct bisection reached = all;
        reached.high = min_u64(all.high, stored);
        err = bisect_by_sequence(events, &reached, floor->sequence);
        unneeded.high = reached.low;
    }
    uint32_t reads = 0;
    for (const struct chain *chain = NULL;
         err == ERR_OK && first < unneeded.high && (chain = next_chain(floor, chain)) != NULL;) {
        err = limit_by_chain(events, chain, &unneeded, &reads);
    }
    if (err == ERR_OK)
        *end = min_u64(*end, max_u64(first, unneeded.high));
    return err;
}

/* Lowers unneeded->high to the lowest version in that range that is pending in the chain. A trimmed
 * event lies below the range, so it doesn't count even if it is still pending. */
static enum err limit_by_chain(struct events *events, const struct chain *chain,
                               struct bisection *unneeded, uint32_t *reads)
{
    if (!group_is_ordered(chain->group)) {
        const uint32_t i = part_seek(chain->part, unneeded->low);
        if (i < chain->part->count)
            unneeded->high = min_u64(unneeded->high, chain->part->events[i].number);
        return ERR_OK;
    }
    if (!group_may_show(chain->group, unneeded->partition, unneeded->stream))
        return ERR_OK;
    struct bisection left = *unneeded;
    const struct pending *pending = chain_next_event(chain, NULL);
    while (pending != NULL && *reads < READS_MAX) {
        struct event_view event;
        enum err err =
            query_read(events, left.partition, left.key, (struct span){0}, pending->number, &event);
        if (err != ERR_OK)
            return err;
        pager_found(events->scans.pager, ++*reads);
        if (span_equal(event.stream, left.stream) && event.version >= unneeded->low) {
            unneeded->high = min_u64(unneeded->high, event.version);
            return ERR_OK;
        }
        if (*reads % ACK_FLOOR_LEAP_AFTER == 0)
            err = ack_floor_leap(events, chain, &left, &pending);
        else
            pending = chain_next_event(chain, pending);
        if (err != ERR_OK)
            return err;
    }
    if (pending == NULL)
        return ERR_OK;
    /* The reads are used up. Every event from this sequence on counts as needed. */
    const enum err err = bisect_by_sequence(events, &left, pending->number);
    unneeded->high = left.low;
    return err;
}

enum err ack_floor_leap(struct events *events, const struct chain *chain,
                        struct bisection *versions, const struct pending **pending)
{
    struct bisection behind = *versions;
    struct event_view event = {.sequence = NO_PENDING};
    enum err err = bisect_by_sequence(events, &behind, (*pending)->number + 1);
    if (err == ERR_OK && behind.low < versions->high)
        err = query_read(events, behind.partition, behind.key, behind.stream, behind.low, &event);
    if (err != ERR_OK)
        return err;
    versions->low = behind.low;
    *pending = chain_seek(chain, event.sequence);
    return ERR_OK;
}

enum err ack_floor_keeps_event(struct events *events, const struct ack_floor *floor,
                               uint64_t version, uint64_t stored, const struct group *acknowledging,
                               bool *ret_is_needed)
{
    struct event_view event = {.sequence = UINT64_MAX - 1};
    if (version < floor->version && version < stored && floor->sequence != UINT64_MAX) {
        const enum err err =
            query_read(events, floor->partition, floor->key, floor->stream, version, &event);
        if (err != ERR_OK)
            return err;
    }
    bool is_needed = version >= floor->version || event.sequence >= floor->sequence ||
                     (version + 1 == stored &&
                      ack_floor_keeps_schedule(events, floor->partition, floor->stream));
    for (const struct chain *chain = NULL;
         !is_needed && (chain = next_chain(floor, chain)) != NULL;) {
        const uint64_t number = group_is_ordered(chain->group) ? event.sequence : version;
        is_needed = chain->group != acknowledging && part_find(chain->part, number) != NULL;
    }
    *ret_is_needed = is_needed;
    return ERR_OK;
}
