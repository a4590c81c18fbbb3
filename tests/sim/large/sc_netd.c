/* A node's netd: the real router, and a model of the rest: frames between nodes, waiting for
 * company, gossip, sessions. Its rules and constants are those of netd/peers/peers.c,
 * netd/peers/gossip.c and netd/cluster/relay.c. */
#include <lz4.h>
#include <stdlib.h>

#include "common/assert.h"
#include "netd/peers/frame.h"
#include "tests/sim/large/sc.h"

#define TURN_NS_MIN  (20 * US)
#define TURN_NS_MAX  (100 * US)
#define DELAY_NS_MIN (50 * US) /* of the network, one way */
#define DELAY_NS_MAX (200 * US)
#define PATIENCE_NS  (5 * MS)
#define TICK_NS      (100 * MS)
#define HEARTBEAT_NS SECOND
/* To a node that shares no bucket. */
#define FAR_HEARTBEAT_NS (2 * SECOND)
/* A killed process's connections are reset at once; a new one's are there after a moment. */
#define LOST_NS        MS
#define SESSION_NS     (200 * MS)
#define LENGTH_BYTES   4u
#define PROCESSORS     2u
#define COMPRESS_BYTES 4096u /* netd/peers/frame.c: larger bodies are compressed */

struct frame {
    struct scale *scale;
    uint32_t from, to;
    uint64_t from_boot, to_boot;
    bool gossip;
    struct buf body;
};

static void end_router(struct sc_node *node);
static void on_sessions(void *ctx, uint64_t boot);
static void on_turn_time(void *ctx, uint64_t boot);
static void push(struct sc_node *node, uint32_t to);
static void be_patient(struct sc_node *node);
static void on_patience_end(void *ctx, uint64_t boot);
static void on_tick_time(void *ctx, uint64_t boot);
static struct span make_gossip(struct sc_node *node, struct buf *out);
static void launch(struct sc_node *node, uint32_t to, struct span body, bool gossip);
static void on_arrival(void *ctx, uint64_t bytes);
static void take_item(struct sc_node *node, uint32_t from, const struct msg_item *item);
static void take_gossip(struct sc_node *node, uint32_t from, const struct msg_gossip *gossip);
static void on_lost(void *ctx, uint64_t link);

/* --- the router --- */

static struct buf *on_outbox(void *ctx, uint32_t bucket)
{
    struct sc_node *node = ctx;
    (void)bucket;
    return &node->local;
}

static void on_flush(void *ctx, uint32_t bucket)
{
    struct sc_node *node = ctx;
    if (node->local.len > 0)
        netd_pass_to_local(node, scale_replica(node->scale, bucket, node->index), RELAY_REQUEST,
                           netd_link(node), buf_span(&node->local));
    node->local.len = 0;
}

static bool on_send(void *ctx, uint32_t to, uint32_t bucket, struct span bytes)
{
    netd_send(ctx, to, RELAY_REQUEST, bucket, bytes);
    return true;
}

static struct clock_reading read_clocks(void *ctx)
{
    const struct sc_node *node = ctx;
    return (struct clock_reading){netd_wall_ns(node), node->scale->sched.now_ns};
}

void netd_submit(struct sc_node *node, uint32_t partition, struct call *call)
{
    router_submit(node->router, partition % node->config.bucket.count, call);
    netd_plan_turn(node);
}

void netd_on_reply(struct sc_node *node, uint32_t from, uint32_t bucket, struct span bytes)
{
    struct msg msg;
    netd_plan_turn(node);
    if (from != node->index)
        router_on_remote(node->router, from, bucket, bytes);
    else
        while (msg_unpack(&bytes, &msg) == ERR_OK)
            router_on_local(node->router, bucket, &msg);
}

/* --- life --- */

void netd_init(struct sc_node *node)
{
    const struct sc_options *options = &node->scale->options;
    struct config *config = &node->config;
    node->peers = calloc(options->nodes, sizeof *node->peers);
    ASSERT(node->peers != NULL);
    node->log.level = LOG_ERROR + 1;
    config_init(config);
    config->bucket.count = options->buckets;
    config->partition.count = options->partitions;
    config->node.count = options->nodes;
    config->node.index = node->index;
    config->replication.factor = options->factor;
}

void netd_release(struct sc_node *node)
{
    if (node->alive)
        end_router(node);
    for (uint32_t i = 0; i < node->scale->options.nodes; i++) {
        peer_outbox_release(&node->peers[i].outbox);
        peer_inbox_release(&node->peers[i].inbox);
    }
    free(node->peers);
    buf_release(&node->local);
    config_release(&node->config);
}

static void end_router(struct sc_node *node)
{
    calls_on_netd_end(node);
    router_free(node->router);
    node->router = NULL;
}

