/* Tracks the appends that wait in their leader's wait queue for a key that a transaction has
 * locked.
 *
 * Such an append leaves its frame, so that later appends can go on, and stays in route->line until
 * its real reply comes. The leader keeps each connection's order, but only while it has that queue.
 *
 * If the leader is lost, or has refused an append, line_recall sends them all again. It puts them
 * before all later appends, in the order of their submission, and begins a new epoch (router.h).
 * Each recalled append that had no reply is marked as perhaps stored (`maybe`). */
#include "netd/routing/internal.h"

void line_add(struct target *target, struct call *call)
{
    struct route *route = target->route;
    route->line_target = target;
    if (call == NULL)
        return;
    call_list_remove(call);
    call_list_add(&route->line, call);
}

void line_recall(struct route *route)
{
    route->line_is_void = false;
    for (uint32_t i = 0; i < route->slot_count; i++) {
        if (route->slots[i].used && route->slots[i].kind == SLOT_IN_LINE)
            route_release_slot(route, i);
    }
    for (struct call *call = route->line.first; call != NULL; call = call->next) {
        if (!call->in_flight)
            continue; /* The call was refused, and is counted as queued already. */
        call->in_flight = false;
        call->maybe = true;
        route->queued_bytes += call->bytes;
        route->queued_appends++;
        route->router->stats.resent++;
    }
    /* An older append of the same frame may have been refused too, so the lists are merged by
     * arrival. */
    struct call_list merged = {0};
    while (route->line.first != NULL) {
        struct call *call = route->appends.first;
        if (call == NULL || call->arrival > route->line.first->arrival)
            call = route->line.first;
        call_list_remove(call);
        call_list_add(&merged, call);
    }
    call_list_prepend(&route->appends, &merged);
    route->epoch++;
    route->number = 0;
}
