/* Chooses the replica of a bucket that pushes its new events to this netd, for subscriptions. That
 * replica is *followed*, and its stream of new events is its *tail*.
 *
 * route_follow_best runs whenever the replicas' states may have changed. If another replica is now
 * the best (replicas.c), it switches: on_bucket_lost tells the subscriptions that the old tail has
 * ended, and on_bucket_up makes them subscribe again, and read what they have missed.
 *
 * At most one replica is followed at a time, and the router drops the tails of all others. Every
 * reply to a follow_req comes from the followed replica. */
#include "common/partition_map.h"
#include "netd/routing/internal.h"

static void leave_followed(struct route *route, struct target *old);

void route_follow_best(struct route *route)
{
    const struct router_callbacks *callbacks = &route->router->callbacks;
    struct target *old = route->follow;
    struct target *best = route_follow_target(route, route->router->now_ms);
    if (best == old)
        return;
    route->follow = best;
    if (old != NULL) {
        leave_followed(route, old);
        callbacks->on_bucket_lost(callbacks->ctx, route->bucket);
    }
    if (best != NULL)
        callbacks->on_bucket_up(callbacks->ctx, route->bucket);
}

/* Queues the follow_reqs that the old replica hasn't answered again, for the new one. A late reply
 * of the old one would be taken for one of the new one, whose tail would then never come. The old
 * replica is told to stop its tail. */
static void leave_followed(struct route *route, struct target *old)
{
    const struct config *config = route->router->config;
    for (struct call *call = route->reading.first, *next; call != NULL; call = next) {
        next = call->next;
        if (call->msg.tag != TAG_follow_req || route->slots[call->slot].target != old)
            continue;
        route_release_slot(route, call->slot);
        call->in_flight = false;
        call_list_remove(call);
        call_list_add(&route->reads, call);
        route_mark(route);
    }
    if (!old->up)
        return;
    for (uint32_t p = route->bucket; p < config->partition.count;
         p = partition_after(p, config->bucket.count))
        target_unfollow(old, p);
    target_unfollow(old, FOLLOW_BUCKET);
}

void target_unfollow(struct target *target, uint32_t partition)
{
    msg_pack_unfollow_req(target_outbox(target),
                          &(struct msg_unfollow_req){.partition = partition});
}
