/* What the router knows of a bucket's replicas, and which of them it asks. It only chooses: route.c
 * acts. */
#include "netd/routing/internal.h"

uint8_t target_bit(const struct target *target)
{
    return (uint8_t)(1u << (target - target->route->targets));
}

struct target *route_find_target(struct route *route, uint32_t node)
{
    for (uint32_t i = 0; i < route->target_count; i++) {
        if (route->targets[i].node == node)
            return &route->targets[i];
    }
    return NULL;
}

bool route_is_up(const struct route *route)
{
    for (uint32_t i = 0; i < route->target_count; i++) {
        if (route->targets[i].up)
            return true;
    }
    return false;
}

bool route_is_down(const struct route *route)
{
    const struct router *router = route->router;
    bool young = router->started_ms == 0 || router->now_ms - router->started_ms < APPEAR_MS;
    return route->down && (!route_is_up(route) || route_awaits_restore(route)) &&
           !(young && route_has_others(route));
}

bool route_awaits_restore(const struct route *route)
{
    return route->router->awaits_restore && route->leader_term == 0;
}

/* It is asked only if no other one can be. */
static bool is_avoided(const struct target *target)
{
    return target->is_slow || target->route->router->now_ms < target->silent_until_ms;
}

struct target *route_append_target(struct route *route, uint64_t now_ms)
{
    struct target *leader =
        route->leader == 0 ? NULL : route_find_target(route, (uint32_t)(route->leader - 1));
    if (leader != NULL && leader->up && now_ms >= leader->appends_rest_until_ms)
        return leader;
    /* A replica that hangs would keep the frame from the leader that others are about to name. */
    bool has_quick = false;
    for (uint32_t i = 0; i < route->target_count; i++)
        has_quick |= route->targets[i].up && !is_avoided(&route->targets[i]) &&
                     now_ms >= route->targets[i].no_quorum_until_ms;
    for (uint32_t i = 0; i < route->target_count; i++) {
        struct target *target = &route->targets[(route->next_try + i) % route->target_count];
        if (target->up && now_ms >= target->appends_rest_until_ms &&
            !(has_quick && is_avoided(target))) {
            route->next_try = (uint32_t)(target - route->targets) + 1;
            return target;
        }
    }
    return NULL;
}

/* This node, its zone, any other; and the same again for those that are avoided. */
static unsigned distance_of(const struct target *target)
{
    return (target->local ? 0U : target->near ? 1U : 2U) + (is_avoided(target) ? 3U : 0U);
}

static unsigned read_distance_of(const struct target *target, uint64_t now_ms)
{
    return distance_of(target) + (now_ms < target->lags_until_ms ? 3U : 0U);
}

struct target *route_read_target(struct route *route, const struct call *call, uint64_t now_ms)
{
    if (call_needs_leader(call))
        return route_append_target(route, now_ms);
    if (call->msg.tag == TAG_follow_req)
        return route->follow != NULL && now_ms >= route->follow->follows_rest_until_ms
                   ? route->follow
                   : NULL;
    struct target *best = NULL;
    for (uint32_t i = 0; i < route->target_count; i++) {
        struct target *target = &route->targets[i];
        if (!target->up || now_ms < target->reads_rest_until_ms ||
            (call->tried & target_bit(target)) != 0)
            continue;
        const unsigned distance = read_distance_of(target, now_ms);
        if (distance == 0)
            return target;
        if (best == NULL || distance < read_distance_of(best, now_ms) ||
            (distance == read_distance_of(best, now_ms) && route->leader == target->node + 1))
            best = target;
    }
    return best;
}

struct target *route_follow_target(struct route *route, uint64_t now_ms)
{
    struct target *best = NULL;
    for (uint32_t i = 0; i < route->target_count; i++) {
        struct target *target = &route->targets[i];
        if (!target->up)
            continue;
        bool rests = now_ms < target->follows_rest_until_ms;
        bool better = best == NULL || now_ms < best->follows_rest_until_ms;
        if (best == NULL || (!rests && (better || distance_of(target) < distance_of(best))))
            best = target;
        /* The one that is followed stays, unless another is nearer. */
        if (!rests && target == route->follow && distance_of(target) <= distance_of(best))
            best = target;
    }
    return best;
}

bool route_has_no_quorum(const struct route *route, uint64_t now_ms)
{
    bool any = false;
    if (now_ms - route->router->started_ms < APPEAR_MS)
        return false;
    /* The replica that is starting here may be the only voter. The others can't know that it is
     * coming back: as learners, they have no quorum without it. */
    if (route->local != NULL && !route->local->up && !route->down)
        return false;
    /* The replicas aren't asked then. If one of them led, the time would be known. */
    if (route->router->lacks_time && route_is_up(route))
        return now_ms - route->joined_ms >= APPEAR_MS;
    for (uint32_t i = 0; i < route->target_count; i++) {
        const struct target *target = &route->targets[i];
        if (target->up && now_ms >= target->no_quorum_until_ms)
            return false;
        any |= target->up;
    }
    /* One process that is its bucket's only replica is waited for. */
    return any || (route_has_others(route) && now_ms - route->up_ms >= UNREACHED_MS);
}

void route_learn_leader(struct route *route, uint64_t leader, uint64_t term)
{
    if (term < route->leader_term || (leader == 0 && term == route->leader_term))
        return;
    if (term > route->leader_term)
        route_on_leader_lost(route);
    route->leader_term = term;
    route->leader = leader;
    struct target *target = leader == 0 ? NULL : route_find_target(route, (uint32_t)(leader - 1));
    if (target != NULL)
        target->appends_rest_until_ms = 0;
}
