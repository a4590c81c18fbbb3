/* Which replica of a bucket sends its new events to this netd. */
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

/* Asks the new replica again what the old one hasn't answered yet: an answer of the old one would
 * be taken for one of the new one, whose tail would then never come. The old one is told to send no
 * more of its tail. */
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
    if (partition == FOLLOW_BUCKET) {
        if (!target->route->follows_bucket)
            return;
        target->route->follows_bucket = false;
    }
    msg_pack_unfollow_req(target_outbox(target),
                          &(struct msg_unfollow_req){.partition = partition});
}
