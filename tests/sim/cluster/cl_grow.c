/* Changes the simulated bucket's target placement (the "wanted" nodes) again and again, so that its
 * replicas must move. A bucket is one Raft group, and changes its voters by itself. This file does
 * what the nodes' other processes (netd and the supervisor) do then: each node hears of a change at
 * its own time and tells its bucket; a leader's node has the bucket started ("held") where it is
 * wanted; a replica (copy) that has deleted its files ("released") isn't started again. In the end,
 * exactly the wanted nodes must have a replica. A bucket's "birth" is its first set of nodes.
 *
 * In some seeds one node ends while the voters change, and never comes back. `grow.lost` is its
 * index plus 1, or 0. */
#include "bucketd/core/bucket_internal.h"
#include "tests/sim/cluster/cl_internal.h"

#define CHANGES_MAX 12u
#define WANTED_MIN  3u
#define HOLD_NS     (100 * MS)

static void change(struct cluster *cluster, struct prng *prng, struct cl_nodes *nodes);
static void add_any(const struct cluster *cluster, struct prng *prng, struct cl_nodes *nodes);
static void remove_at(struct cl_nodes *nodes, uint32_t at);
static void publish(struct cluster *cluster);
static void on_heard(void *ctx, uint64_t unused);
static void on_hold(void *ctx, uint64_t unused);
static void hold_wanted(struct cl_node *leader);
static void on_loss(void *ctx, uint64_t unused);
static bool may_be_lost(struct cl_node *node);
static void count_file(void *ctx, const char *path, uint64_t size);

/* --- the wanted nodes --- */

void cl_grow_begin(struct cluster *cluster)
{
    cluster->grow.before = cluster->wanted;
    if (cl_has(cluster, CL_GROW))
        sched_after(&cluster->sched, HOLD_NS, on_hold, cluster, 0);
}

/* Makes one change. Seeds with zones get theirs from cl_zones.c instead. */
void cl_grow_strike(struct cluster *cluster, struct prng *prng)
{
    struct cl_grow *grow = &cluster->grow;
    if (grow->changes == CHANGES_MAX || cl_has(cluster, CL_ZONES))
        return;
    struct cl_nodes nodes = grow->before;
    grow->before = cluster->wanted;
    if (!prng_chance(prng, 250000)) { /* else the last change is taken back */
        nodes = cluster->wanted;
        for (uint64_t times = prng_range(prng, 1, 3); times > 0; times--)
            change(cluster, prng, &nodes);
    }
    cluster->wanted = nodes;
    grow->changes++;
    grow->published = false;
    publish(cluster);
}

/* Adds a node to the list, removes one, or replaces one. */
static void change(struct cluster *cluster, struct prng *prng, struct cl_nodes *nodes)
{
    uint64_t way = nodes->count < WANTED_MIN ? 0 : prng_below(prng, 4);
    if (way != 1)
        add_any(cluster, prng, nodes);
    if (way != 0 && nodes->count > WANTED_MIN)
        remove_at(nodes, (uint32_t)prng_below(prng, nodes->count));
}

static void add_any(const struct cluster *cluster, struct prng *prng, struct cl_nodes *nodes)
{
    uint32_t all = cluster->swarm.nodes, first = (uint32_t)prng_below(prng, all);
    for (uint32_t i = 0; i < all; i++) {
        uint32_t node = (first + i) % all;
        if (cl_nodes_have(nodes, node) || node + 1 == cluster->grow.lost)
            continue;
        uint32_t at = (uint32_t)prng_below(prng, nodes->count + 1);
        nodes->list[nodes->count++] = nodes->list[at];
        nodes->list[at] = node;
        return;
    }
}

static void remove_at(struct cl_nodes *nodes, uint32_t at)
{
    nodes->list[at] = nodes->list[--nodes->count];
}

/* Fixes the final placement when the faults end: without the lost node, and with enough nodes. */
void cl_grow_end(struct cluster *cluster)
{
    struct cl_nodes *nodes = &cluster->wanted;
    if (!cl_has(cluster, CL_GROW))
        return;
    for (uint32_t i = 0; i < nodes->count; i++) {
        if (nodes->list[i] + 1 == cluster->grow.lost)
            remove_at(nodes, i);
    }
    while (nodes->count < WANTED_MIN)
        add_any(cluster, cl_prng(cluster, CL_GROW), nodes);
    cluster->grow.published = false;
}

