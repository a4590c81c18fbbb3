/* Copies of the replicas' disks, taken in turn while the cluster works, and put back later: all of
 * them, when everything else is gone; or one, while the others live and remember what that replica
 * had acknowledged. That takes a calm: nobody could stand the others' crashes as well. */
#include "bucketd/core/bucket_internal.h"
#include "bucketd/core/raft/internal.h"
#include "tests/sim/cluster/cl_durable.h"
#include "tests/sim/cluster/cl_internal.h"

/* In this time each replica has heard from all others how far they are, unless a link stalls. */
#define HEARD_NS     SECOND
#define RETURN_BOUND (60 * SECOND)

static void on_pick(void *ctx, uint64_t unused);
static void on_return(void *ctx, uint64_t node);
static void on_watch(void *ctx, uint64_t node);

void cl_copies_forget(struct cluster *cluster)
{
    for (uint32_t i = 0; i < CL_NODES_MAX; i++) {
        if (cluster->copies[i].disk != NULL)
            sim_disk_free(cluster->copies[i].disk);
        cluster->copies[i] = (struct cl_copy){0};
    }
    cluster->copy_count = 0;
}

/* Of the disk that the replica votes on now. */
static bool has_copy(const struct cl_node *node)
{
    const struct cl_copy *copy = &node->cluster->copies[node->index];
    return copy->disk != NULL && copy->disk_id == node->disk_id && !node->wiped;
}

/* Of a stopped node by an ordinary program, or as a snapshot of a running one. */
void cl_copies_take(struct cl_node *node, struct prng *prng)
{
    struct cluster *cluster = node->cluster;
    struct cl_copy *copy = &cluster->copies[node->index];
    cl_harm_review(cluster);
    if (copy->disk != NULL && !has_copy(node))
        cl_copies_forget(cluster);
    if (node->wiped || node->harm_count > 0 || node->disk_id == 0 || copy->disk != NULL ||
        oracle_is_restored(cluster->oracle, node->index))
        return;
    if (cluster->copy_count++ == 0)
        oracle_on_first_copy(cluster->oracle);
    *copy = (struct cl_copy){.disk = sim_disk_clone(node->node.disk),
                             .disk_id = node->disk_id,
                             .had_log = node->node.config.had_log};
    if (node->node.bucket == NULL)
        sim_disk_settle(copy->disk);
    else
        sim_disk_power_cut(copy->disk, prng, prng_chance(prng, 500000) ? 0 : 500000);
    trace_line(&cluster->trace, "n%u: its disk is copied", node->index);
}

static bool are_complete(const struct cluster *cluster)
{
    for (uint32_t i = 0; i < cluster->swarm.nodes; i++) {
        if (cluster->nodes[i].replica && !has_copy(&cluster->nodes[i]))
            return false;
    }
    return true;
}

bool cl_copies_restore(struct cluster *cluster)
{
    cl_harm_review(cluster);
    if (!are_complete(cluster))
        return false;
    trace_line(&cluster->trace, "--- all is lost, and the copies of all disks are put back");
    for (uint32_t i = 0; i < cluster->swarm.nodes; i++) {
        struct cl_node *node = &cluster->nodes[i];
        cl_node_end_now(node, NODE_KILLED);
        if (!node->replica)
            continue;
        node_replace_disk(&node->node, cluster->copies[i].disk);
        cluster->copies[i].disk = NULL;
        node->node.config.had_log = cluster->copies[i].had_log;
        node->harm_count = 0;
        node->wiped = false;
        node->boots_behind = 0;
    }
    cl_copies_forget(cluster);
    cluster->max_commit_idx = 0;
    cluster->crippled = false;
    cluster->totals.restores++;
    return true;
}

/* --- one of them --- */

void cl_copies_begin_calm(struct cluster *cluster)
{
    cluster->returning = true;
    sched_after(&cluster->sched, HEARD_NS, on_pick, cluster, 0);
}

