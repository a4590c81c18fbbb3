/* Checks the invariants of a split in the simulator of whole nodes, after each turn of a replica. A
 * split builds new buckets (children, whose replicas are staged) from the old ones (parents). Each
 * child's first replica, the divider, copies its share of the parent's log. Each parent's log has a
 * step, and is fenced against writes while that is odd. Bucket 0 commits each step first, and its
 * last step switches the store to the children. A bucket is a Raft group with one log, and
 * SPLIT_BUCKET is bucket 0. A split follows a numbered plan, and `staged_plan` is that number in a
 * staged replica, and else 0.
 *
 * `fences->logs` keeps the most that any replica of each log has committed, at the index bucket
 * count + bucket. Against that, a step must never fall or run ahead of bucket 0, and a fenced log
 * must commit no event. At the switch, each parent must be fenced, and each child must have all its
 * events and its highest position (`high`), which is a number in the global order of events. In a
 * cluster, a fenced replica must offer no reads, and a divider must be a voter of its own log. */
#include "tests/sim/nodes/fences.h"

#include "bucketd/core/bucket_internal.h"
#include "common/partition_map.h"

static struct known_log describe(const struct bucket *bucket);
static bool reads_behind_fence(const struct node *replica);
static bool is_own_voter(const struct node *replica);
static void on_divider(struct known_log *known, const struct known_log *now);
static bool on_parent(struct fences *fences, const struct node *replica,
                      const struct known_log *now);
static void check_switch(const struct fences *fences, const struct node *replica);

/* Returns true if this replica is the first to commit a step of bucket 0. */
bool fences_on_turn(struct fences *fences, const struct node *replica)
{
    const struct bucket_config *config = &replica->config;
    struct replica_state state;
    bucket_get_replica_state(replica->bucket, &state);
    if (state.damaged || state.holed) /* Corruption hides entries. */
        return false;
    const struct known_log now = describe(replica->bucket);
    if (config->replica_count > 1 && reads_behind_fence(replica))
        trace_fail(replica->trace, "%s offers reads behind its fence", replica->name);
    if (config->staged_plan == 0)
        return on_parent(fences, replica, &now);
    if (config->replicas[0] != config->node)
        return false;
    if (state.last_idx > 0 && !is_own_voter(replica))
        trace_fail(replica->trace, "%s has voters that aren't its own", replica->name);
    on_divider(&fences->logs[config->bucket_count + config->bucket], &now);
    return false;
}

uint64_t fences_birth(const struct node *replica)
{
    const uint64_t birth = replica->bucket != NULL ? raft_birth(replica->bucket->raft) : 0;
    return birth != UINT64_MAX ? birth : 0;
}

static struct known_log describe(const struct bucket *bucket)
{
    const struct bucket_config *config = &bucket->config;
    const struct wal_stamps stamps = wal_commit_stamps(bucket->events.wal);
    struct known_log log = {.plan = config->staged_plan,
                            .commit_idx = wal_commit_idx(bucket->events.wal),
                            .step = stamps.step,
                            .high = stamps.high};
    for (uint32_t p = config->bucket; p < config->partition_count; p += config->bucket_count)
        log.events[p] = commit_partition(&bucket->events.partitions, p)->watermark;
    struct span lineage = buf_span(&bucket->ledger.committed.records.lineage);
    for (struct rec_history history; rec_next_history(&lineage, &history) == ERR_OK;)
        log.history = history.id;
    return log;
}

/* A replica serves reads if it is in sync (FRESH_LEVEL), or has long been without a quorum
 * (FRESH_STALE). */
static bool reads_behind_fence(const struct node *replica)
{
    const struct bucket *bucket = replica->bucket;
    const enum freshness freshness = raft_freshness(bucket->raft, node_now(replica));
    return split_is_fenced(wal_step(bucket->events.wal)) &&
           (freshness == FRESH_LEVEL || freshness == FRESH_STALE);
}

/* Tells whether the log names this replica's disk as a voter, and not the parent's. A log's first
 * entry names no disks yet. */
static bool is_own_voter(const struct node *replica)
{
    const struct wal *wal = replica->bucket->events.wal;
    const struct wal_voters *voters = wal_voters(wal);
    for (uint32_t i = 0; i < voters->count; i++) {
        const struct wal_voter *voter = &voters->list[i];
        if (voter->node == replica->config.node)
            return voter->disk_id == 0 || voter->disk_id == wal_disk_id(wal);
    }
    return voters->count == 0;
}

/* A divider of an old plan may still run, also when other children are in service. One with an
 * empty disk may begin its log again, and then a lower index is newer. */
static void on_divider(struct known_log *known, const struct known_log *now)
{
    const bool is_in_service = known->plan == 0 && known->commit_idx > 0;
    if (is_in_service || now->plan < known->plan)
        return;
    if (now->plan > known->plan || now->commit_idx > known->commit_idx || now->high > known->high)
        *known = *now;
}

static bool on_parent(struct fences *fences, const struct node *replica,
                      const struct known_log *now)
{
    const uint32_t bucket = replica->config.bucket;
    struct known_log *logs = &fences->logs[replica->config.bucket_count];
    struct known_log *known = &logs[bucket];
    const uint32_t last_step = wal_step(replica->bucket->events.wal);
    if (bucket != SPLIT_BUCKET && last_step > logs[SPLIT_BUCKET].step)
        trace_fail(replica->trace, "%s has step %u, which bucket 0 hasn't committed", replica->name,
                   last_step);
    if (now->commit_idx < known->commit_idx)
        return false;
    if (now->step < known->step)
        trace_fail(replica->trace, "%s falls from step %u to %u", replica->name, known->step,
                   now->step);
    if (now->step == known->step && split_is_fenced(now->step) &&
        memcmp(now->events, known->events, sizeof now->events) != 0)
        trace_fail(replica->trace, "%s commits an event behind its fence", replica->name);
    const bool is_new = bucket == SPLIT_BUCKET && now->step > known->step;
    *known = *now;
    if (is_new && now->step == SPLIT_STEP_SWITCHED)
        check_switch(fences, replica);
    else if (is_new)
        fences->rounds += split_is_fenced(now->step);
    return is_new;
}

/* Child 0 must also have the new set of buckets (their generation) as the last entry of the store's
 * lineage, its list of histories. */
static void check_switch(const struct fences *fences, const struct node *replica)
{
    const uint32_t parents = replica->config.bucket_count;
    struct msg_split_plan plan;
    if (!split_plan_read(buf_span(&replica->bucket->ledger.committed.records.plan), &plan) ||
        plan.phase != SPLIT_OPEN) {
        trace_fail(replica->trace, "the switch is committed without an open plan");
        return;
    }
    for (uint32_t p = 0; p < ORACLE_PARTITIONS; p++) {
        const uint32_t bucket = bucket_of(p, (uint32_t)plan.children);
        const struct known_log *child = &fences->logs[plan.children + bucket];
        const struct known_log *parent = &fences->logs[parents + bucket_of(p, parents)];
        const char *wrong = NULL;
        if (!split_is_fenced(parent->step))
            wrong = "has a parent that isn't fenced";
        else if (child->plan != plan.number || child->events[p] != parent->events[p])
            wrong = "hasn't committed its parent's events";
        else if (child->high < parent->high)
            wrong = "hasn't committed its parent's highest position";
        else if (bucket == SPLIT_BUCKET && child->history != plan.next_generation)
            wrong = "lacks the history of its generation";
        if (wrong != NULL)
            trace_fail(replica->trace, "at the switch, child %u %s", bucket, wrong);
    }
}
