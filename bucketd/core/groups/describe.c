/* What clients and operators are told of groups. Events that were never given count as lag. */
#include "bucketd/core/groups/rules.h"

static bool is_listed(const struct decision *decision, const struct pending *event);
static struct span holder_name(const struct group *group, uint32_t holder);
static void pack_consumers(const struct group *group, uint64_t parked, uint64_t now_ns,
                           struct buf *out);

void rules_list(struct decision *decision)
{
    const struct group *group = decision->group;
    struct span ends = decision->req->places;
    struct group_place from, to;
    uint64_t left = place_next(&ends, &from) && place_next(&ends, &to) ? decision->req->count : 0;
    for (uint32_t i = 0; left > 0 && i < group->part_count; i++) {
        const struct part *part = &group->parts[i];
        tags_clear(&decision->tags);
        for (uint32_t k = 0; left > 0 && k < part->count; k++) {
            const struct pending *event = &part->events[k];
            struct group_place place = {part->partition, event->number};
            if (place_compare(&place, &to) >= 0)
                return;
            if (place_compare(&place, &from) >= 0 && is_listed(decision, event)) {
                struct rec_group_pending record = {
                    .partition = place.partition,
                    .number = place.number,
                    .held = event->holding.holder != HOLDER_NOBODY,
                    .consumer = holder_name(group, event->holding.holder),
                    .idle_ms = (decision->now_ns - event->since_ns) / NS_IN_MS,
                    .deliveries = event->holding.deliveries,
                    .waits = tags_have(&decision->tags, event->tag)};
                rec_pack_group_pending(&decision->found, &record);
                left--;
            }
            tags_add(&decision->tags, event->tag);
        }
    }
}

/* Parked events only for who asks for them: no framework's clean-up may take them. */
static bool is_listed(const struct decision *decision, const struct pending *event)
{
    const struct msg_group_req *req = decision->req;
    uint32_t holder = event->holding.holder;
    bool own = (req->flags & GROUP_OWN) != 0;
    if (holder == HOLDER_NOBODY)
        return !own && event->holding.deliveries > 0;
    if ((decision->now_ns - event->since_ns) / NS_IN_MS < req->idle_ms)
        return false;
    return own ? span_equal(holder_name(decision->group, holder), req->consumer)
               : holder != HOLDER_PARKED;
}

static struct span holder_name(const struct group *group, uint32_t holder)
{
    if (holder >= HOLDER_FIRST)
        return group_holder(group, holder)->label.name;
    return span_str(holder == HOLDER_PARKED ? GROUP_PARKED : "");
}

uint64_t rules_oldest_ns(const struct group *group)
{
    uint64_t oldest_ns = UINT64_MAX;
    for (uint32_t i = 0; i < group->part_count; i++) {
        const struct part *part = &group->parts[i];
        for (uint32_t k = 0; k < part->count; k++) {
            if (part->events[k].holding.deliveries > 0)
                oldest_ns = min_u64(oldest_ns, part->events[k].added_ns);
        }
    }
    return oldest_ns;
}

void rules_describe(const struct group *group, uint64_t unread, bool with_consumers,
                    uint64_t now_ns, struct buf *out)
{
    uint64_t oldest_ns = min_u64(rules_oldest_ns(group), now_ns);
    struct rec_group_info info = {.key = group->label.key,
                                  .group = group->label.name,
                                  .lag = unread,
                                  .oldest_ms = (now_ns - oldest_ns) / NS_IN_MS,
                                  .acknowledged = group->acknowledged};
    struct group_place first = {0}, last = {0};
    for (uint32_t i = 0; i < group->part_count; i++) {
        const struct part *part = &group->parts[i];
        info.next += part->next;
        for (uint32_t k = 0; k < part->count; k++) {
            const struct pending *event = &part->events[k];
            if (event->holding.deliveries == 0) {
                info.lag++;
                continue;
            }
            if (event->holding.holder == HOLDER_PARKED) {
                info.parked++;
                continue;
            }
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
    if (parked > 0)
        rec_pack_group_consumer(
            out, &(struct rec_group_consumer){.name = span_str(GROUP_PARKED), .pending = parked});
    for (size_t i = 0; i < BUF_COUNT(struct consumer *, &group->consumers); i++) {
        const struct consumer *consumer = BUF_ITEMS(struct consumer *, &group->consumers)[i];
        struct rec_group_consumer record = {.name = consumer->label.name,
                                            .pending = consumer->held,
                                            .idle_ms = (now_ns - consumer->asked_ns) / NS_IN_MS};
        if (consumer->given_ns > 0)
            record.inactive = 1 + (now_ns - consumer->given_ns) / NS_IN_MS;
        rec_pack_group_consumer(out, &record);
    }
}
