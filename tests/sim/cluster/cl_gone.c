/* Stages one scenario in the cluster simulator: a replica is gone for good at the worst moment of a
 * membership change. The leader has just written the CONFIG, the log entry that names the voters,
 * by which a learner (the newcomer) votes. Nobody else has that entry yet, and the leader is cut
 * off. The others elect a second leader. Only the newcomer hears that one, and then the second
 * leader is gone. All voters but one live, so the run fails unless they find a leader within
 * LEADER_BOUND.
 *
 * In some cases the newcomer's log has lost segments meanwhile that nothing can mend: it asks to be
 * removed, and still votes. In others the newcomer, too, knows that it votes; then the end of its
 * log is damaged, and it can ask only the second leader for what it lacks. */
#include "bucketd/core/bucket_internal.h"
#include "tests/sim/cluster/cl_internal.h"

#define LEADER_BOUND (60 * SECOND)
#define ELECTION_MAX (20 * SECOND)
#define LOOK_NS      (5 * MS)

static bool takes_in(const struct cl_node *leader, uint32_t *ret_newcomer);
static bool is_whole(const struct cl_node *node);
static void cut_off(struct cl_node *leader);
static void cut_first(struct cluster *cluster, bool newcomer_hears);
static void harm_newcomer(struct cluster *cluster);
static bool is_told(const struct cl_node *newcomer, uint64_t config_idx);
static void leave_to_newcomer(struct cl_node *leader, uint64_t term);
static void on_look(void *ctx, uint64_t unused);
static void go(struct cluster *cluster);
static void await_leader(struct cluster *cluster);

/* Runs after each event-loop iteration of a node, before its messages leave, so that a leader can
 * be cut off with an entry that nobody has got. */
void cl_gone_look(struct cl_node *node)
{
    struct cluster *cluster = node->cluster;
    struct cl_gone *gone = &cluster->gone;
    struct replica_state state;
    if (!cl_has(cluster, CL_GONE) || cluster->phase == CL_END || node->node.dead)
        return;
    bucket_get_replica_state(node->node.bucket, &state);
    if (state.role != ROLE_LEADER)
        return;
    if (gone->step == GONE_NONE && takes_in(node, &gone->newcomer))
        cut_off(node);
    else if (gone->step == GONE_CUT_OFF && node->index != gone->first)
        leave_to_newcomer(node, state.term);
}

/* Tells whether the scenario can begin: the newest CONFIG names a new voter, and only this leader
 * has it. Without the new one there are three voters or more, and all of them are well. A voter's
 * `generation` is the index of the CONFIG that added it, and its disk id changes when its disk is
 * replaced. */
static bool takes_in(const struct cl_node *leader, uint32_t *ret_newcomer)
{
    struct cluster *cluster = leader->cluster;
    const struct wal *wal = leader->node.bucket->wal;
    const struct wal_voters *voters = wal_voters(wal);
    uint64_t config_idx = wal_config_idx(wal);
    bool found = false;
    if (config_idx <= wal_commit_idx(wal) || voters->count < 4)
        return false;
    for (uint32_t i = 0; i < cluster->swarm.nodes; i++) {
        const struct cl_node *node = &cluster->nodes[i];
        if (node->replica &&
            (!is_whole(node) ||
             (node != leader && wal_config_idx(node->node.bucket->wal) == config_idx)))
            return false;
    }
    for (uint32_t i = 0; i < voters->count; i++) {
        const struct wal_voter *voter = &voters->list[i];
        if (wal_disk_id(cluster->nodes[voter->node].node.bucket->wal) != voter->disk_id)
            return false;
        if (voter->generation == config_idx) {
            found = true;
            *ret_newcomer = voter->node;
        }
    }
    return found;
}

/* Tells whether the node is up, isn't being stopped, and has no injected harm. `damaged` means
 * corruption at the log's end, and `holed` in an older part. */
static bool is_whole(const struct cl_node *node)
{
    struct replica_state state;
    if (node->state != CL_UP || node->harm_count > 0 || node->stop_deadline_ns != 0)
        return false;
    bucket_get_replica_state(node->node.bucket, &state);
    return !state.damaged && !state.holed;
}

/* Ends all other faults (the storm), and draws one of the three cases of the newcomer's harm: none,
 * lost segments, or a damaged end. */
static void cut_off(struct cl_node *leader)
{
    struct cluster *cluster = leader->cluster;
    struct cl_gone *gone = &cluster->gone;
    trace_line(&cluster->trace, "--- a calm, but nobody hears n%u any more, which takes in n%u",
               leader->index, gone->newcomer);
    cluster->phase = CL_CALM;
    cl_faults_end_storm(cluster);
    gone->harm = (enum cl_gone_harm)prng_below(cl_prng(cluster, CL_GONE), 3);
    for (uint32_t i = 0; i < cluster->swarm.nodes; i++)
        cluster->nodes[i].node.crash_in_ops = cluster->nodes[i].node.crash_in_turns = 0;
    gone->step = GONE_CUT_OFF;
    gone->first = leader->index;
    cut_first(cluster, gone->harm == GONE_DAMAGED);
    gone->config_idx = wal_config_idx(leader->node.bucket->wal);
    gone->since_ns = cluster->sched.now_ns;
    sched_after(&cluster->sched, 1, on_look, cluster, 0);
}