/* All run and follow a settled leader, and none is harmed. */
static bool are_well(struct cluster *cluster)
{
    uint32_t leader = cl_leader(cluster);
    struct replica_state lead, state;
    if (leader == UINT32_MAX)
        return false;
    bucket_get_replica_state(cluster_bucket(cluster, leader), &lead);
    for (uint32_t i = 0; i < cluster->swarm.nodes; i++) {
        const struct cl_node *node = &cluster->nodes[i];
        if (!node->replica)
            continue;
        if (node->state != CL_UP || node->stop_deadline_ns != 0 || node->wiped ||
            node->harm_count > 0 || oracle_is_restored(cluster->oracle, i))
            return false;
        bucket_get_replica_state(node->node.bucket, &state);
        if (state.term != lead.term || state.leader != lead.leader)
            return false;
    }
    return lead.settled;
}

/* The copy's log ends before what the replica has now. */
static bool is_behind(struct cl_node *node)
{
    struct durable_log log = {0};
    struct replica_state state;
    bucket_get_replica_state(node->node.bucket, &state);
    bool there =
        durable_log_read(&log, node->cluster->copies[node->index].disk, &node->node.config);
    bool behind = there && log.last_idx < state.durable_idx && log.last_idx > 1;
    durable_log_release(&log);
    return behind;
}

/* Another replica has heard from this one that it had more than the copy. Otherwise the copy breaks
 * no promise that has arrived, and nobody can tell it from the disk. */
static bool is_known_behind(struct cl_node *node)
{
    struct cluster *cluster = node->cluster;
    struct durable_log log = {0};
    bool known = false;
    bool there = durable_log_read(&log, cluster->copies[node->index].disk, &node->node.config);
    for (uint32_t i = 0; i < cluster->swarm.nodes && there; i++) {
        const struct cl_node *other = &cluster->nodes[i];
        const struct peer *peer =
            other->replica ? raft_peer(other->node.bucket->raft, node->index) : NULL;
        known |= peer != NULL && max_u64(peer->told.idx, peer->told.commit_idx) > log.last_idx;
    }
    durable_log_release(&log);
    return known;
}

static void on_pick(void *ctx, uint64_t unused)
{
    struct cluster *cluster = ctx;
    (void)unused;
    cl_harm_review(cluster);
    cluster->returning = false;
    if (!are_well(cluster))
        return;
    for (uint32_t i = 0; i < cluster->swarm.nodes && !cluster->returning; i++) {
        struct cl_node *node = &cluster->nodes[i];
        if (!node->replica || !has_copy(node) || !is_behind(node))
            continue;
        cluster->returning = true;
        sched_after(&cluster->sched, HEARD_NS, on_return, cluster, i);
    }
    for (uint32_t i = 0; i < cluster->swarm.nodes; i++)
        cluster->nodes[i].node.crash_in_ops = cluster->nodes[i].node.crash_in_turns = 0;
}

static void on_return(void *ctx, uint64_t index)
{
    struct cluster *cluster = ctx;
    struct cl_node *node = &cluster->nodes[index];
    uint64_t now = cluster->sched.now_ns;
    cluster->returning = are_well(cluster) && has_copy(node) && is_known_behind(node);
    for (uint32_t i = 0; i < cluster->swarm.nodes; i++) {
        const struct cl_node *other = &cluster->nodes[i];
        cluster->returning &= !other->replica || now - other->started_ns > HEARD_NS;
    }
    if (!cluster->returning)
        return;
    trace_line(&cluster->trace, "n%u: an old copy takes the place of its disk", node->index);
    cl_node_end_now(node, NODE_KILLED);
    node_replace_disk(&node->node, sim_disk_clone(cluster->copies[index].disk));
    sim_disk_set_name(node->node.disk, node->node.name);
    node->wiped = true;
    node->voter_idx = 0;
    node->old_disk_id = cluster->copies[index].disk_id;
    cluster->returned_ns = now;
    cluster->totals.returns++;
    oracle_on_damage(cluster->oracle, node->index, DAMAGE_UNSURE);
    sched_after(&cluster->sched, 100 * MS, on_watch, cluster, index);
}

static void on_watch(void *ctx, uint64_t index)
{
    struct cluster *cluster = ctx;
    cl_harm_review(cluster);
    cluster->returning = cluster->nodes[index].wiped;
    if (!cluster->returning)
        return;
    if (cluster->sched.now_ns - cluster->returned_ns > RETURN_BOUND)
        trace_fail(&cluster->trace, "n%lu is no voter again 60 s after an old copy was put back",
                   index);
    sched_after(&cluster->sched, 100 * MS, on_watch, cluster, index);
}
