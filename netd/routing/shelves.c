/* Answers ("shows") reads from the read cache (proto/shelf.h), without waking another process.
 *
 * 1. route_add_read sets a read aside if the cache could answer it: a stream's version or an
 *    unfiltered scan, while the local process is up, and unless the read must go to the leader.
 * 2. At the end of the event-loop iteration, before requests are sent, router_take_shown tries
 *    these reads in their order. The cache itself checks that it is current, and has the watermark
 *    that the read needs.
 * 3. A read that it can't answer joins the ordinary queue, so a miss only costs time.
 *
 * A read is not answered here if that would overtake an earlier one of its client. The node's clock
 * learns the cache's position before any client sees its events, so later appends come after them.
 * Other nodes' scans are answered in the same way.
 *
 * `reached` is at least the position, in the global order, of every event in an answer. */
#include "common/partition_map.h"
#include "netd/routing/internal.h"

/* The buffer for events keeps at most this much memory. */
#define EVENTS_KEEP (1u << 20)

static bool answer(struct route *route, struct call *call, uint64_t now_ns, struct msg *ret_reply);

static bool runs_here(const struct route *route)
{
    return route->local != NULL && route->local->up;
}

void router_set_shelf(struct router *router, uint32_t bucket, const struct shelf *shelf)
{
    router->routes[bucket].shelf = *shelf;
    router->routes[bucket].has_shelf = true;
}

static bool is_plain_scan(const struct msg *msg)
{
    return msg->tag == TAG_scan_stream_req && msg->u.scan_stream_req.watermark == UINT64_MAX &&
           msg->u.scan_stream_req.filter.len == 0;
}

static bool may_show(const struct route *route, const struct call *call)
{
    const struct msg *msg = &call->msg;
    return route->has_shelf && runs_here(route) && !call->at_witness &&
           (msg->tag == TAG_version_req || is_plain_scan(msg));
}

/* A scan's events are prefetched into the CPU's cache while the call before it is answered. The
 * first call has none before it, so its events are prefetched now. */
void route_add_read(struct route *route, struct call *call)
{
    struct call_list *list =
        may_show(route, call) ? &route->router->to_show : route_queue_of(route, call);
    call_list_add(list, call);
    if (list != &route->router->to_show || call->msg.tag != TAG_scan_stream_req)
        return;
    if (list->first == call)
        shelf_expect_scan(&route->shelf, &call->msg.u.scan_stream_req);
    else
        shelf_expect_name(&route->shelf, &call->msg.u.scan_stream_req);
}

struct call *router_take_shown(struct router *router, uint64_t now_ns, struct msg *ret_reply)
{
    struct call *call;
    while ((call = router->to_show.first) != NULL) {
        struct route *route = &router->routes[call->bucket];
        const struct call *next = call->next;
        if (next != NULL && next->msg.tag == TAG_scan_stream_req)
            shelf_expect_scan(&router->routes[next->bucket].shelf, &next->msg.u.scan_stream_req);
        call_list_remove(call);
        if (answer(route, call, now_ns, ret_reply)) {
            node_clock_learn(&router->clock, shelf_reached(&route->shelf));
            route->shown++;
            router->stats.shown++;
            return call;
        }
        call_list_add(&route->reads, call);
    }
    return NULL;
}

/* Answers another node's scan. Like the bucket, it sends `reached` ahead of the reply. */
static bool answer_node(struct route *route, const struct msg *msg, uint64_t now_ns,
                        struct buf *replies)
{
    struct router *router = route->router;
    const struct msg_scan_stream_req *req = &msg->u.scan_stream_req;
    struct msg_events_reply reply;
    if (!is_plain_scan(msg) || req->partition >= router->config->partition.count ||
        bucket_of((uint32_t)req->partition, router->route_count) != route->bucket ||
        req->stream.len == 0 || req->stream.len > STREAM_ID_LEN_MAX)
        return false;
    buf_clear(&router->events, EVENTS_KEEP);
    if (!shelf_scan(&route->shelf, req, now_ns, &router->events, &reply))
        return false;
    const uint64_t reached = shelf_reached(&route->shelf);
    if (reached != 0)
        msg_pack_reached(replies, &(struct msg_reached){.position = reached});
    msg_pack_events_reply(replies, &reply);
    route->shown++;
    router->stats.shown++;
    return true;
}

struct span router_show_to_node(struct router *router, uint32_t bucket, struct span requests,
                                uint64_t now_ns, struct buf *replies, struct buf *rest)
{
    struct route *route = &router->routes[bucket];
    struct span left = requests;
    /* The requests from `kept` up to `at` are left for the process. */
    const uint8_t *kept = requests.ptr, *at = requests.ptr;
    struct msg msg;
    if (!route->has_shelf || !runs_here(route))
        return requests;
    for (; replies->len < EVENTS_KEEP && msg_unpack(&left, &msg) == ERR_OK; at = left.ptr) {
        if (!answer_node(route, &msg, now_ns, replies))
            continue;
        buf_append(rest, kept, (size_t)(at - kept));
        kept = left.ptr;
    }
    if (kept == requests.ptr)
        return requests;
    buf_append(rest, kept, (size_t)(requests.ptr + requests.len - kept));
    return buf_span(rest);
}

static bool answer(struct route *route, struct call *call, uint64_t now_ns, struct msg *ret_reply)
{
    struct buf *events = &route->router->events;
    if (!runs_here(route) || (call->is_next != NULL && !call->is_next(call)))
        return false;
    if (call->msg.tag == TAG_version_req) {
        ret_reply->tag = TAG_number_reply;
        return shelf_version(&route->shelf, &call->msg.u.version_req, now_ns,
                             &ret_reply->u.number_reply);
    }
    buf_clear(events, EVENTS_KEEP);
    ret_reply->tag = TAG_events_reply;
    return shelf_scan(&route->shelf, &call->msg.u.scan_stream_req, now_ns, events,
                      &ret_reply->u.events_reply);
}
