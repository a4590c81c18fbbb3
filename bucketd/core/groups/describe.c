/* Reports on consumer groups for clients and operators: the list of pending events, and the figures
 * of a group and its consumers. Nothing here changes a group.
 *
 * Each pending event counts in exactly one figure: as parked, as lag, or as pending. Lag has the
 * events that were never delivered. It also has the stalled ones, which no claim can get, although
 * their consumer may still acknowledge them.
 *
 * Clients see parked events as those of a consumer named GROUP_PARKED. */
#include "bucketd/core/groups/rules.h"

#include <stdlib.h>

#include "bucketd/core/groups/reasons.h"
#include "common/assert.h"

static uint64_t idle_ms_of(const struct decision *decision, const struct part *part,
                           const struct pending *event);
static bool is_listed(const struct decision *decision, const struct pending *event);
static struct span holder_name(const struct group *group, uint32_t holder);
static void pack_consumers(const struct group *group, uint64_t parked, uint64_t now_ns,
                           struct buf *out);
static uint32_t *count_stalled(const struct group *group);

/* Answers XPENDING for the range between the request's two places, without the second. With
 * GROUP_OWN, it lists only the named consumer's events. */
void rules_list(struct decision *decision)
{
    const struct group *group = decision->group;
    struct span ends = decision->req->places;
    struct group_place from, to;
    uint64_t left = place_next(&ends, &from) && place_next(&ends, &to) ? decision->req->count : 0;
    for (uint32_t i = 0; left > 0 && i < group->part_count; i++) {
        const struct part *part = &group->parts[i];
        if (part->partition < from.partition)
            continue;
        uint32_t k = part->partition == from.partition ? part_seek(part, from.number) : 0;
        for (; left > 0 && k < part->count; k++) {
            const struct pending *event = &part->events[k];
            struct group_place place = {part->partition, event->number};
            if (place_compare(&place, &to) >= 0)
                return;
            if (!is_listed(decision, event))
                continue;
            uint64_t idle_ms = idle_ms_of(decision, part, event);
            if (idle_ms < decision->req->idle_ms)
                continue;
            struct rec_group_pending record = {
                .partition = place.partition,
                .number = place.number,
                .held = event->holding.holder != HOLDER_NOBODY,
                .consumer = holder_name(group, event->holding.holder),
                .idle_ms = idle_ms != UINT64_MAX ? idle_ms : 0,
                .deliveries = event->holding.deliveries,
                .reason = reasons_find(&decision->groups->reasons, group->number, place),
                .waits = event->earlier != NO_PENDING || event->due_ns > decision->now_ns};
            rec_pack_group_pending(&decision->found, &record);
            left--;
        }
    }
}

/* Returns UINT64_MAX if the event was given back. Only the first event of a chain can be claimed,
 * so no later one may look more idle than the first. A loop that claims until nothing is idle then
 * comes to an end. */
static uint64_t idle_ms_of(const struct decision *decision, const struct part *part,
                           const struct pending *event)
{
    const struct pending *both[] = {event, event};
    if (event->earlier != NO_PENDING && event->holding.holder != HOLDER_PARKED)
        both[1] = part_find(
            part,
            chains_find(decision->groups, decision->group, part->partition, event->tag)->first);
    uint64_t idle_ms = UINT64_MAX;
    for (unsigned i = 0; i < 2; i++) {
        uint64_t since_ns = leases_since_ns(decision->groups, decision->group, both[i]);
        if (both[i]->holding.holder != HOLDER_NOBODY)
            idle_ms = min_u64(idle_ms, (decision->now_ns - since_ns) / NS_IN_MS);
    }
    return idle_ms;
}

/* Parked events are listed only on request by name, so that no framework's clean-up takes them. */
static bool is_listed(const struct decision *decision, const struct pending *event)
{
    const struct msg_group_req *req = decision->req;
    uint32_t holder = event->holding.holder;
    bool own = (req->flags & GROUP_OWN) != 0;
    if (event->is_stalled && holder != HOLDER_PARKED)
        return false;
    if (holder == HOLDER_NOBODY)
        return !own && pending_is_known(event);
    return own ? span_equal(holder_name(decision->group, holder), req->consumer)
               : holder != HOLDER_PARKED;
}