static void cut_first(struct cluster *cluster, bool newcomer_hears)
{
    const struct cl_gone *gone = &cluster->gone;
    bool cut[CL_NODES_MAX][CL_NODES_MAX] = {{false}};
    for (uint32_t i = 0; i < cluster->swarm.nodes; i++)
        cut[gone->first][i] = cut[i][gone->first] = !(newcomer_hears && i == gone->newcomer);
    cl_net_cut(cluster, cut, false);
}

static void leave_to_newcomer(struct cl_node *leader, uint64_t term)
{
    struct cluster *cluster = leader->cluster;
    struct cl_gone *gone = &cluster->gone;
    bool cut[CL_NODES_MAX][CL_NODES_MAX];
    trace_line(&cluster->trace, "only n%u hears n%u, which leads now", gone->newcomer,
               leader->index);
    for (uint32_t a = 0; a < CL_NODES_MAX; a++) {
        for (uint32_t b = 0; b < CL_NODES_MAX; b++)
            cut[a][b] = !(a == leader->index && b == gone->newcomer) &&
                        !(b == leader->index && a == gone->newcomer);
    }
    cl_net_cut(cluster, cut, false);
    uint64_t timeout = cluster->swarm.config.election_timeout_ns;
    gone->step = GONE_LEADS;
    gone->second = leader->index;
    gone->term = term;
    gone->go_ns =
        cluster->sched.now_ns + prng_range(cl_prng(cluster, CL_GONE), timeout / 8, timeout);
}

static void on_look(void *ctx, uint64_t unused)
{
    struct cluster *cluster = ctx;
    struct cl_gone *gone = &cluster->gone;
    uint64_t now = cluster->sched.now_ns;
    (void)unused;
    if (cluster->over)
        return;
    /* A harmed newcomer beside a lost node would be more than a bucket must survive. */
    if (gone->harm != GONE_UNHARMED && gone->step != GONE_GONE)
        harm_newcomer(cluster);
    if (gone->step == GONE_CUT_OFF && now - gone->since_ns > ELECTION_MAX) {
        cl_net_heal(cluster);
        gone->step = GONE_NONE;
    } else if (gone->step == GONE_LEADS && now >= gone->go_ns) {
        go(cluster);
    } else if (gone->step == GONE_GONE) {
        await_leader(cluster);
    }
    if (gone->step != GONE_NONE)
        sched_after(&cluster->sched, LOOK_NS, on_look, cluster, 0);
}

/* Kills the newcomer, harms its log once, and restarts it. Damage to the log's end waits until the
 * newcomer has got the CONFIG from the first leader. */
static void harm_newcomer(struct cluster *cluster)
{
    struct cl_gone *gone = &cluster->gone;
    struct cl_node *newcomer = &cluster->nodes[gone->newcomer];
    bool damages = gone->harm == GONE_DAMAGED;
    if (damages && (newcomer->state != CL_UP || !is_told(newcomer, gone->config_idx)))
        return;
    gone->harm = GONE_UNHARMED;
    if (damages && gone->step == GONE_CUT_OFF)
        cut_first(cluster, false);
    cl_node_end_now(newcomer, NODE_KILLED);
    if (damages)
        cl_damage_near_end(newcomer);
    else
        cl_lose_middle(newcomer);
    cl_node_start_after(newcomer, MS);
}

/* Tells whether the newcomer has the CONFIG, and a durable entry after it. */
static bool is_told(const struct cl_node *newcomer, uint64_t config_idx)
{
    const struct wal *wal = newcomer->node.bucket->wal;
    return wal_config_idx(wal) == config_idx && wal_durable_idx(wal) > config_idx;
}

static void go(struct cluster *cluster)
{
    struct cl_gone *gone = &cluster->gone;
    struct cl_node *node = &cluster->nodes[gone->second];
    trace_line(&cluster->trace, "n%u is gone for good", node->index);
    cl_node_end_now(node, NODE_POWER_CUT);
    cl_node_stay_down(node);
    cl_net_heal(cluster);
    gone->step = GONE_GONE;
    gone->since_ns = cluster->sched.now_ns;
    cluster->totals.gone++;
}

/* Starts the lost node again once the others have a leader, and fails the run if that takes too
 * long. A leader is `settled` once an entry of its term is committed. */
static void await_leader(struct cluster *cluster)
{
    struct cl_gone *gone = &cluster->gone;
    uint32_t leader = cl_leader(cluster);
    struct replica_state state = {0};
    if (leader != UINT32_MAX)
        bucket_get_replica_state(cluster_bucket(cluster, leader), &state);
    if (state.settled && state.term > gone->term) {
        trace_line(&cluster->trace, "n%u leads without n%u", leader, gone->second);
        cl_node_start_after(&cluster->nodes[gone->second], MS);
        gone->step = GONE_NONE;
    } else if (cluster->sched.now_ns - gone->since_ns > LEADER_BOUND) {
        trace_fail(&cluster->trace, "no leader for 60 s, although of all voters only n%u is gone",
                   gone->second);
    }
}
