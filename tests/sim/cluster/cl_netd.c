/* A client's netd: the real router (netd/routing), subscriptions (netd/subscriptions) and order
 * (netd/order), joined as netd/netd.c joins them. Around them are the links to the nodes, and
 * time. */
#include "tests/sim/planted/planted.h"
#include "common/assert.h"
#include "tests/sim/cluster/cl_client_internal.h"
#include "tests/sim/cluster/cl_internal.h"
#include "tests/sim/cluster/cl_planted_router.h"

/* As in netd/netd.c. */
#define TICK_NS    (50 * MS)
#define PROCESSORS 2u
/* How often a loop looks for events that doesn't wait for them. */
#define POLL_NS 10000u

static struct hubs *new_hubs(struct cl_client *client);
static void link_neighbour(struct cl_client *client);
static void log_line(void *ctx, enum log_level level, const char *line);
static void plan_tick(struct cl_client *client);
static void on_tick(void *ctx, uint64_t unused);
static void on_poll(void *ctx, uint64_t unused);
static void judge_shown(struct cl_client *client, const struct call *call, const struct msg *reply);
static void set_linked(struct cl_client *client, uint32_t node, bool linked);
static bool is_home(const struct cl_client *client, uint32_t node);

/* --- what the router calls --- */

static struct buf *on_outbox(void *ctx, uint32_t bucket)
{
    struct cl_client *client = ctx;
    return bucket == client->netd.bucket ? &client->netd.local : &client->netd.to_neighbour;
}

static bool on_send(void *ctx, uint32_t node, uint32_t bucket, struct span bytes)
{
    struct cl_client *client = ctx;
    struct buf rooms[2] = {{0}, {0}};
    bool sent = true;
    plant_in_requests(&client->cluster->swarm.config, &bytes, &rooms[0]);
    plant_in_order_requests(client, &bytes, &rooms[1]);
    if (bucket == client->netd.bucket)
        sent = cluster_send(client->cluster, client->index, node, bytes);
    else
        cl_neighbour_send(client->cluster->neighbour, client->index, bytes);
    buf_release(&rooms[0]);
    buf_release(&rooms[1]);
    return sent;
}

static void on_flush(void *ctx, uint32_t bucket)
{
    struct cl_client *client = ctx;
    struct buf *local = on_outbox(ctx, bucket);
    if (local->len > 0)
        (void)on_send(ctx, client->netd.config.node.index, bucket, buf_span(local));
    local->len = 0;
}

static void on_bucket_up(void *ctx, uint32_t bucket)
{
    struct cl_client *client = ctx;
    hubs_on_bucket_up(client->netd.hubs, bucket, client->netd.config.bucket.count);
    live_on_bucket_up(client->netd.order.live, bucket);
}

static void on_bucket_lost(void *ctx, uint32_t bucket)
{
    struct cl_client *client = ctx;
    hubs_on_bucket_lost(client->netd.hubs, bucket, client->netd.config.bucket.count);
    live_on_bucket_lost(client->netd.order.live, bucket);
}

static void on_tail(void *ctx, const struct msg_tail *tail)
{
    struct cl_client *client = ctx;
    hubs_on_tail(client->netd.hubs, tail);
}

static void on_order_tail(void *ctx, uint32_t bucket, const struct msg_order_tail *tail)
{
    struct cl_client *client = ctx;
    live_on_tail(client->netd.order.live, bucket, tail);
}

static void on_overdue(void *ctx, uint32_t bucket, const struct msg_overdue *overdue)
{
    struct cl_client *client = ctx;
    coordinator_on_overdue(client->netd.coordinator, bucket, overdue);
}

/* --- what subscriptions call --- */

static void tail_submit(void *ctx, uint32_t partition, struct call *call)
{
    struct cl_client *client = ctx;
    struct msg_scan_partition_req *scan = &call->msg.u.scan_partition_req;
    (void)partition;
    if (PLANTED(&client->cluster->swarm.config, PLANT_GAP_AT_SEAM) &&
        call->msg.tag == TAG_scan_partition_req && scan->from > 0)
        scan->from++;
    netd_submit(client, call);
}

static void tail_cancel(void *ctx, struct call *call)
{
    struct cl_client *client = ctx;
    router_cancel(client->netd.router, call);
}

static void tail_unfollow(void *ctx, uint32_t partition)
{
    struct cl_client *client = ctx;
    router_unfollow(client->netd.router, client->netd.bucket, partition);
}

static bool tail_is_down(void *ctx, uint32_t partition)
{
    struct cl_client *client = ctx;
    (void)partition;
    return router_bucket_is_down(client->netd.router, client->netd.bucket);
}

static void tail_damaged(void *ctx, uint32_t partition, struct span text)
{
    struct cl_client *client = ctx;
    trace_line(&client->cluster->trace, "c%u: the tail of p%u fails: %.*s", client->index,
               partition, (int)text.len, (const char *)text.ptr);
}

/* --- life --- */