static struct span holder_name(const struct group *group, uint32_t holder)
{
    if (holder >= HOLDER_FIRST)
        return group_holder(group, holder)->label.name;
    return span_str(holder == HOLDER_PARKED ? GROUP_PARKED : "");
}

/* A group is full if one of its parts, or all groups of the bucket together, have reached their
 * limit on pending events. */
bool rules_is_full(const struct group_settings *settings, const struct groups *groups,
                   const struct group *group)
{
    bool is_full = rules_shared_room(groups, group) == 0;
    for (uint32_t i = 0; i < group->part_count && group->pending >= settings->pending_max; i++)
        is_full |= part_load(group, &group->parts[i]) >= settings->pending_max;
    return is_full;
}

uint64_t rules_oldest_ns(const struct group *group)
{
    uint64_t oldest_ns = UINT64_MAX;
    for (uint32_t i = 0; i < group->part_count; i++) {
        const struct part *part = &group->parts[i];
        for (uint32_t k = 0; k < part->count; k++) {
            if (pending_is_known(&part->events[k]))
                oldest_ns = min_u64(oldest_ns, part->events[k].added_ns);
        }
    }
    return oldest_ns;
}

void rules_describe(const struct group *group, uint64_t unread, bool is_full, bool with_consumers,
                    uint64_t now_ns, struct buf *out)
{
    uint64_t oldest_ns = min_u64(rules_oldest_ns(group), now_ns);
    struct rec_group_info info = {.key = group->label.key,
                                  .group = group->label.name,
                                  .lag = unread,
                                  .full = is_full && unread > 0,
                                  .oldest_ms = (now_ns - oldest_ns) / NS_IN_MS,
                                  .acknowledged = group->acknowledged,
                                  .config = buf_span(&group->packed_config)};
    struct group_place first = {0}, last = {0};
    for (uint32_t i = 0; i < group->part_count; i++) {
        const struct part *part = &group->parts[i];
        info.next += part->next;
        for (uint32_t k = 0; k < part->count; k++) {
            const struct pending *event = &part->events[k];
            if (event->holding.holder == HOLDER_PARKED) {
                info.parked++;
                continue;
            }
            if (!pending_is_known(event) || event->is_stalled) {
                info.lag++;
                continue;
            }
            info.delayed += event->due_ns > now_ns;
            last = (struct group_place){part->partition, event->number};
            first = info.pending++ == 0 ? last : first;
        }
    }
    struct buf ends = {0}, consumers = {0};
    if (info.pending > 0) {
        place_pack(&ends, first);
        place_pack(&ends, last);
    }
    if (with_consumers)
        pack_consumers(group, info.parked, now_ns, &consumers);
    info.ends = buf_span(&ends);
    info.consumers = buf_span(&consumers);
    rec_pack_group_info(out, &info);
    buf_release(&ends);
    buf_release(&consumers);
}

static void pack_consumers(const struct group *group, uint64_t parked, uint64_t now_ns,
                           struct buf *out)
{
    uint32_t *stalled = count_stalled(group);
    if (parked > 0)
        rec_pack_group_consumer(
            out, &(struct rec_group_consumer){.name = span_str(GROUP_PARKED), .pending = parked});
    for (size_t i = 0; i < BUF_COUNT(struct consumer *, &group->consumers); i++) {
        const struct consumer *consumer = BUF_ITEMS(struct consumer *, &group->consumers)[i];
        struct rec_group_consumer record = {.name = consumer->label.name,
                                            .pending = consumer->held - stalled[consumer->holder],
                                            .idle_ms = (now_ns - consumer->asked_ns) / NS_IN_MS};
        if (consumer->given_ns > 0)
            record.inactive = 1 + (now_ns - consumer->given_ns) / NS_IN_MS;
        rec_pack_group_consumer(out, &record);
    }
    free(stalled);
}

/* Returns the number of stalled events for each holder. The caller frees the array. */
static uint32_t *count_stalled(const struct group *group)
{
    uint32_t *stalled = calloc(BUF_COUNT(void *, &group->holders) + 1, sizeof *stalled);
    ASSERT(stalled != NULL);
    for (uint32_t i = 0; i < group->part_count; i++) {
        const struct part *part = &group->parts[i];
        for (uint32_t k = 0; k < part->count; k++) {
            if (part->events[k].is_stalled && part->events[k].holding.holder >= HOLDER_FIRST)
                stalled[part->events[k].holding.holder]++;
        }
    }
    return stalled;
}
