/* Decides which of a consumer group's pending events are free, so that a read may deliver them. An
 * event is free if nobody holds it and its delay has ended, or if its holder's lease has ended. A
 * parked event is never free. A read's CLAIM acts as a shorter lease for that one read: `claim` is
 * its idle time in milliseconds plus 1, or 0 without one. After XNACK FATAL, which sets its
 * deliveries to DELIVERIES_FATAL, an event is free only for such a read, or in a group with a limit
 * on deliveries, where the read parks it.
 *
 * A read must not walk all pending events each time. It begins behind the part's quiet prefix
 * (types.h), unless a lease or a delay in it has ended. Changes that free an event shorten the
 * prefix (chains.c). */
#include "bucketd/core/groups/rules.h"

static bool has_ended(const struct read_terms *terms, uint64_t since_ns)
{
    return since_ns <= terms->now_ns && terms->now_ns - since_ns >= terms->lease_ns;
}

struct read_terms rules_terms(const struct group_settings *settings, const struct groups *groups,
                              const struct group *group, uint64_t claim, uint64_t now_ns)
{
    struct read_terms terms = {.groups = groups,
                               .group = group,
                               .now_ns = now_ns,
                               .lease_ns = rules_lease_ns(settings, group),
                               .claims = claim > 0};
    if (claim > 0 && claim - 1 < terms.lease_ns / NS_IN_MS)
        terms.lease_ns = (claim - 1) * NS_IN_MS;
    return terms;
}

/* A lease begins when the event is delivered (`since_ns`). Renewing any event of the same request
 * may restart it, which leases_since_ns includes. */
bool rules_is_free(const struct read_terms *terms, const struct pending *event)
{
    const struct holding *holding = &event->holding;
    if (holding->holder == HOLDER_NOBODY)
        return event->due_ns <= terms->now_ns &&
               (holding->deliveries < DELIVERIES_FATAL || terms->claims ||
                terms->group->config.deliveries_max > 0);
    return holding->holder != HOLDER_PARKED && has_ended(terms, event->since_ns) &&
           has_ended(terms, leases_since_ns(terms->groups, terms->group, event));
}

/* Starts again from the first event if an event of the known prefix may be free by now. */
struct quiet rules_find_quiet(const struct read_terms *terms, const struct part *part)
{
    struct quiet quiet = part->quiet;
    if (quiet.below == 0 || has_ended(terms, quiet.since_ns) || quiet.due_ns <= terms->now_ns ||
        (quiet.has_fatal && terms->claims))
        quiet = (struct quiet){.since_ns = UINT64_MAX, .due_ns = UINT64_MAX};
    for (uint32_t i = part_seek(part, quiet.below); i < part->count; i++) {
        const struct pending *event = &part->events[i];
        const struct holding *holding = &event->holding;
        if (event->earlier == NO_PENDING) {
            if (rules_is_free(terms, event))
                break;
            if (holding->holder >= HOLDER_FIRST)
                quiet.since_ns =
                    min_u64(quiet.since_ns, leases_since_ns(terms->groups, terms->group, event));
            else if (event->due_ns > terms->now_ns)
                quiet.due_ns = min_u64(quiet.due_ns, event->due_ns);
            else
                quiet.has_fatal |= holding->holder == HOLDER_NOBODY;
        }
        quiet.below = event->number + 1;
    }
    return quiet;
}

uint64_t rules_free_ns(const struct read_terms *terms, struct group *group)
{
    uint64_t since_ns = UINT64_MAX;
    uint64_t due_ns = UINT64_MAX;
    for (uint32_t i = 0; group->pending > 0 && i < group->part_count; i++) {
        struct part *part = &group->parts[i];
        if (part->count == 0)
            continue;
        part->quiet = rules_find_quiet(terms, part);
        if (part_seek(part, part->quiet.below) < part->count)
            return terms->now_ns;
        since_ns = min_u64(since_ns, part->quiet.since_ns);
        due_ns = min_u64(due_ns, part->quiet.due_ns);
    }
    const uint64_t lease_end_ns = since_ns + min_u64(terms->lease_ns, UINT64_MAX - since_ns);
    return min_u64(lease_end_ns, due_ns);
}
