/* Checks how the voters of a bucket, a Raft group, change (docs/internals/replication.md,
 * "Members"). A CONFIG is the log entry that names the voters, and a replica is released when its
 * node removes it.
 *
 * - A change adds or removes one voter, or goes from one voter to three. One voter becomes two only
 *   in a bucket that began with two nodes (its birth).
 * - A leader changes the voters only after an entry of its term and the last change are committed.
 * - A node without a vote is sent no uncommitted entry from the CONFIG in force onwards.
 * - While a CONFIG isn't durable on the leader, the leader sends no entry that isn't durable.
 * - No replica is released that the committed CONFIG names, or on the word of an earlier term.
 * - At the end, there are as many voters as the target placement has nodes.
 *
 * A CONFIG is in force as soon as it is in a node's log. It names each voter with the id of its
 * disk, so that a replica with a new disk isn't the old voter. inside_fail reports a violation that
 * no client could see. */
#include "tests/sim/cluster/cl_oracle.h"

#include "bucketd/core/bucket_internal.h"

static void check_change(struct oracle *oracle, uint32_t node, const struct replica_state *now,
                         const struct oracle_voters *next);
static void on_committed(struct oracle *oracle, const struct oracle_voters *config);
static bool names_disk(const struct oracle_voters *config, uint32_t node, uint64_t disk_id);
static struct oracle_voters in_force(const struct oracle *oracle, uint32_t node);
static uint32_t mask_of(const struct oracle_voters *config);
static bool is_majority(const struct oracle_voters *config, uint32_t mask);

/* Runs after each event-loop iteration of a node. `self` still has the state from before it. A
 * replica is `leaving` once it has asked to be removed. */
void oracle_voters_step(struct oracle *oracle, uint32_t node, const struct replica_state *now)
{
    struct oracle_node *self = &oracle->nodes[node];
    struct oracle_voters config = in_force(oracle, node);
    bool led = self->state.role == ROLE_LEADER && self->state.term == now->term;
    if (led && config.idx != self->in_force.idx)
        check_change(oracle, node, now, &config);
    /* A leader may commit one CONFIG and write the next one in the same turn. */
    if (led && self->in_force.idx <= now->commit_idx)
        on_committed(oracle, &self->in_force);
    if (config.idx <= now->commit_idx && !now->damaged)
        on_committed(oracle, &config);
    self->in_force = config;
    /* The leader of a later term may count on this copy. */
    if (now->leaving && !self->state.leaving && self->unwanted_term < self->state.term)
        inside_fail(oracle, "released", "node %u leaves in term %lu, at the word of term %lu", node,
                    self->state.term, self->unwanted_term);
}

/* A tick is a leader's heartbeat. JUDGED_UNWANTED tells a replica without a vote to leave. */
void oracle_voters_tick(struct oracle *oracle, uint32_t to, const struct msg_tick *tick)
{
    struct oracle_node *other = &oracle->nodes[to];
    if (tick->verdict == JUDGED_UNWANTED)
        other->unwanted_term = max_u64(other->unwanted_term, tick->term);
}

static void check_change(struct oracle *oracle, uint32_t node, const struct replica_state *now,
                         const struct oracle_voters *next)
{
    const struct oracle_voters *last = &oracle->nodes[node].in_force;
    uint32_t differ = (uint32_t)__builtin_popcount(mask_of(last) ^ mask_of(next));
    if (differ == 0)
        return; /* only disk ids have changed */
    bool of_one = last->voters.count == 1;
    bool to_three = of_one && next->voters.count == 3 && differ == 2;
    bool by_one = differ == 1 && (!of_one || oracle->cluster->swarm.birth.count == 2);
    oracle->totals.changes++;
    oracle->totals.one_to_three += to_three;
    if (!to_three && !by_one)
        inside_fail(oracle, "voters", "node %u goes from the voters %#x to %#x", node,
                    mask_of(last), mask_of(next));
    if (!now->settled)
        inside_fail(oracle, "voters",
                    "node %u changes the voters before an entry of term %lu is committed", node,
                    now->term);
    if (last->idx > now->commit_idx)
        inside_fail(oracle, "voters",
                    "node %u changes the voters at idx %lu; the change at idx %lu isn't committed",
                    node, next->idx, last->idx);
}

