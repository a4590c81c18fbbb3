/* Drives replicas towards their target placement, once the cluster has a membership list.
 *
 * Each node computes the wanted nodes of every bucket from the list and the nodes' ranks (ranks.h),
 * and learns the present holders from gossip. It then does three things:
 * 1. It tells each local bucket its wanted nodes. The bucket's leader adds and removes the replicas
 *    (docs/internals/replication.md).
 * 2. It tells the router where each bucket can be reached.
 * 3. Every HOLD_MS, it asks each wanted node that lacks a bucket led here to start a replica.
 *
 * One local leader at a time *feeds* its learners, so the limit on the copying speed holds for the
 * whole node. Nothing here is stored: all of it follows again from the list and the gossip. */
#include <stdlib.h>

#include "common/assert.h"
#include "netd/cluster/internal.h"

#define HOLD_MS 300U

static void rank(struct cluster *cluster);
static void place(struct cluster *cluster);
static void find_holders(struct cluster *cluster);
static void forget_replaced(struct cluster *cluster, uint32_t bucket);
static void route(struct cluster *cluster, uint32_t bucket);
static void choose_fed(struct cluster *cluster);
static void tell_wanted(const struct cluster *cluster, uint32_t bucket);
static void send_holds(const struct cluster *cluster, uint32_t bucket);

static bool is_alive(const struct cluster *cluster, uint32_t node)
{
    return node == cluster->self ||
           (cluster->peers != NULL && peers_boot(cluster->peers, node) != 0);
}

static const struct holder *find_holder(const struct holders *holders, uint32_t node)
{
    for (uint32_t i = 0; i < holders->count; i++) {
        if (holders->list[i].node == node)
            return &holders->list[i];
    }
    return NULL;
}

void moves_on_roster(struct cluster *cluster)
{
    struct moves *moves = &cluster->moves;
    if (moves->wanted == NULL) {
        moves->wanted = calloc(cluster->bucket_count, sizeof *moves->wanted);
        moves->holders = calloc(cluster->bucket_count, sizeof *moves->holders);
        ASSERT(moves->wanted != NULL && moves->holders != NULL);
        moves->fed = VIEW_NONE;
        moves->ticked_ms = netd_env_ms(cluster->config.env);
        for (uint32_t i = 0; i < cluster->bucket_count; i++)
            cluster->locals[i].placed = cluster->locals[i].held;
    }
    node_clock_set_roster(router_clock(cluster->config.router), &cluster->roster);
    ranks_update(&moves->ranks);
    place(cluster);
    find_holders(cluster);
}

void moves_on_local(struct cluster *cluster, uint32_t bucket)
{
    route(cluster, bucket);
    tell_wanted(cluster, bucket);
}

/* A new node starts all its learners together. Until the next tick, every bucket would send to them
 * at the full rate, and clients would wait behind that burst. */
void moves_on_learner(struct cluster *cluster)
{
    if (cluster->moves.fed == VIEW_NONE)
        choose_fed(cluster);
}

/* Ranks the nodes at once, so that a bucket hears of new wanted nodes before it hears from the
 * sender's replica. */
void moves_on_silences(struct cluster *cluster, struct span records)
{
    ranks_take_silences(&cluster->moves.ranks, records);
    rank(cluster);
}

void moves_tick(struct cluster *cluster, uint64_t now_ms)
{
    struct moves *moves = &cluster->moves;
    ranks_tick(&moves->ranks, now_ms - moves->ticked_ms);
    moves->ticked_ms = now_ms;
    rank(cluster);
    if (moves->stale)
        find_holders(cluster);
    choose_fed(cluster);
    if (now_ms < moves->hold_at_ms)
        return;
    moves->hold_at_ms = now_ms + HOLD_MS;
    for (uint32_t i = 0; i < cluster->bucket_count; i++)
        send_holds(cluster, i);
}

/* --- Where copies belong --- */

static void rank(struct cluster *cluster)
{
    if (!ranks_update(&cluster->moves.ranks))
        return;
    place(cluster);
    cluster->gossip_now = true;
}

static void place(struct cluster *cluster)
{
    struct moves *moves = &cluster->moves;
    placement_of_roster(moves->ranks.list, &cluster->roster,
                        cluster->config.config->replication.factor, cluster->bucket_count,
                        moves->wanted);
    moves->stale = true;
    for (uint32_t i = 0; i < cluster->bucket_count; i++)
        tell_wanted(cluster, i);
}

/* --- Where they are --- */

static void add_holders(struct cluster *cluster, bool alive)
{
    struct peer_info info;
    for (uint32_t node = 0; cluster->peers != NULL && node < peers_count(cluster->peers); node++) {
        if (!peers_get_node(cluster->peers, node, &info) || info.alive != alive)
            continue;
        for (unsigned i = 0; i < info.bucket_count; i++) {
            struct holders *holders = &cluster->moves.holders[info.buckets[i].bucket];
            if (holders->count < sizeof holders->list / sizeof *holders->list)
                holders->list[holders->count++] = (struct holder){
                    .node = node,
                    .alive = alive,
                    .votes = info.buckets[i].voteless == 0 && info.buckets[i].last_idx != 0};
        }
    }
}

/* Collects each bucket's holders from the gossip, with the reachable ones first. forget_replaced
 * relies on that order. */
