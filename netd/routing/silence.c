/* Tells a replica that is stalled from one that is only slow, and takes calls back from a stalled
 * one. A replica's process may hang while its node lives. A call that is sent again costs its work
 * and its bytes twice, so that happens only if nothing shows that the first copy is advancing.
 *
 * A replica is *silent* if a call has had no reply for SILENCE_MS_MAX. These extend that time:
 * - Late replies, or pieces of a large one, keep arriving. The replica then only has a backlog.
 * - The call waits for a locked key (SLOT_AT_GATE).
 * - The call needs the leader, and followers confirm that they still hear it. Nobody else could
 *   take the call, so it waits for its whole timeout.
 *
 * A silent replica is avoided for a while, and its calls are queued again in their order. Resending
 * is always safe, because appends have ids. So a wrong verdict costs only time. */
#include "netd/routing/internal.h"

static struct target *find_silent(const struct route *route, bool as_leader, uint64_t now_ms);
static uint64_t patience_ms(const struct target *target, uint64_t now_ms);

void route_take_back_silent(struct route *route, uint64_t now_ms)
{
    /* The leader at which appends wait for locked keys may have been replaced while it was
     * stalled. */
    if (route->line.first != NULL && route->leader != 0 &&
        route->leader != route->line_target->node + 1) {
        route->line_is_void = true;
        route_mark(route);
    }
    struct target *as_leader = find_silent(route, true, now_ms);
    struct target *silent = as_leader != NULL ? as_leader : find_silent(route, false, now_ms);
    if (silent == NULL)
        return;
    silent->reads_rest_until_ms = now_ms + SILENCE_MS_MAX;
    silent->follows_rest_until_ms = now_ms + FOLLOW_REST_MS;
    silent->silent_until_ms = now_ms + AVOIDED_MS;
    if (as_leader == NULL && patience_ms(silent, now_ms) > SILENCE_MS_MAX) {
        route_take_back_reads(route, silent, false);
        return;
    }
    silent->appends_rest_until_ms = now_ms + SILENCE_MS_MAX;
    route_take_back(route, silent);
}

/* Returns a replica with an overdue call, or NULL. With as_leader it looks at the calls that only a
 * leader answers, and otherwise at the rest. */
static struct target *find_silent(const struct route *route, bool as_leader, uint64_t now_ms)
{
    struct target *target = route->frame_target;
    if (as_leader && route->frame_pending > 0 &&
        now_ms >= max_u64(route->frame_moved_ms, target->backlog_ms) + patience_ms(target, now_ms))
        return target;
    for (const struct call *call = route->reading.first; call != NULL; call = call->next) {
        const struct slot *slot = &route->slots[call->slot];
        if (call->msg.tag == TAG_follow_req || call_needs_leader(call) != as_leader)
            continue;
        uint64_t ms_max = as_leader ? patience_ms(slot->target, now_ms) : SILENCE_MS_MAX;
        if (slot->kind == SLOT_AT_GATE)
            ms_max = max_u64(ms_max, SILENCE_AT_GATE_MS_MAX);
        if (now_ms >= max_u64(call->sent_ms, slot->target->backlog_ms) + ms_max)
            return slot->target;
    }
    return NULL;
}

/* Returns how long a call to a leader may go without a reply. */
static uint64_t patience_ms(const struct target *target, uint64_t now_ms)
{
    const struct route *route = target->route;
    const bool is_heard = route->leader == target->node + 1 &&
                          route->confirmed_leader == route->leader &&
                          now_ms < route->confirmed_ms + CONFIRMED_MS;
    return max_u64(is_heard ? route->router->config->network.request_timeout_ms : 0,
                   SILENCE_MS_MAX);
}

void router_confirm_leader(struct router *router, uint32_t bucket, uint64_t leader, uint64_t term)
{
    struct route *route = &router->routes[bucket];
    if (term < route->leader_term)
        return;
    route->confirmed_leader = leader;
    route->confirmed_ms = router->now_ms;
}

void router_on_remote_part(struct router *router, uint32_t node, uint32_t bucket)
{
    struct target *target = route_find_target(&router->routes[bucket], node);
    if (target == NULL)
        return;
    if (target->arriving_ms == 0)
        target->arriving_ms = router->now_ms;
    if (router->now_ms >= target->arriving_ms + QUEUED_MS)
        target->backlog_ms = router->now_ms;
}

bool router_is_unsure(const struct router *router, uint32_t bucket)
{
    const struct route *route = &router->routes[bucket];
    return (route->target_count > 1 && route->leader == 0) || !route_is_up(route) ||
           (route->frame_pending > 0 && router->now_ms >= route->frame_moved_ms + UNSURE_MS);
}

bool router_awaits_local(const struct router *router, uint32_t bucket)
{
    const struct route *route = &router->routes[bucket];
    if (route->frame_pending > 0 && route->frame_target->local)
        return true;
    const struct call *call = route->reading.first;
    return call != NULL && route->slots[call->slot].target->local &&
           route->slots[call->slot].kind != SLOT_AT_GATE && call->msg.tag != TAG_follow_req &&
           !call_needs_leader(call);
}