/* A session between two nodes is there a moment after both are. */
static bool in_session(const struct sc_node *a, const struct sc_node *b)
{
    uint64_t since = max_u64(a->started_ns, b->started_ns);
    return a->alive && b->alive && a->scale->sched.now_ns >= since + SESSION_NS;
}

void netd_start(struct sc_node *node)
{
    struct scale *scale = node->scale;
    node->alive = true;
    node->turn_planned = node->patient = false;
    const struct router_callbacks callbacks = {.ctx = node,
                                               .outbox = on_outbox,
                                               .flush = on_flush,
                                               .on_bucket_up = live_reader_on_bucket_up,
                                               .on_bucket_lost = live_reader_on_bucket_lost,
                                               .send = on_send,
                                               .on_order_tail = live_reader_on_tail,
                                               .read_clocks = read_clocks};
    node->router = router_new(&node->config, &node->log, node->boot, PROCESSORS, &callbacks);
    router_begin_positions(node->router);
    for (uint32_t i = 0; i < node->replica_count; i++)
        router_local_state(node->router, node->replicas[i]->bucket, true);
    /* Heartbeats of nodes, and to one node and another, don't coincide but by chance. */
    for (uint32_t i = 0; i < scale->options.nodes; i++) {
        struct sc_peer *peer = &node->peers[i];
        peer_outbox_clear(&peer->outbox);
        peer_inbox_clear(&peer->inbox);
        peer->patient_bytes = 0;
        peer->gossip_due = true;
        peer->gossip_ns = scale->sched.now_ns;
    }
    sched_after(&scale->sched, prng_below(&scale->prng, TICK_NS), on_tick_time, node, node->boot);
    sched_after(&scale->sched, SESSION_NS, on_sessions, node, node->boot);
}

/* With all that are there by now: later ones come by themselves. */
static void on_sessions(void *ctx, uint64_t boot)
{
    struct sc_node *node = ctx;
    struct scale *scale = node->scale;
    for (uint32_t i = 0; node->boot == boot && i < scale->options.nodes; i++) {
        struct sc_node *other = &scale->nodes[i];
        if (i == node->index || !in_session(node, other))
            continue;
        router_node_state(node->router, i, true);
        router_node_state(other->router, node->index, true);
    }
}

void netd_end(struct sc_node *node)
{
    struct scale *scale = node->scale;
    sched_after(&scale->sched, LOST_NS, on_lost, scale, netd_link(node));
    end_router(node);
    node->alive = false;
    node->boot++; /* what is under way is of the past */
}

/* The others' sessions with it have ended. */
static void on_lost(void *ctx, uint64_t link)
{
    struct scale *scale = ctx;
    uint32_t lost = (uint32_t)link % SC_NODES_MAX;
    for (uint32_t i = 0; i < scale->options.nodes; i++) {
        struct sc_node *node = &scale->nodes[i];
        struct sc_peer *peer = &node->peers[lost];
        node->traffic.dropped += peer_outbox_clear(&peer->outbox);
        peer_inbox_clear(&peer->inbox);
        peer->patient_bytes = 0;
        if (!node->alive)
            continue;
        router_node_state(node->router, lost, false);
        netd_plan_turn(node);
        for (uint32_t k = 0; k < node->replica_count; k++)
            node_lose_link(&node->replicas[k]->process, (uint32_t)link);
    }
}

/* --- out --- */

void netd_send(struct sc_node *from, uint32_t to, enum relay_kind kind, uint32_t bucket,
               struct span bytes)
{
    struct sc_peer *peer = &from->peers[to];
    ASSERT(to != from->index);
    if (!in_session(from, &from->scale->nodes[to])) {
        from->traffic.dropped++;
        return;
    }
    bool patient = kind == RELAY_TICK && peer_outbox_bytes(&peer->outbox) == peer->patient_bytes;
    if (!peer_outbox_put(&peer->outbox, kind, bucket, bytes)) {
        from->traffic.dropped++;
        return;
    }
    from->traffic.ticks_out += kind == RELAY_TICK;
    if (patient)
        peer->patient_bytes = peer_outbox_bytes(&peer->outbox);
    if (kind == RELAY_TICK)
        be_patient(from);
    netd_plan_turn(from);
}

void netd_plan_turn(struct sc_node *node)
{
    struct scale *scale = node->scale;
    if (node->turn_planned || !node->alive)
        return;
    node->turn_planned = true;
    sched_after(&scale->sched, prng_range(&scale->prng, TURN_NS_MIN, TURN_NS_MAX), on_turn_time,
                node, node->boot);
}

