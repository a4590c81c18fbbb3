/* Raft's membership changes. The leader changes the voters, step by step, until they are the wanted
 * nodes, on the disks that these have now. A voter is a node together with a disk id, so a node
 * with a new disk must be removed and added again. Nothing is stored about a move but the CONFIG
 * entries, so the next leader goes on where this one ended.
 *
 * Each step is the first of these that applies:
 *   1. Remove a voter that has lost its log, or has asked to leave.
 *   2. Add a wanted node that has caught up as a learner.
 *   3. Remove an unwanted voter, once a learner is ready or all wanted nodes vote.
 *
 * Only one CONFIG is uncommitted at a time, and only after an entry of the leader's own term is
 * committed (Raft, 4.1, as corrected by its author). It differs from the last one by one voter, so
 * that their majorities share a voter. The exception is the step from one voter to three, which the
 * leader sends only once it is durable on its own disk (members_sendable_idx). */
#include "bucketd/core/raft/internal.h"

/* Fewer voters survive no failure, so step 3 never goes below this number. */
#define VOTERS_MIN 3u

static bool may_change(const struct raft *raft);
static const struct peer *find_lost(const struct raft *raft, uint64_t now);
static uint32_t find_ready(struct raft *raft, uint64_t now,
                           const struct peer *ret_ready[static REPLICAS_MAX]);
static bool stays(const struct raft *raft, const struct peer *peer);
static bool has_caught_up(const struct raft *raft, struct peer *peer, uint64_t now);
static uint32_t newcomers_needed(const struct raft *raft);
static bool all_wanted_vote(struct raft *raft, uint64_t now);
static void drop_unwanted(struct raft *raft, uint64_t now);
static bool is_current(const struct raft *raft, const struct peer *peer, uint64_t now);
static bool is_kept(const struct peer *peer);
static bool others_suffice(const struct raft *raft, uint32_t node, uint64_t now);
static void take_in(struct raft *raft, const struct peer *const *peers, uint32_t count);
static void take_out(struct raft *raft, uint32_t node);

void changes_turn(struct raft *raft, uint64_t now)
{
    if (!may_change(raft))
        return;
    uint32_t voters = wal_voters(raft->log)->count, needed = newcomers_needed(raft);
    const struct peer *ready[REPLICAS_MAX];
    const struct peer *lost = find_lost(raft, now);
    bool comes = find_ready(raft, now, ready) >= needed;
    if (lost != NULL)
        take_out(raft, lost->node);
    else if (comes && voters < REPLICAS_MAX)
        take_in(raft, ready, needed);
    else if (raft->wanted.told && voters > VOTERS_MIN && (comes || all_wanted_vote(raft, now)))
        drop_unwanted(raft, now);
}

static bool may_change(const struct raft *raft)
{
    bool settled = raft_is_settled(raft);
    bool committed = wal_config_idx(raft->log) <= wal_commit_idx(raft->log);
    return settled && committed;
}

/* A voter that has lost its disk, or has come back with less than it had (`old_copy`), goes at
 * once. One that asks to leave goes if it can be spared. The second of two stays until a third one
 * votes, if three are wanted: otherwise appends would be acknowledged on one disk. */
static const struct peer *find_lost(const struct raft *raft, uint64_t now)
{
    bool may_go = wal_voters(raft->log)->count > 2 || raft->wanted.count < VOTERS_MIN;
    for (uint32_t i = 0; i < raft->peer_count; i++) {
        const struct peer *peer = &raft->peers[i];
        const struct wal_voter *voter = members_find(raft, peer->node);
        if (voter == NULL || !is_current(raft, peer, now))
            continue;
        if (voter->disk_id != peer->disk_id || peer->old_copy ||
            (!is_kept(peer) && may_go && others_suffice(raft, peer->node, now)))
            return peer;
    }
    return NULL;
}

/* Lists the wanted learners that could vote from now on, and returns their number. */
static uint32_t find_ready(struct raft *raft, uint64_t now,
                           const struct peer *ret_ready[static REPLICAS_MAX])
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < raft->peer_count; i++) {
        struct peer *peer = &raft->peers[i];
        if (members_find(raft, peer->node) == NULL && raft_wants(raft, peer->node) &&
            is_current(raft, peer, now) && stays(raft, peer) && has_caught_up(raft, peer, now))
            ret_ready[count++] = peer;
    }
    return count;
}

/* Tells whether the peer keeps its log, and has said so after the last moment at which it could be
 * told to go, by an earlier leader or by this one. */
static bool stays(const struct raft *raft, const struct peer *peer)
{
    return is_kept(peer) && peer->term == wal_term(raft->log) && peer->echoed > peer->unwanted_tick;
}

/* A replica without a vote gets entries when they are committed. So it never has all of them while
 * appends come. It has caught up when it has all that was committed less than an election timeout
 * ago, and gets the rest from memory. Where that takes longer, the next goal is nearer (Ongaro,
 * 4.2.1). */
