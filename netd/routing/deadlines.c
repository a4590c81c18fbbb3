/* Ends the router's calls that have waited too long. A route has one bucket's lists of calls:
 * `appends`, `reads` and `urgent` are queued, `frame` and `reading` in flight, `line` waits at the
 * leader for locked keys, and `fresh` for the leader's watermark. At each tick, for each route:
 *
 * 1. route_expire fails the calls whose deadline has passed, whether queued or in flight.
 * 2. route_shed refuses queued calls early with ERR_BUSY, if the bucket is overloaded. impatience.h
 *    has the policy.
 *
 * Shedding takes only calls that were never sent, so ERR_BUSY always means that nothing was stored.
 * It never interrupts a scan that has begun.
 *
 * A failed call's owner may cancel or submit other calls from its callback. So the walks keep their
 * place in route->expiry, which route_remove adjusts. */
#include <stdio.h>

#include "netd/routing/internal.h"

static void expire(struct route *route, struct call_list *list, uint64_t now_ms, bool all);
static uint64_t shed(struct route *route, struct call_list *queue, uint64_t answered_ms);
static void drop_unwanted(struct route *route);
static void fail_overloaded(struct route *route, struct call *call);

static struct call *walk_on(struct route *route)
{
    struct call *call = route->expiry.next;
    route->expiry.next = call == NULL || call == route->expiry.last ? NULL : call->next;
    return call;
}

/* Starts a walk over the calls that are in the list now. Those that are submitted during the walk
 * aren't visited. */
static struct call *begin_walk(struct route *route, const struct call_list *list)
{
    route->expiry.next = list->first;
    route->expiry.last = list->last;
    return walk_on(route);
}

void route_expire(struct route *route, uint64_t now_ms, bool all)
{
    expire(route, &route->line, now_ms, all);
    expire(route, &route->frame, now_ms, all);
    expire(route, &route->appends, now_ms, all);
    expire(route, &route->reading, now_ms, all);
    expire(route, &route->reads, now_ms, all);
    expire(route, &route->urgent, now_ms, all);
    expire(route, &route->fresh.asked, now_ms, all);
    expire(route, &route->fresh.unasked, now_ms, all);
}

/* Most calls stand in the order of their deadlines, so the search ends at the first one that has
 * time left. With `all` it looks at every call, because some have less time than those before them.
 * Calls without a deadline wait for ever: a subscription follows its bucket whenever it comes back.
 * A now_ms of UINT64_MAX means that the bucket is down. */
static void expire(struct route *route, struct call_list *list, uint64_t now_ms, bool all)
{
    for (struct call *call = begin_walk(route, list); call != NULL; call = walk_on(route)) {
        if (call->deadline_ms > now_ms && !all)
            break;
        if (call->deadline_ms == 0 || call->deadline_ms > now_ms)
            continue;
        if (now_ms != UINT64_MAX && list == &route->line)
            route_fail(route, call, ERR_HELD,
                       "a key is busy: other transactions held it all the time");
        else if (now_ms != UINT64_MAX && list == &route->reads && route->reads_wait_ms > 0)
            fail_overloaded(route, call);
        else if (route_awaits_restore(route))
            route_fail(route, call, ERR_DOWN, "partition unavailable: " ROUTER_AWAITS_RESTORE);
        else
            route_fail(route, call, ERR_DOWN, "partition unavailable");
    }
}

static void fail_overloaded(struct route *route, struct call *call)
{
    char text[192];
    snprintf(text, sizeof text, "bucket %u is overloaded: too many %s are queued on this node%s",
             route->bucket, call_is_append(call) ? "appends" : "reads", PER_BUCKET_ADVICE);
    route_fail(route, call, ERR_BUSY, text);
}

static bool outlasts_writers(const struct route *route, uint64_t waited_ms)
{
    return impatience_judge(&route->append_impatience, waited_ms, WAIT_NO_DEADLINE) != WAIT_GOES_ON;
}

void route_shed(struct route *route)
{
    route->reads_wait_ms =
        route->lacks_credit ? shed(route, &route->reads, route->read_answered_ms) : 0;
    route->appends_wait_ms = shed(route, &route->appends, route->append_answered_ms);
    if (route->appends_wait_ms >= UNWANTED_AFTER_MS ||
        outlasts_writers(route, route->appends_wait_ms))
        drop_unwanted(route);
}

/* Refuses the appends whose clients have given up, and those outside a pipeline that have waited
 * longer than clients do. A connection's appends all go at once, so that its pipeline gets no
 * gap. */
static void drop_unwanted(struct route *route)
{
    for (struct call *call = begin_walk(route, &route->appends); call != NULL;
         call = walk_on(route)) {
        const uint64_t waited_ms = route->router->now_ms - call->submitted_ms;
        const enum demand demand = call->sent ? DEMAND_PIPELINE : call_demand(call);
        if (demand == DEMAND_NONE)
            impatience_on_given_up(&route->append_impatience, waited_ms);
        if (demand == DEMAND_NONE || (demand == DEMAND_ALONE && outlasts_writers(route, waited_ms)))
            fail_overloaded(route, call);
    }
}

/* Sheds calls from one queue, and returns how long the oldest has waited. Only calls that were
 * passed over when a reply made room count: the others wait for a replica that is unreachable, not
 * for a busy one. */
static uint64_t shed(struct route *route, struct call_list *queue, uint64_t answered_ms)
{
    const uint64_t now_ms = route->router->now_ms;
    uint64_t longest_ms = 0;
    for (struct call *call = begin_walk(route, queue); call != NULL; call = walk_on(route)) {
        if (call->submitted_ms + PASSED_OVER_MS > answered_ms)
            break;
        if (call->sent)
            continue;
        const uint64_t waited_ms = now_ms - call->submitted_ms;
        longest_ms = max_u64(longest_ms, waited_ms);
        if (call->deadline_ms == 0 || msg_continues_scan(&call->msg))
            continue;
        const enum wait_verdict verdict = impatience_judge(
            &route->impatience, waited_ms, call->deadline_ms - min_u64(now_ms, call->deadline_ms));
        if (verdict == WAIT_GOES_ON || (verdict == WAIT_OUTLASTS_CLIENTS && call_is_append(call)))
            break; /* drop_unwanted handles these appends. */
        if (verdict == WAIT_TOOK_HALF ||
            /* netd/order/merge_slots.h limits these reads instead. */
            call->msg.tag != TAG_scan_order_req)
            fail_overloaded(route, call);
    }
    return longest_ms;
}

bool router_lacks_credit(const struct router *router)
{
    for (uint32_t i = 0; i < router->route_count; i++) {
        if (router->routes[i].lacks_credit)
            return true;
    }
    return false;
}

struct router_waits router_get_waits(const struct router *router)
{
    struct router_waits waits = {0};
    for (uint32_t i = 0; i < router->route_count; i++) {
        waits.reads_ms = max_u64(waits.reads_ms, router->routes[i].reads_wait_ms);
        waits.appends_ms = max_u64(waits.appends_ms, router->routes[i].appends_wait_ms);
    }
    return waits;
}
