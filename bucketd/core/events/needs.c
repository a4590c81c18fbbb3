/* A group of the stream knows its events by version, and the others by sequence. Events are read to
 * get from one to the other. */
#include "bucketd/core/events/needs.h"

#include "bucketd/core/events/events.h"

/* Pending events that one question reads. Further ones may be of the stream, and count as that. */
#define READS_MAX 2000U

/* All events from these on may be needed. */
struct limits {
    uint64_t version, sequence;
    uint32_t reads;
};

static enum err limit_by_chain(struct events *events, const struct needs *needs,
                               const struct chain *chain, uint64_t first, struct limits *limits);

static const struct chain *next_chain(const struct needs *needs, const struct chain *after)
{
    return chains_of_stream(needs->groups, needs->partition, needs->key, needs->stream, after);
}

enum err needs_begin(struct events *events, struct needs *needs)
{
    needs->groups = ledger_newest(events->derived->ledger, events->env->ops->now_ns(events->env));
    needs->version = needs->sequence = UINT64_MAX;
    if (needs->groups == NULL)
        return ERR_READ;
    for (const struct chain *chain = NULL; (chain = next_chain(needs, chain)) != NULL;) {
        if (!group_is_ordered(chain->group))
            needs->version = min_u64(needs->version, chain->part->next);
    }
    size_t first = 0;
    const size_t count = groups_of_virtual_keys(needs->groups, &first);
    for (size_t i = first; i < first + count; i++) {
        const struct group *group = groups_at(needs->groups, i);
        if (group_is_ordered(group) && group_may_show(group, needs->partition, needs->stream))
            needs->sequence =
                min_u64(needs->sequence, group_find_part(group, needs->partition)->next);
    }
    return ERR_OK;
}

bool needs_has_own_group(struct events *events, struct needs needs)
{
    return needs_begin(events, &needs) == ERR_OK && needs.version != UINT64_MAX;
}

bool needs_schedule(struct events *events, uint32_t partition, struct span stream)
{
    struct timer_table *table = events_timers(events);
    if (timer_table_backlog(table) > 0)
        timer_table_catch_up(table, UINT64_MAX);
    return timer_table_schedule(table, partition, stream) != NULL;
}

enum err needs_limit(struct events *events, const struct needs *needs, uint64_t first,
                     uint64_t stored, uint64_t *end)
{
    struct limits limits = {.version = min_u64(*end, needs->version), .sequence = needs->sequence};
    enum err err = ERR_OK;
    for (const struct chain *chain = NULL;
         err == ERR_OK && first < limits.version && (chain = next_chain(needs, chain)) != NULL;) {
        if (!PLANTED(events->config, PLANT_PENDING_NOT_NEEDED))
            err = limit_by_chain(events, needs, chain, first, &limits);
    }
    if (err == ERR_OK && limits.sequence != UINT64_MAX) {
        struct bisection range = {needs->partition, needs->key, needs->stream, first,
                                  min_u64(limits.version, stored)};
        err = bisect_by_sequence(events, &range, limits.sequence);
        limits.version = range.low;
    }
    if (err == ERR_OK)
        *end = max_u64(min_u64(first, *end), min_u64(limits.version, *end));
    return err;
}

/* Events that were trimmed may still be pending, and hold nothing up. */
static enum err limit_by_chain(struct events *events, const struct needs *needs,
                               const struct chain *chain, uint64_t first, struct limits *limits)
{
    if (!group_is_ordered(chain->group)) {
        const uint32_t i = part_seek(chain->part, first);
        if (i < chain->part->count)
            limits->version = min_u64(limits->version, chain->part->events[i].number);
        return ERR_OK;
    }
    if (!group_may_show(chain->group, needs->partition, needs->stream))
        return ERR_OK;
    for (const struct pending *pending = chain_next_event(chain, NULL);
         pending != NULL && pending->number < limits->sequence;
         pending = chain_next_event(chain, pending)) {
        struct event_view event;
        if (limits->reads++ < READS_MAX) {
            const enum err err = query_read(events, needs->partition, needs->key, (struct span){0},
                                            pending->number, &event);
            if (err != ERR_OK)
                return err;
            pager_found(events->scans.pager, limits->reads);
            if (!span_equal(event.stream, needs->stream) || event.version < first)
                continue;
        }
        limits->sequence = pending->number;
    }
    return ERR_OK;
}

enum err needs_event(struct events *events, const struct needs *needs, uint64_t version,
                     uint64_t stored, const struct group *acknowledging, bool *ret_is_needed)
{
    struct event_view event = {.sequence = UINT64_MAX - 1};
    if (version < needs->version && version < stored && needs->sequence != UINT64_MAX) {
        const enum err err =
            query_read(events, needs->partition, needs->key, needs->stream, version, &event);
        if (err != ERR_OK)
            return err;
    }
    bool is_needed =
        version >= needs->version || event.sequence >= needs->sequence ||
        (version + 1 == stored && needs_schedule(events, needs->partition, needs->stream));
    for (const struct chain *chain = NULL;
         !is_needed && (chain = next_chain(needs, chain)) != NULL;) {
        const uint64_t number = group_is_ordered(chain->group) ? event.sequence : version;
        is_needed = chain->group != acknowledging && part_find(chain->part, number) != NULL &&
                    !PLANTED(events->config, PLANT_PENDING_NOT_NEEDED);
    }
    *ret_is_needed = is_needed;
    return ERR_OK;
}