static bool has_caught_up(const struct raft *raft, struct peer *peer, uint64_t now)
{
    bool known = peer->goal_disk_id == peer->disk_id;
    bool reached = known && peer->match_disk_id == peer->disk_id && peer->match >= peer->goal_idx;
    if (reached && now - peer->goal_ns < raft->config.election_timeout_ns)
        return peer->progress == PROGRESS_STREAM;
    if (reached || !known) {
        peer->goal_idx = wal_commit_idx(raft->log);
        peer->goal_ns = now;
        peer->goal_disk_id = peer->disk_id;
    }
    return false;
}

/* A failure of either of two voters would stop the bucket. So a sole voter waits for two learners,
 * unless both the configured and the target number of replicas are two. */
static uint32_t newcomers_needed(const struct raft *raft)
{
    bool pair = raft->config.wal.replica_count == 2 && raft->wanted.count == 2;
    return wal_voters(raft->log)->count == 1 && !pair ? 2 : 1;
}

static bool all_wanted_vote(struct raft *raft, uint64_t now)
{
    for (uint32_t i = 0; i < raft->wanted.count; i++) {
        const struct peer *peer = raft_peer(raft, raft->wanted.nodes[i]); /* NULL: this one */
        if (peer != NULL && !(members_is_live(raft, peer, now) && is_kept(peer)))
            return false;
    }
    return true;
}

/* Silent voters go first, and the leader last: it transfers leadership, and the next leader removes
 * it. */
static void drop_unwanted(struct raft *raft, uint64_t now)
{
    const struct peer *found = NULL;
    for (uint32_t i = 0; i < raft->peer_count; i++) {
        const struct peer *peer = &raft->peers[i];
        if (!raft_wants(raft, peer->node) && members_find(raft, peer->node) != NULL &&
            (found == NULL || !peer_is_alive(raft, peer, now)))
            found = peer;
    }
    if (found != NULL && others_suffice(raft, found->node, now))
        take_out(raft, found->node);
    else if (found == NULL && !raft_wants(raft, raft->config.wal.node))
        election_leave(raft, now);
}

/* Tells whether the peer is alive, and has answered a heartbeat of this leadership. What it told
 * before that may be older than the configuration. */
static bool is_current(const struct raft *raft, const struct peer *peer, uint64_t now)
{
    return peer->echoed > raft->leading.since_tick && peer->disk_id != 0 &&
           peer_is_alive(raft, peer, now);
}

static bool is_kept(const struct peer *peer)
{
    return !peer->old_copy && peer->health != HEALTH_GIVEN_UP;
}

/* Tells whether the voters without this one have a quorum that is alive and has all committed
 * entries. */
static bool others_suffice(const struct raft *raft, uint32_t node, uint64_t now)
{
    uint32_t count = members_self_is_voter(raft);
    for (uint32_t i = 0; i < raft->peer_count; i++) {
        const struct peer *peer = &raft->peers[i];
        count += peer->node != node && members_is_voter(raft, peer->node, peer->match_disk_id) &&
                 peer_is_alive(raft, peer, now) && peer->match >= wal_commit_idx(raft->log);
    }
    return count >= (wal_voters(raft->log)->count - 1) / 2 + 1;
}

static void take_in(struct raft *raft, const struct peer *const *peers, uint32_t count)
{
    struct wal *wal = raft->log;
    struct wal_voters voters = *wal_voters(wal);
    if (wal_fits(wal, WAL_CONFIG_BOUND, ROOM_MUST) != ERR_OK)
        return;
    pair_put_writer_first(raft, &voters);
    /* A voter's generation tells its membership from an earlier one of the same node. A new voter's
     * is the CONFIG's index, which was never used for these nodes. */
    uint32_t generation = (uint32_t)(wal_last_idx(wal) + 1);
    for (uint32_t i = 0; i < count; i++) {
        voters.list[voters.count++] = (struct wal_voter){
            .node = peers[i]->node, .generation = generation, .disk_id = peers[i]->disk_id};
        log_info(raft->env->log, "members.change", "node=%u voters=%u voter=1", peers[i]->node,
                 voters.count);
    }
    (void)wal_append_config(wal, &voters);
}

static void take_out(struct raft *raft, uint32_t node)
{
    struct wal *wal = raft->log;
    struct wal_voters voters = *wal_voters(wal);
    if (voters.count == 1 || wal_fits(wal, WAL_CONFIG_BOUND, ROOM_MUST) != ERR_OK)
        return;
    size_t at = (size_t)(members_find(raft, node) - wal_voters(wal)->list);
    voters.list[at] = voters.list[--voters.count];
    log_info(raft->env->log, "members.change", "node=%u voters=%u voter=0", node, voters.count);
    (void)wal_append_config(wal, &voters);
}