void netd_init(struct cl_client *client)
{
    struct cluster *cluster = client->cluster;
    struct cl_netd *netd = &client->netd;
    const struct bucket_config *bucket = &cluster->swarm.config;
    struct config *config = &netd->config;
    netd->bucket = bucket->bucket;
    netd->only = CL_NO_NODE;
    config_init(config);
    config->bucket.count = bucket->bucket_count;
    config->partition.count = bucket->partition_count;
    config->node.count = cluster->swarm.nodes;
    config->node.index = client->index % cluster->swarm.nodes;
    config->replication.factor = bucket->replica_count;
    config->replication.election_timeout_ms = bucket->election_timeout_ns / MS;
    netd->log = (struct log){.level = cluster->trace.print ? LOG_DEBUG : LOG_ERROR + 1,
                             .proc = "netd",
                             .sink = log_line,
                             .sink_ctx = client};
    /* Several clients may live on one node: each is another process to the buckets. */
    const uint64_t boot = netd->boots++ * CL_CLIENTS_MAX + client->index + 1;
    netd->router = router_new(config, &netd->log, boot, PROCESSORS,
                              &(struct router_callbacks){.ctx = client,
                                                         .outbox = on_outbox,
                                                         .flush = on_flush,
                                                         .on_bucket_up = on_bucket_up,
                                                         .on_bucket_lost = on_bucket_lost,
                                                         .send = on_send,
                                                         .on_tail = on_tail,
                                                         .on_order_tail = on_order_tail,
                                                         .on_overdue = on_overdue,
                                                         .read_clocks = positions_read_clocks});
    plant_in_new_router(bucket, netd->router);
    netd->hubs = new_hubs(client);
    struct coordinator_config coordinator = {.config = config,
                                             .log = &netd->log,
                                             .router = netd->router,
                                             .ctx = client,
                                             .random = cross_draw_id,
                                             .allowance_ms = client->workload->cross.allowance_ms};
    PLANT(&coordinator, cl_planted_bug(&cluster->options));
    netd->coordinator = coordinator_new(&coordinator);
    order_init(&netd->order, netd->router, config, netd_now_ms(client));
    if (cl_has(cluster, CL_ORDER))
        link_neighbour(client);
    const struct cl_node *home = &cluster->nodes[config->node.index];
    if (home->replica || cl_has(cluster, CL_GROW))
        router_set_shelf(netd->router, netd->bucket, &home->shelf);
    if (netd->boots == 1)
        plan_tick(client);
}

static void link_neighbour(struct cl_client *client)
{
    const uint32_t bucket = cl_neighbour_bucket(client->cluster);
    const struct router_nodes here = {1, {{.node = client->netd.config.node.index, .alive = true}}};
    router_set_nodes(client->netd.router, bucket, &here);
    router_local_state(client->netd.router, bucket, true);
    cl_neighbour_link(client->cluster->neighbour, client->index);
}

static struct hubs *new_hubs(struct cl_client *client)
{
    return hubs_new(client->netd.config.partition.count,
                    &(struct tail_ops){.ctx = client,
                                       .submit = tail_submit,
                                       .cancel = tail_cancel,
                                       .unfollow = tail_unfollow,
                                       .partition_is_down = tail_is_down,
                                       .created = subscription_created,
                                       .push_room = subscription_push_room,
                                       .damaged = tail_damaged});
}

void netd_release(struct cl_client *client)
{
    struct cl_netd *netd = &client->netd;
    readers_release(client);
    positions_cancel(client);
    cross_on_netd_end(client);
    coordinator_free(netd->coordinator);
    order_release(&netd->order);
    hubs_free(netd->hubs);
    router_free(netd->router);
    buf_release(&netd->local);
    buf_release(&netd->to_neighbour);
    config_release(&netd->config);
}

static void log_line(void *ctx, enum log_level level, const char *line)
{
    const struct cl_client *client = ctx;
    (void)level;
    trace_line(&client->cluster->trace, "c%u: log %s", client->index, line);
}

uint64_t netd_now_ms(const struct cl_client *client)
{
    return client_now(client) / MS + 1;
}

static void plan_tick(struct cl_client *client)
{
    sched_after(&client->cluster->sched, TICK_NS, on_tick, client, 0);
}

static void on_tick(void *ctx, uint64_t unused)
{
    struct cl_client *client = ctx;
    uint64_t now_ms = netd_now_ms(client);
    (void)unused;
    router_tick(client->netd.router, now_ms);
    coordinator_tick(client->netd.coordinator);
    subscriptions_tick(client->netd.hubs, now_ms);
    hubs_tick(client->netd.hubs, now_ms);
    order_tick(&client->netd.order, now_ms);
    netd_flush(client);
    plan_tick(client);
}

void netd_submit(struct cl_client *client, struct call *call)
{
    netd_submit_to(client, client->netd.bucket, call);
}

void netd_submit_to(struct cl_client *client, uint32_t bucket, struct call *call)
{
    const uint64_t clock = router_clock(client->netd.router)->position;
    router_submit(client->netd.router, bucket, call);
    if (call->msg.tag != TAG_append_req) {
        plant_in_read(&client->cluster->swarm.config, client->netd.router, call);
        return;
    }
    positions_on_proposal(client, call->msg.u.append_req.proposal);
    plant_in_proposal(client, call, clock);
}