/* Lets all nodes hear of the target placement. A cluster gets its first membership list only when
 * its logs have begun, which is when the oracle has seen a committed set of voters. */
static void publish(struct cluster *cluster)
{
    if (cluster->grow.published || oracle_fewest_voters(cluster->oracle) == 0)
        return;
    cluster->grow.published = true;
    cluster->totals.lists++;
    for (uint32_t i = 0; i < cluster->swarm.nodes; i++)
        cl_grow_hear_later(&cluster->nodes[i]);
}

/* --- what a node does --- */

void cl_grow_hear_later(struct cl_node *node)
{
    struct cluster *cluster = node->cluster;
    uint64_t delay = prng_range(cl_prng(cluster, CL_GROW), 1, cluster->swarm.gossip_ns_max);
    sched_after(&cluster->sched, delay, on_heard, node, 0);
}

static void on_heard(void *ctx, uint64_t unused)
{
    struct cl_node *node = ctx;
    const struct bucket *bucket = node->node.bucket;
    (void)unused;
    if (node->cluster->over)
        return;
    node->wanted = cl_has(node->cluster, CL_ZONES) ? cl_zones_wanted(node) : node->cluster->wanted;
    if (bucket != NULL && raft_is_alone(bucket->raft))
        cl_node_stop(node); /* an unreplicated bucket restarts as a replica */
    else if (node->state == CL_UP)
        cl_grow_on_up(node);
}

/* A node that has heard of a placement has a membership list (`listed`). Its bucket then treats an
 * empty directory as a lost log (`had_log`), and bootstraps no new one. */
void cl_grow_on_start(struct cl_node *node)
{
    node->node.config.listed = node->wanted.count > 0;
    node->node.config.had_log |= node->node.config.listed;
}

/* Tells the node's bucket where it is wanted. While faults last (CL_STORM), it sometimes adds
 * `waits`: another bucket of the node fills its new replicas first. */
void cl_grow_on_up(struct cl_node *node)
{
    struct cluster *cluster = node->cluster;
    struct buf nodes = {0}, frame = {0};
    if (node->wanted.count == 0)
        return;
    for (uint32_t i = 0; i < node->wanted.count; i++)
        rec_pack_wanted_node(&nodes, &(struct rec_wanted_node){.node = node->wanted.list[i]});
    bool waits = cluster->phase == CL_STORM && prng_chance(cl_prng(cluster, CL_GROW), 150000);
    msg_pack_wanted(&frame, &(struct msg_wanted){.nodes = buf_span(&nodes),
                                                 .bytes_per_s = cluster->swarm.copy_bytes_per_s,
                                                 .waits = waits});
    buf_release(&nodes);
    if (waits)
        cl_grow_hear_later(node);
    cl_node_take(node, INPUT_NOTICE, 0, 0, &frame);
}

static void on_hold(void *ctx, uint64_t unused)
{
    struct cluster *cluster = ctx;
    (void)unused;
    if (cluster->over)
        return;
    if (cluster->grow.changes > 0 || cluster->phase == CL_END)
        publish(cluster);
    uint32_t leader = cl_leader(cluster);
    if (leader != UINT32_MAX)
        hold_wanted(&cluster->nodes[leader]);
    sched_after(&cluster->sched, HOLD_NS, on_hold, cluster, 0);
}

static void hold_wanted(struct cl_node *leader)
{
    struct cluster *cluster = leader->cluster;
    for (uint32_t i = 0; i < leader->wanted.count; i++) {
        struct cl_node *node = &cluster->nodes[leader->wanted.list[i]];
        if (node->replica || node->wanted.count == 0 || cl_grow_is_lost(cluster, node->index) ||
            cl_net_is_cut(cluster, leader->index, node->index))
            continue;
        trace_line(&cluster->trace, "n%u is to hold the bucket", node->index);
        node->replica = true;
        cl_node_start_after(node, MS);
    }
}