static void on_turn_time(void *ctx, uint64_t boot)
{
    struct sc_node *node = ctx;
    if (node->boot != boot || !node->alive)
        return;
    node->turn_planned = false;
    node->traffic.netd_turns++;
    if (node->reader != NULL)
        live_reader_turn(node->reader);
    router_flush(node->router, netd_now_ms(node), node->scale->sched.now_ns);
    if (router_is_gathering(node->router))
        netd_plan_turn(node);
    for (uint32_t i = 0; i < node->scale->options.nodes; i++) {
        struct sc_peer *peer = &node->peers[i];
        if (i != node->index && in_session(node, &node->scale->nodes[i]) &&
            (peer->gossip_due || peer_outbox_bytes(&peer->outbox) > peer->patient_bytes))
            push(node, i);
    }
}

static void push(struct sc_node *node, uint32_t to)
{
    struct sc_peer *peer = &node->peers[to];
    if (peer->gossip_due) {
        struct buf gossip = {0};
        peer->gossip_due = false;
        peer->gossip_ns = node->scale->sched.now_ns;
        launch(node, to, make_gossip(node, &gossip), true);
        buf_release(&gossip);
    }
    uint64_t items;
    for (struct span body; (body = peer_outbox_take(&peer->outbox, &items)).len > 0;) {
        launch(node, to, body, false);
        node->traffic.items_out += items;
    }
    peer->patient_bytes = 0;
}

/* As it travels: netd/peers/frame.c. */
static size_t frame_bytes(struct span body)
{
    size_t len = body.len;
    if (body.len >= COMPRESS_BYTES) {
        char *room = malloc(body.len);
        ASSERT(room != NULL);
        int packed = LZ4_compress_default((const char *)body.ptr, room, (int)body.len,
                                          (int)(body.len - body.len / 8));
        len = packed > 0 ? (size_t)packed : len;
        free(room);
    }
    return LENGTH_BYTES + peer_frame_bytes_max(len);
}

static void launch(struct sc_node *node, uint32_t to, struct span body, bool gossip)
{
    struct scale *scale = node->scale;
    struct frame *frame = calloc(1, sizeof *frame);
    ASSERT(frame != NULL && body.len > 0);
    *frame = (struct frame){.scale = scale,
                            .from = node->index,
                            .to = to,
                            .from_boot = node->boot,
                            .to_boot = scale->nodes[to].boot,
                            .gossip = gossip};
    buf_append_span(&frame->body, body);
    size_t bytes = frame_bytes(body);
    node->traffic.frames_out++;
    node->traffic.bytes_out += bytes;
    node->traffic.gossip_frames_out += gossip;
    node->traffic.gossip_bytes_out += gossip ? bytes : 0;
    /* The same delay for all of a pair: frames keep their order. */
    uint64_t spread = DELAY_NS_MAX - DELAY_NS_MIN;
    uint64_t delay = DELAY_NS_MIN + ((uint64_t)node->index * 7919 + (uint64_t)to * 104729) % spread;
    sched_after(&scale->sched, delay, on_arrival, frame, bytes);
}

/* --- waiting for company --- */

static void be_patient(struct sc_node *node)
{
    if (node->patient)
        return;
    node->patient = true;
    sched_after(&node->scale->sched, PATIENCE_NS, on_patience_end, node, node->boot);
}

static void on_patience_end(void *ctx, uint64_t boot)
{
    struct sc_node *node = ctx;
    if (node->boot != boot || !node->alive)
        return;
    node->patient = false;
    for (uint32_t i = 0; i < node->scale->options.nodes; i++)
        node->peers[i].patient_bytes = 0;
    for (uint32_t i = 0; i < node->replica_count; i++) {
        if (node->replicas[i]->patient_count > 0)
            replica_plan_turn(node->replicas[i]);
    }
    netd_plan_turn(node);
}

void netd_pass_to_local(struct sc_node *node, struct sc_replica *replica, enum relay_kind kind,
                        uint32_t from, struct span bytes)
{
    bool patient = kind == RELAY_TICK && replica->input_count == replica->patient_count &&
                   !replica->turn_planned;
    if (replica->process.bucket == NULL)
        return;
    replica_take(replica, kind, from, bytes);
    if (patient)
        replica->patient_count++;
    else
        replica_plan_turn(replica);
    if (kind == RELAY_TICK)
        be_patient(node);
}

/* --- gossip --- */

static void on_tick_time(void *ctx, uint64_t boot)
{
    struct sc_node *node = ctx;
    struct scale *scale = node->scale;
    if (node->boot != boot || !node->alive)
        return;
    for (uint32_t i = 0; i < scale->options.nodes; i++) {
        struct sc_peer *peer = &node->peers[i];
        peer->gossip_due |= scale->sched.now_ns - peer->gossip_ns >=
                            (peer->shares ? HEARTBEAT_NS : FAR_HEARTBEAT_NS);
    }
    router_tick(node->router, netd_now_ms(node));
    if (node->reader != NULL)
        live_reader_tick(node->reader);
    netd_plan_turn(node);
    sched_after(&scale->sched, TICK_NS, on_tick_time, node, boot);
}