/* Records the newest committed CONFIG. One before LOG_BEGUN_IDX names no disks yet. */
static void on_committed(struct oracle *oracle, const struct oracle_voters *config)
{
    if (config->idx < LOG_BEGUN_IDX || config->idx <= oracle->committed.idx)
        return;
    oracle->committed = *config;
    for (uint32_t n = 0; n < CL_NODES_MAX; n++) {
        if (names_disk(config, n, oracle->nodes[n].released_disk_id))
            inside_fail(oracle, "released",
                        "idx %lu is committed, and names a removed copy of node %u", config->idx,
                        n);
    }
}

/* Entries that were queued for a replica while it had a vote may still be sent when it has none.
 * They precede the CONFIG. */
void oracle_voters_entries(struct oracle *oracle, uint32_t from, uint32_t to,
                           const struct msg_entries *m)
{
    const struct oracle_node *self = &oracle->nodes[from];
    const struct replica_state *state = &self->state;
    uint64_t last = m->prev_idx + m->count;
    if (m->count == 0 || last <= state->commit_idx || state->role != ROLE_LEADER ||
        state->term != m->term || self->restored)
        return;
    if ((mask_of(&self->in_force) >> to & 1) == 0 && last >= self->in_force.idx)
        inside_fail(oracle, "voters",
                    "node %u sends idx %lu to node %u, which has no vote; committed is idx %lu",
                    from, last, to, state->commit_idx);
    if (self->in_force.idx > state->durable_idx && last > state->durable_idx)
        inside_fail(oracle, "voters",
                    "node %u sends idx %lu; durable is idx %lu, and the voters change at idx %lu",
                    from, last, state->durable_idx, self->in_force.idx);
}

void oracle_on_release(struct oracle *oracle, uint32_t node)
{
    struct oracle_node *self = &oracle->nodes[node];
    if (names_disk(&oracle->committed, node, self->disk_id))
        inside_fail(oracle, "released", "node %u has removed its copy, which idx %lu names", node,
                    oracle->committed.idx);
    oracle->totals.released++;
    self->released_disk_id = self->disk_id;
    self->disk_id = self->wiped_at_idx = 0;
    self->disks++;
    self->emptied = true;
    self->floor_known = false;
    self->state = (struct replica_state){0};
    self->in_force = (struct oracle_voters){0};
    durable_log_forget(&self->durable);
}

uint32_t oracle_fewest_voters(const struct oracle *oracle)
{
    uint32_t fewest = oracle->committed.voters.count;
    for (uint32_t n = 0; n < CL_NODES_MAX; n++) {
        const struct oracle_voters *config = &oracle->nodes[n].in_force;
        if (config->idx > oracle->committed.idx && config->voters.count < fewest)
            fewest = config->voters.count;
    }
    return fewest;
}

bool oracle_is_voter(const struct oracle *oracle, uint32_t node)
{
    return (mask_of(&oracle->committed) >> node & 1) != 0;
}

/* Tells whether the nodes in `mask` are a majority of this node's voters, before or after its last
 * iteration. */
bool oracle_voters_suffice(const struct oracle *oracle, uint32_t node, uint32_t mask)
{
    struct oracle_voters now = in_force(oracle, node);
    return is_majority(&now, mask) || is_majority(&oracle->nodes[node].in_force, mask);
}

void oracle_voters_at_rest(struct oracle *oracle)
{
    const struct cl_nodes *wanted = &oracle->cluster->wanted;
    const struct oracle_voters *config = &oracle->nodes[wanted->list[0]].in_force;
    if (config->voters.count != wanted->count) /* each of them is one */
        oracle_fail(oracle, "voters", "at the end %u nodes are wanted, and the voters are %#x",
                    wanted->count, mask_of(config));
}

static bool names_disk(const struct oracle_voters *config, uint32_t node, uint64_t disk_id)
{
    for (uint32_t i = 0; i < config->voters.count && disk_id != 0; i++) {
        const struct wal_voter *voter = &config->voters.list[i];
        if (voter->node == node && voter->disk_id == disk_id)
            return true;
    }
    return false;
}

static struct oracle_voters in_force(const struct oracle *oracle, uint32_t node)
{
    const struct wal *wal = cluster_bucket(oracle->cluster, node)->wal;
    return (struct oracle_voters){.idx = wal_config_idx(wal), .voters = *wal_voters(wal)};
}

static uint32_t mask_of(const struct oracle_voters *config)
{
    uint32_t mask = 0;
    for (uint32_t i = 0; i < config->voters.count; i++)
        mask |= 1u << config->voters.list[i].node;
    return mask;
}

static bool is_majority(const struct oracle_voters *config, uint32_t mask)
{
    return (uint32_t)__builtin_popcount(mask & mask_of(config)) > config->voters.count / 2;
}
