/* Puts a submitted call into the queues of its bucket's route. A read goes through fresh.c, which
 * decides what it must see. An append gets its proposal (clock.h), and joins the queue of appends.
 * So proposals ascend in the order of submission.
 *
 * A new netd may not know the cluster's time yet. It then sets lacks_time, which keeps all appends
 * from being sent. Once the time is known, router_propose_again gives new proposals to those that
 * were never sent. */
#include "netd/routing/internal.h"

static void propose(struct route *route, struct msg_append_req *req);

void route_submit(struct route *route, struct call *call)
{
    ASSERT(call->list == NULL && !call->in_flight);
    call->bucket = route->bucket;
    call->sent = call->maybe = call->is_bound = call->at_witness = false;
    call->tried = 0;
    call->submitted_ms = route->router->now_ms;
    route_mark(route);
    if (call_is_append(call)) {
        if (route->router->proposes)
            propose(route, &call->msg.u.append_req);
        route->queued_bytes += call->bytes;
        route->queued_appends++;
        call->arrival = route->arrivals++;
        call_list_add(&route->appends, call);
    } else {
        fresh_add_read(route, call);
    }
}

bool router_knows_time(struct router *router)
{
    return node_clock_is_known(&router->clock,
                               router->callbacks.read_clocks(router->callbacks.ctx));
}

void router_propose_again(struct router *router)
{
    if (!router_knows_time(router))
        return;
    router->lacks_time = false;
    for (uint32_t i = 0; i < router->route_count; i++) {
        struct route *route = &router->routes[i];
        for (struct call *call = route->appends.first; call != NULL; call = call->next) {
            if (!call->sent)
                propose(route, &call->msg.u.append_req);
        }
    }
}

static void propose(struct route *route, struct msg_append_req *req)
{
    struct router *router = route->router;
    struct clock_reading now = router->callbacks.read_clocks(router->callbacks.ctx);
    req->proposal = node_clock_propose(&router->clock, route->lane, max_u64(req->count, 1), now);
    router->lacks_time |= !router->clock.is_known;
}