static void find_holders(struct cluster *cluster)
{
    cluster->moves.stale = false;
    for (uint32_t i = 0; i < cluster->bucket_count; i++)
        cluster->moves.holders[i].count = 0;
    add_holders(cluster, true);
    add_holders(cluster, false);
    for (uint32_t i = 0; i < cluster->bucket_count; i++) {
        forget_replaced(cluster, i);
        route(cluster, i);
    }
}

static bool votes(const struct cluster *cluster, uint32_t bucket, uint32_t node)
{
    const struct local_bucket *local = &cluster->locals[bucket];
    const struct holder *holder = find_holder(&cluster->moves.holders[bucket], node);
    if (node == cluster->self)
        return local->known && !local->voteless;
    return holder != NULL && holder->alive && holder->votes;
}

/* Forgets the replicas of unreachable nodes once all wanted nodes vote. Those replicas have been
 * replaced then, but their nodes can't say so. */
static void forget_replaced(struct cluster *cluster, uint32_t bucket)
{
    const struct placement *wanted = &cluster->moves.wanted[bucket];
    struct holders *holders = &cluster->moves.holders[bucket];
    for (uint32_t i = 0; i < wanted->count; i++) {
        if (!votes(cluster, bucket, wanted->nodes[i]))
            return;
    }
    while (holders->count > 0 && !holders->list[holders->count - 1].alive)
        peers_forget_bucket(cluster->peers, holders->list[--holders->count].node, bucket);
}

static void add_node(struct router_nodes *nodes, uint32_t node, bool alive)
{
    for (uint32_t i = 0; i < nodes->count; i++) {
        if (nodes->list[i].node == node)
            return;
    }
    if (nodes->count < ROUTER_NODES_MAX)
        nodes->list[nodes->count++] = (struct router_node){.node = node, .alive = alive};
}

/* Unreachable wanted nodes count too, so that the router asks them as soon as they are back. */
static void route(struct cluster *cluster, uint32_t bucket)
{
    const struct local_bucket *local = &cluster->locals[bucket];
    const struct holders *holders = &cluster->moves.holders[bucket];
    const struct placement *wanted = &cluster->moves.wanted[bucket];
    struct router_nodes nodes = {0};
    if (local->placed || local->linked)
        add_node(&nodes, cluster->self, true);
    for (unsigned pass = 0; pass < 2; pass++) { /* voters first */
        for (uint32_t i = 0; i < holders->count; i++) {
            const struct holder *holder = &holders->list[i];
            if (holder->alive && (holder->votes || pass == 1))
                add_node(&nodes, holder->node, is_alive(cluster, holder->node));
        }
    }
    for (uint32_t i = 0; i < wanted->count; i++) {
        if (!is_alive(cluster, wanted->nodes[i]))
            add_node(&nodes, wanted->nodes[i], false);
    }
    for (uint32_t i = 0; i < nodes.count; i++) { /* a learner can't serve reads yet */
        uint32_t node = nodes.list[i].node;
        nodes.list[i].near = votes(cluster, bucket, node) &&
                             roster_share_zone(&cluster->roster, cluster->self, node);
    }
    router_set_nodes(cluster->config.router, bucket, &nodes);
}

/* --- What buckets and nodes are told --- */

static bool feeds(const struct cluster *cluster, uint32_t bucket)
{
    return cluster->locals[bucket].known && cluster->locals[bucket].last.feeds;
}

/* Chooses the one bucket that feeds its learners, whose new replica then votes sooner. */
static void choose_fed(struct cluster *cluster)
{
    struct moves *moves = &cluster->moves;
    if (moves->fed != VIEW_NONE && feeds(cluster, moves->fed))
        return;
    uint32_t next = VIEW_NONE;
    for (uint32_t i = 0; i < cluster->bucket_count && next == VIEW_NONE; i++)
        next = feeds(cluster, i) ? i : VIEW_NONE;
    if (next == moves->fed)
        return;
    moves->fed = next;
    for (uint32_t i = 0; i < cluster->bucket_count; i++)
        tell_wanted(cluster, i);
}

static void tell_wanted(const struct cluster *cluster, uint32_t bucket)
{
    const struct moves *moves = &cluster->moves;
    struct buf *out = links_outbox(cluster->config.links, bucket, false);
    if (out == NULL)
        return;
    struct buf nodes = {0};
    for (uint32_t i = 0; i < moves->wanted[bucket].count; i++)
        rec_pack_wanted_node(&nodes,
                             &(struct rec_wanted_node){.node = moves->wanted[bucket].nodes[i]});
    msg_pack_wanted(
        out, &(struct msg_wanted){.nodes = buf_span(&nodes),
                                  .bytes_per_s = cluster->config.config->cluster.copy_bytes_per_s,
                                  .waits = moves->fed != VIEW_NONE && moves->fed != bucket});
    buf_release(&nodes);
}

static void send_holds(const struct cluster *cluster, uint32_t bucket)
{
    const struct local_bucket *local = &cluster->locals[bucket];
    const struct placement *wanted = &cluster->moves.wanted[bucket];
    if (!local->known || local->last.role != VIEW_LEADER)
        return;
    for (uint32_t i = 0; i < wanted->count; i++) {
        uint32_t node = wanted->nodes[i];
        if (node != cluster->self && find_holder(&cluster->moves.holders[bucket], node) == NULL)
            peers_send_hold(cluster->peers, node, bucket);
    }
}