/* What the home node's process shows, as long as it runs. */
static void answer_shown(struct cl_client *client)
{
    struct router *router = client->netd.router;
    const struct cl_node *home = &client->cluster->nodes[client->netd.config.node.index];
    struct call *call;
    struct msg reply;
    while (home->node.bucket != NULL &&
           (call = router_take_shown(router, node_now(&home->node), &reply)) != NULL) {
        judge_shown(client, call, &reply);
        call->done(call, &reply);
    }
}

/* As if the bucket had sent the answer at this moment. */
static void judge_shown(struct cl_client *client, const struct call *call, const struct msg *reply)
{
    struct oracle *oracle = client->cluster->oracle;
    uint32_t home = client->netd.config.node.index;
    struct msg request = call->msg, answer = *reply;
    struct buf frames[2] = {{0}, {0}};
    /* Every message begins with its req_id; the router gives out none like this. */
    request.u.get_req.req_id = answer.u.events_reply.req_id = UINT64_MAX;
    msg_pack(&frames[0], &request);
    msg_pack(&frames[1], &answer);
    oracle_on_request(oracle, client->index, home, buf_span(&frames[0]));
    oracle_on_reply(oracle, client->index, home, buf_span(&frames[1]));
    client->cluster->totals.shown++;
    buf_release(&frames[0]);
    buf_release(&frames[1]);
}

void netd_flush(struct cl_client *client)
{
    struct cl_netd *netd = &client->netd;
    answer_shown(client);
    do {
        order_run(&netd->order, netd_now_ms(client));
        router_flush(netd->router, netd_now_ms(client), client_now(client));
    } while (order_has_work(&netd->order));
    if (!router_is_gathering(netd->router) || netd->polls)
        return;
    netd->polls = true;
    sched_after(&client->cluster->sched, POLL_NS, on_poll, client, 0);
}

static void on_poll(void *ctx, uint64_t unused)
{
    struct cl_client *client = ctx;
    (void)unused;
    client->netd.polls = false;
    netd_flush(client);
}

/* --- links --- */

void cl_client_on_link_up(struct cl_client *client, uint32_t node)
{
    set_linked(client, node, true);
    netd_flush(client);
}

void cl_client_on_link_lost(struct cl_client *client, uint32_t node)
{
    struct cl_netd *netd = &client->netd;
    /* Where the node's netd lives on, it tells that only the bucket's process has ended. Of a
     * copy that is removed, all hear that it is no longer there. */
    if (netd->reaches[node] && !is_home(client, node) && cl_has_netd(client->cluster, node) &&
        !client->cluster->nodes[node].node.released) {
        netd->linked[node] = false;
        router_remote_lost(netd->router, node, netd->bucket);
    } else {
        set_linked(client, node, false);
    }
    netd_flush(client);
}

void netd_reach(struct cl_client *client, uint32_t node)
{
    struct cl_netd *netd = &client->netd;
    netd->only = node;
    for (uint32_t n = 0; n < client->cluster->swarm.nodes; n++) {
        bool leaves = netd->reaches[n] && node != CL_NO_NODE && n != node;
        if (leaves)
            cluster_drop_link(client->cluster, client->index, n);
        set_linked(client, n, netd->linked[n] && !leaves);
    }
}

static void set_linked(struct cl_client *client, uint32_t node, bool linked)
{
    struct cl_netd *netd = &client->netd;
    bool reaches = linked && (netd->only == CL_NO_NODE || netd->only == node);
    netd->linked[node] = linked;
    if (netd->reaches[node] == reaches)
        return;
    netd->reaches[node] = reaches;
    if (is_home(client, node))
        router_local_state(netd->router, netd->bucket, reaches);
    else
        router_node_state(netd->router, node, reaches);
}

/* The bucket of the node that it lives on is asked by another way. */
static bool is_home(const struct cl_client *client, uint32_t node)
{
    return node == client->netd.config.node.index;
}

void cl_client_on_frame(struct cl_client *client, uint32_t node, struct span frame)
{
    struct cl_netd *netd = &client->netd;
    struct buf rooms[2] = {{0}, {0}};
    struct msg msg;
    if (!netd->reaches[node])
        return;
    plant_in_netd(client, &frame, &rooms[0]);
    plant_in_order_answers(client, netd->bucket, &frame, &rooms[1]);
    client->positions.heard_home |= is_home(client, node);
    if (!is_home(client, node))
        router_on_remote(netd->router, node, netd->bucket, frame);
    else
        while (msg_unpack(&frame, &msg) == ERR_OK)
            router_on_local(netd->router, netd->bucket, &msg);
    buf_release(&rooms[0]);
    buf_release(&rooms[1]);
    netd_flush(client);
}

void netd_on_neighbour_frame(struct cl_client *client, struct span frame)
{
    const uint32_t bucket = cl_neighbour_bucket(client->cluster);
    struct buf room = {0};
    struct msg msg;
    plant_in_order_answers(client, bucket, &frame, &room);
    while (msg_unpack(&frame, &msg) == ERR_OK)
        router_on_local(client->netd.router, bucket, &msg);
    buf_release(&room);
    netd_flush(client);
}