void cl_grow_on_release(struct cl_node *node)
{
    trace_line(&node->cluster->trace, "n%u has removed its copy", node->index);
    oracle_on_release(node->cluster->oracle, node->index);
    cl_node_stay_down(node);
    node->replica = node->wiped = false;
    node->harm_count = 0;
    node->voter_idx = node->disk_id = 0;
}

/* A node whose disk is lost may come back without a membership list, as it was first set up. Only a
 * node of the birth does, and not if the birth had fewer than three nodes. */
void cl_grow_on_wipe(struct cl_node *node)
{
    const struct cl_nodes *birth = &node->cluster->swarm.birth;
    if (node->wanted.count == 0 || birth->count < WANTED_MIN || !cl_nodes_have(birth, node->index))
        return;
    node->wanted.count = 0;
    cl_grow_hear_later(node);
}

/* --- a node that never comes back --- */

/* Runs after an event-loop iteration of a node. If that leads, and its change of voters isn't
 * committed yet, a random voter may be lost (1 in 10). */
void cl_grow_look(struct cl_node *node)
{
    struct cluster *cluster = node->cluster;
    const struct bucket *bucket = node->node.bucket;
    struct prng *prng = cl_prng(cluster, CL_GONE);
    if (cluster->grow.lost != 0 || cluster->phase == CL_END || !raft_leads(bucket->raft) ||
        wal_config_idx(bucket->wal) <= wal_commit_idx(bucket->wal) || !prng_chance(prng, 100000))
        return;
    const struct wal_voters *voters = wal_voters(bucket->wal);
    uint32_t victim = voters->list[prng_below(prng, voters->count)].node;
    sched_after(&cluster->sched, 1, on_loss, &cluster->nodes[victim], 0);
}

static void on_loss(void *ctx, uint64_t unused)
{
    struct cl_node *node = ctx;
    struct cluster *cluster = node->cluster;
    (void)unused;
    if (cluster->over || cluster->phase == CL_END || !may_be_lost(node))
        return;
    cluster->grow.lost = node->index + 1;
    cluster->totals.gone++;
    cl_grow_end_for_good(node);
}

bool cl_grow_is_lost(const struct cluster *cluster, uint32_t node)
{
    return node + 1 == cluster->grow.lost || (cluster->grow.lost_zone >> node & 1U) != 0;
}

void cl_grow_end_for_good(struct cl_node *node)
{
    trace_line(&node->cluster->trace, "n%u is gone for good", node->index);
    cl_node_end_now(node, NODE_POWER_CUT);
    cl_node_stay_down(node);
    node->replica = false;
}

/* Tells whether the bucket must survive the node's loss. As a rule it must if it must survive the
 * loss of that disk. A sole voter must also survive the loss of a node that is joining. */
static bool may_be_lost(struct cl_node *node)
{
    const struct cluster *cluster = node->cluster;
    if (cluster->swarm.birth.count == 1 && oracle_fewest_voters(cluster->oracle) == 1 &&
        !oracle_is_voter(cluster->oracle, node->index))
        return cluster->grow.lost == 0;
    return cl_damage_may_wipe(node);
}

bool cl_grow_stands_harm(const struct cluster *cluster)
{
    return cluster->grow.lost == 0 && oracle_fewest_voters(cluster->oracle) >= WANTED_MIN;
}

/* --- the end --- */

bool cl_grow_is_done(struct cluster *cluster, struct buf *why)
{
    for (uint32_t i = 0; i < cluster->swarm.nodes; i++) {
        struct cl_node *node = &cluster->nodes[i];
        bool wanted = cl_nodes_have(&cluster->wanted, i);
        uint32_t files = 0;
        if (!node->replica && !cl_grow_is_lost(cluster, i))
            sim_disk_each_file(node->node.disk, count_file, &files);
        if (node->replica != wanted || files > 0) {
            buf_printf(why, "n%u %s", i,
                       wanted ? "is wanted, and has no copy" : "still has a copy");
            return false;
        }
    }
    for (uint32_t i = 0; i < cluster->swarm.nodes; i++) {
        if (cl_grow_is_lost(cluster, i) && oracle_is_voter(cluster->oracle, i)) {
            buf_printf(why, "n%u is gone, and still a voter", i);
            return false;
        }
    }
    return true;
}

static void count_file(void *ctx, const char *, uint64_t)
{
    ++*(uint32_t *)ctx;
}
