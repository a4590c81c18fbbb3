/* Appends that wait in their leader's line for a key that a transaction holds.
 *
 * They have left their frames, so later appends go on. The leader keeps each connection's order,
 * but only while it has the line. So they belong to the epoch in which they were sent: the next
 * one, which another leader may take, begins with them. */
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
            continue; /* refused, and counted already */
        call->in_flight = false;
        call->maybe = true;
        route->queued_bytes += call->bytes;
        route->queued_appends++;
        route->router->stats.resent++;
    }
    /* An older append of the same frame may have come back, too. */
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
