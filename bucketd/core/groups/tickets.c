/* Checks the *tickets* with which a consumer group's worker acknowledges, gives back or renews
 * events. A ticket names one delivery of an event, by the token of the request that delivered it. A
 * ticket holds while a consumer has the event under that token. Every later change of hands
 * replaces the token, so a stale worker's ticket changes nothing.
 *
 * tickets_narrow counts the events that are pending under other tickets as `lost`. A repeated NACK
 * finds its own token on the event, and passes too. */
#include "bucketd/core/groups/rules.h"

#include "common/partition_map.h"

static struct group_place place_of(const struct rec_group_ticket *ticket);
static bool holds(const struct rec_group_ticket *ticket, const struct pending *event);

void tickets_narrow(struct decision *decision)
{
    const struct msg_group_req *req = decision->req;
    const struct pending *taken = NULL;
    struct span list = req->tickets;
    decision->held.len = 0;
    for (struct rec_group_ticket ticket; rec_next_group_ticket(&list, &ticket) == ERR_OK;) {
        const struct pending *event = group_find_pending(decision->group, place_of(&ticket));
        if (event == NULL || event == taken)
            continue;
        const bool is_repeated = req->op == GROUP_NACK && event->holding.token == req->token;
        if (holds(&ticket, event) || is_repeated) {
            place_pack(&decision->held, place_of(&ticket));
            taken = event;
        } else {
            decision->reply.lost++;
        }
    }
    decision->narrowed = *req;
    decision->narrowed.places = buf_span(&decision->held);
    decision->req = &decision->narrowed;
}

bool tickets_hold(const struct decision *decision, struct span tickets, uint64_t *label)
{
    const struct groups *groups = decision->groups;
    for (struct rec_group_ticket ticket; rec_next_group_ticket(&tickets, &ticket) == ERR_OK;) {
        const struct group_place place = place_of(&ticket);
        if (bucket_of(place.partition, groups->bucket_count) != groups->bucket)
            continue;
        const struct pending *event = group_find_pending(decision->group, place);
        *label = ticket.label;
        if (event == NULL || !holds(&ticket, event))
            return false;
    }
    return true;
}

static struct group_place place_of(const struct rec_group_ticket *ticket)
{
    return (struct group_place){(uint32_t)ticket->partition, ticket->number};
}

static bool holds(const struct rec_group_ticket *ticket, const struct pending *event)
{
    return event->holding.holder >= HOLDER_FIRST && event->holding.token == ticket->token;
}