void netd_note_state(struct sc_node *node, struct sc_replica *replica)
{
    struct replica_state *told = &replica->told, now;
    bucket_get_replica_state(replica->process.bucket, &now);
    bool changed = now.role != told->role || now.term != told->term || now.leader != told->leader;
    *told = now;
    if (!changed)
        return;
    if (now.leader != 0)
        router_hint(node->router, replica->bucket,
                    node->scale->buckets[replica->bucket].nodes[now.leader - 1] + 1, now.term);
    for (uint32_t i = 0; i < node->scale->options.nodes; i++)
        node->peers[i].gossip_due = true;
    netd_plan_turn(node);
}

static struct span make_gossip(struct sc_node *node, struct buf *out)
{
    struct buf buckets = {0};
    for (uint32_t i = 0; i < node->replica_count; i++) {
        const struct sc_replica *replica = node->replicas[i];
        const struct replica_state *told = &replica->told;
        uint32_t leader = told->leader == 0
                              ? 0
                              : node->scale->buckets[replica->bucket].nodes[told->leader - 1] + 1;
        rec_pack_gossip_bucket(&buckets, &(struct rec_gossip_bucket){.bucket = replica->bucket,
                                                                     .state = BUCKET_UP,
                                                                     .role = told->role,
                                                                     .term = told->term,
                                                                     .leader = leader,
                                                                     .commit_idx = told->commit_idx,
                                                                     .last_idx = told->last_idx,
                                                                     .ready = told->ready});
    }
    uint64_t now_us = netd_wall_ns(node) / US;
    msg_pack_gossip(out, &(struct msg_gossip){.age = now_us / 1000,
                                              .stamp_us = now_us,
                                              .echo_stamp_us = now_us,
                                              .echo_held_us = 500000,
                                              .buckets = buf_span(&buckets),
                                              .wall_ns = netd_wall_ns(node),
                                              .clock = router_clock(node->router)->position});
    buf_release(&buckets);
    return buf_span(out);
}

/* --- in --- */

static void on_arrival(void *ctx, uint64_t bytes)
{
    struct frame *frame = ctx;
    struct scale *scale = frame->scale;
    struct sc_node *node = &scale->nodes[frame->to];
    struct span rest = buf_span(&frame->body);
    bool arrives = node->alive && node->boot == frame->to_boot &&
                   scale->nodes[frame->from].boot == frame->from_boot;
    if (arrives) {
        node->traffic.frames_in++;
        node->traffic.bytes_in += bytes;
        netd_plan_turn(node);
    }
    struct msg msg;
    while (arrives && rest.len > 0) {
        ASSERT(msg_unpack(&rest, &msg) == ERR_OK);
        if (msg.tag == TAG_item)
            take_item(node, frame->from, &msg.u.item);
        else
            take_gossip(node, frame->from, &msg.u.gossip);
    }
    buf_release(&frame->body);
    free(frame);
}

static void take_item(struct sc_node *node, uint32_t from, const struct msg_item *item)
{
    struct scale *scale = node->scale;
    bool whole;
    struct span bytes;
    ASSERT(peer_inbox_put(&node->peers[from].inbox, item, &whole, &bytes) == ERR_OK);
    if (!whole)
        return;
    node->traffic.items_in++;
    uint32_t bucket = (uint32_t)item->bucket;
    enum relay_kind kind = (enum relay_kind)item->kind;
    if (kind == RELAY_REPLY) {
        netd_on_reply(node, from, bucket, bytes);
        return;
    }
    uint32_t slot = 0;
    while (kind != RELAY_REQUEST && scale->buckets[bucket].nodes[slot] != from)
        slot++;
    netd_pass_to_local(node, scale_replica(scale, bucket, node->index), kind,
                       kind == RELAY_REQUEST ? netd_link(&scale->nodes[from]) : slot, bytes);
}

static void take_gossip(struct sc_node *node, uint32_t from, const struct msg_gossip *gossip)
{
    struct span rest = gossip->buckets;
    struct rec_gossip_bucket record;
    node_clock_learn(router_clock(node->router), gossip->clock);
    node_clock_hear(router_clock(node->router), from, gossip->wall_ns, node->scale->sched.now_ns);
    while (rec_next_gossip_bucket(&rest, &record) == ERR_OK) {
        if (record.leader != 0)
            router_hint(node->router, (uint32_t)record.bucket, record.leader, record.term);
    }
}
