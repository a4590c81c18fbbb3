/* Elections: the pre-vote, which writes nothing; votes, which are durable before they are sent; and
 * the transfer of leadership. The rules are those of Raft (Ongaro, "Consensus: Bridging Theory and
 * Practice", 3.4, 3.6, 3.10, 9.6). */
#include "bucketd/core/raft/internal.h"

#include <inttypes.h>

/* The preferred leader gets the leadership only after a probation, counted in election timeouts.
 * The short one follows its first start and a single outage. The long one follows a slow or full
 * disk, a transfer that failed, and a second outage, and it doubles with each further outage.
 * Without balance_leaders, an early transfer gains nothing, so the probation is never short. */
#define PROBATION_SHORT_TIMEOUTS 2u
#define PROBATION_LONG_TIMEOUTS  30u
#define PROBATION_DOUBLINGS_MAX  3u
/* Outages are forgotten when a replica has had none for so many timeouts. */
#define STABLE_TIMEOUTS 600u
/* A leader that is full, slow or unwanted waits so many timeouts between tries to hand over. */
#define YIELD_TIMEOUTS 5u
/* A replica lets a fuller one lead for so many timeouts in a row. */
#define GIVE_WAY_MAX 5u
/* The successor may lack so many entries when intake stops. */
#define TRANSFER_WINDOW 1024u

static void start_prevote(struct raft *raft);
static void stand(struct raft *raft, bool by_transfer);
static void ask_for_votes(struct raft *raft, bool pre);
static void count_grants(struct raft *raft);
static bool log_is_new_enough(const struct raft *raft, const struct msg_vote_req *req);
static bool leader_is_alive(const struct raft *raft, uint64_t now);
static void on_prevote(struct raft *raft, uint32_t node, const struct msg_vote_req *req);
static void reply_vote(struct raft *raft, uint32_t node, uint64_t term, uint64_t round, bool pre,
                       bool granted);
static struct peer *best_successor(struct raft *raft, uint64_t now);
static bool is_better(const struct raft *raft, const struct peer *peer, const struct peer *other);
static bool is_near(const struct raft *raft, const struct peer *peer);
static bool finds_cold_start(const struct raft *raft, uint64_t now);
static bool may_stand(const struct raft *raft);
static bool gives_way(struct raft *raft, uint64_t now);

/* --- when --- */

uint64_t election_turn(struct raft *raft, uint64_t now)
{
    if (raft_leads(raft))
        return UINT64_MAX;
    if (finds_cold_start(raft, now)) {
        raft->is_cold_start = true;
        raft_reset_timer(raft, true);
        raft->election_ns += raft->config.tick_ns; /* by then the others have found it, too */
    }
    if (now >= raft->election_ns) {
        raft_reset_timer(raft, false);
        if (may_stand(raft) && !gives_way(raft, now))
            start_prevote(raft);
    }
    return raft->election_ns;
}

/* A new process waits one timeout for a leader. That is needless once every other voter has said,
 * knowing this process, that it doesn't lead and has seen no election since its own start. A log
 * that never had a leader does wait: other nodes may have the real one (birth.c). */
static bool finds_cold_start(const struct raft *raft, uint64_t now)
{
    if (raft->is_cold_start || raft->leader != 0 || wal_term(raft->log) != raft->opened_term ||
        wal_commit_idx(raft->log) < LOG_BEGUN_IDX || members_is_sole(raft))
        return false;
    uint32_t count = members_self_is_voter(raft);
    for (uint32_t i = 0; i < raft->peer_count; i++) {
        const struct peer *peer = &raft->peers[i];
        count += members_is_live(raft, peer, now) && peer->confirmed && peer->is_fresh;
    }
    return count == wal_voters(raft->log)->count;
}

/* A leader must have all committed entries. A damaged newest segment may lack some. */
static bool may_stand(const struct raft *raft)
{
    const struct wal_config *wal = &raft->config.wal;
    if (raft->config.is_staged && wal->replicas[0] != wal->node)
        return false;
    return !raft->damaged && !raft->stopping && members_self_is_voter(raft) &&
           members_may_vote(raft, 0);
}

/* After old copies of several disks were put back, the replica with the most entries should lead.
 * The others wait for it, but only for some time: they may have new entries by now, and then don't
 * vote for it. */
static bool gives_way(struct raft *raft, uint64_t now)
{
    if (raft->gave_way >= GIVE_WAY_MAX)
        return false;
    for (uint32_t i = 0; i < raft->peer_count; i++) {
        const struct peer *peer = &raft->peers[i];
        if (peer->commit_idx > wal_last_idx(raft->log) && peer->health == HEALTH_WHOLE &&
            peer_is_alive(raft, peer, now)) {
            raft->gave_way++;
            return true;
        }
    }
    return false;
}

/* --- standing --- */

static uint64_t next_term(const struct raft *raft)
{
    return max_u64(wal_term(raft->log) + 1, raft->config.term_min);
}

static void start_prevote(struct raft *raft)
{
    raft->role = ROLE_CANDIDATE;
    raft->standing = (struct standing){.phase = ELECTION_PREVOTE};
    raft->leader = 0;
    raft->round++;
    for (uint32_t i = 0; i < raft->peer_count; i++)
        raft->peers[i].granted = false;
    ask_for_votes(raft, true);
    count_grants(raft);
}

/* Begins a new term with a vote for this replica. It asks the others when that vote is durable. */
static void stand(struct raft *raft, bool by_transfer)
{
    struct wal *wal = raft->log;
    if (wal_fits(wal, WAL_TERM_BOUND, ROOM_MUST) != ERR_OK) {
        raft->standing.phase = ELECTION_NONE; /* the timer tries again */
        return;
    }
    wal_append_vote(wal, next_term(raft), (uint64_t)raft->config.wal.node + 1);
    raft->role = ROLE_CANDIDATE;
    raft->standing = (struct standing){.phase = ELECTION_VOTE, .by_transfer = by_transfer};
    raft->leader = 0;
    raft->leader_heard_ns = 0;
    raft_begin_following(raft);
    raft->grant.waits = false;
    raft->vote_batch = wal_open_batch(wal);
    raft->round++;
    for (uint32_t i = 0; i < raft->peer_count; i++)
        raft->peers[i].granted = false;
    log_info(raft->env->log, "election.stand", "term=%" PRIu64 " last_idx=%" PRIu64, wal_term(wal),
             wal_last_idx(wal));
}

void election_on_durable(struct raft *raft)
{
    uint64_t durable = wal_durable_batch(raft->log);
    if (raft->standing.phase == ELECTION_VOTE && !raft->standing.asked &&
        durable >= raft->vote_batch) {
        raft->standing.asked = true;
        raft->standing.asked_ns = raft->env->ops->now_ns(raft->env);
        ask_for_votes(raft, false);
        count_grants(raft);
    }
    struct pending_grant *grant = &raft->grant;
    if (grant->waits && durable >= grant->batch) {
        grant->waits = false;
        if (grant->term == wal_term(raft->log))
            reply_vote(raft, grant->node, grant->term, grant->round, false, grant->granted);
    }
}

static void ask_for_votes(struct raft *raft, bool pre)
{
    struct wal *wal = raft->log;
    for (uint32_t i = 0; i < raft->peer_count; i++) {
        uint32_t node = raft->peers[i].node;
        struct buf *out = raft_outbox(raft, node);
        if (out != NULL)
            msg_pack_vote_req(out, &(struct msg_vote_req){
                                       .term = pre ? next_term(raft) : wal_term(wal),
                                       .pre = pre,
                                       .transfer = raft->standing.by_transfer,
                                       .last_idx = wal_last_idx(wal),
                                       .last_term = wal_last_term(wal),
                                       .disk_id = wal_disk_id(wal),
                                       .your_disk_id = members_disk_id(raft, node),
                                       .round = raft->round,
                                   });
    }
}

static void count_grants(struct raft *raft)
{
    uint32_t count = members_self_is_voter(raft);
    for (uint32_t i = 0; i < raft->peer_count; i++)
        count += raft->peers[i].granted;
    if (count < members_quorum(raft) && pair_lost_partner(raft) == NULL)
        return;
    if (raft->standing.phase == ELECTION_PREVOTE)
        stand(raft, false);
    else if (raft->standing.phase == ELECTION_VOTE && raft->standing.asked)
        raft_become_leader(raft);
}

void election_on_vote_reply(struct raft *raft, uint32_t node, const struct msg_vote_reply *reply)
{
    uint64_t term = wal_term(raft->log);
    if (reply->own_term > term) {
        (void)!raft_adopt_term(raft, reply->own_term);
        return;
    }
    enum election_phase phase = reply->pre ? ELECTION_PREVOTE : ELECTION_VOTE;
    if (raft->standing.phase != phase || reply->round != raft->round ||
        reply->term != (reply->pre ? next_term(raft) : term) || !reply->granted ||
        !members_is_voter(raft, node, reply->disk_id))
        return;
    raft_peer(raft, node)->granted = true;
    count_grants(raft);
}

/* --- voting --- */

void election_on_vote_req(struct raft *raft, uint32_t node, const struct msg_vote_req *req)
{
    struct wal *wal = raft->log;
    uint64_t now = raft->env->ops->now_ns(raft->env);
    if (raft->foreign || !members_may_vote(raft, req->your_disk_id))
        return;
    if (req->pre) {
        on_prevote(raft, node, req);
        return;
    }
    if (req->term < wal_term(wal)) {
        if (raft_term_durable(raft))
            reply_vote(raft, node, req->term, req->round, false, false);
        return;
    }
    /* A replica that hears its leader doesn't vote against it, and doesn't adopt the candidate's
     * term.
     */
    if (!req->transfer && leader_is_alive(raft, now))
        return;
    if (req->term > wal_term(wal) && !raft_adopt_term(raft, req->term))
        return;
    uint64_t wish = (uint64_t)node + 1;
    bool granted = !raft_leads(raft) && raft->standing.phase != ELECTION_VOTE &&
                   (wal_voted_for(wal) == 0 || wal_voted_for(wal) == wish) &&
                   log_is_new_enough(raft, req);
    if (granted && wal_voted_for(wal) == 0) {
        if (wal_fits(wal, WAL_TERM_BOUND, ROOM_MUST) != ERR_OK)
            return;
        wal_append_vote(wal, req->term, wish);
        raft->vote_batch = wal_open_batch(wal);
    }
    if (granted) {
        raft->standing.phase = ELECTION_NONE;
        raft_reset_timer(raft, false);
    }
    raft->grant = (struct pending_grant){.waits = true,
                                         .granted = granted,
                                         .node = node,
                                         .term = req->term,
                                         .round = req->round,
                                         .batch = raft->vote_batch};
    election_on_durable(raft);
}

static void on_prevote(struct raft *raft, uint32_t node, const struct msg_vote_req *req)
{
    uint64_t now = raft->env->ops->now_ns(raft->env);
    if (!raft_term_durable(raft))
        return;
    /* A replica whose log takes no vote would only lead others to stand in vain. */
    bool granted = req->term > wal_term(raft->log) && log_is_new_enough(raft, req) &&
                   (req->transfer || !leader_is_alive(raft, now)) &&
                   wal_fits(raft->log, WAL_TERM_BOUND, ROOM_MUST) == ERR_OK;
    reply_vote(raft, node, req->term, req->round, true, granted);
}

/* Raft 3.6.1. */
static bool log_is_new_enough(const struct raft *raft, const struct msg_vote_req *req)
{
    uint64_t last_term = wal_last_term(raft->log);
    return req->last_term > last_term ||
           (req->last_term == last_term && req->last_idx >= wal_last_idx(raft->log));
}

/* A process that has just started may have heard a leader before: it assumes that there is one. */
static bool leader_is_alive(const struct raft *raft, uint64_t now)
{
    uint64_t timeout = raft->config.election_timeout_ns;
    if (raft_leads(raft))
        return members_quorum_echoes(raft, now);
    if (now - raft->started_ns < timeout && !raft->is_cold_start)
        return true;
    return raft->leader_heard_ns != 0 && now - raft->leader_heard_ns < timeout;
}

static void reply_vote(struct raft *raft, uint32_t node, uint64_t term, uint64_t round, bool pre,
                       bool granted)
{
    struct buf *out = raft_outbox(raft, node);
    if (out != NULL)
        msg_pack_vote_reply(out, &(struct msg_vote_reply){
                                     .term = term,
                                     .pre = pre,
                                     .granted = granted,
                                     .own_term = wal_term(raft->log),
                                     .disk_id = wal_disk_id(raft->log),
                                     .round = round,
                                 });
}

/* --- transfer --- */

void raft_transfer(struct raft *raft, uint32_t node)
{
    uint64_t now = raft->env->ops->now_ns(raft->env);
    if (!raft_leads(raft) || raft->leading.transfer_to != 0 || raft->config.is_staged)
        return;
    struct peer *peer = node == UINT32_MAX ? best_successor(raft, now) : raft_peer(raft, node);
    if (peer == NULL || !members_is_live(raft, peer, now))
        return;
    log_info(raft->env->log, "leader.transfer", "to=%u term=%" PRIu64, peer->node,
             wal_term(raft->log));
    raft->leading.transfer_to = peer->node + 1;
    raft->leading.transfer_ask_ns = now;
    raft->leading.transfer_deadline_ns = now + raft->config.election_timeout_ns;
}

/* Among the voters whose logs are up to date. */
static struct peer *best_successor(struct raft *raft, uint64_t now)
{
    struct peer *best = NULL;
    for (uint32_t i = 0; i < raft->peer_count; i++) {
        struct peer *peer = &raft->peers[i];
        if (!members_is_live(raft, peer, now) || peer->progress != PROGRESS_STREAM)
            continue;
        if (best == NULL || is_better(raft, peer, best))
            best = peer;
    }
    return best;
}

/* Intact files count first, then room on the disk, its speed, that the node is wanted, its age. */
static bool is_better(const struct raft *raft, const struct peer *peer, const struct peer *other)
{
    bool wanted = raft_wants(raft, peer->node);
    if (peer->needs_repair != other->needs_repair)
        return other->needs_repair;
    if (peer->full != other->full)
        return other->full;
    if (peer->slow != other->slow)
        return other->slow;
    return wanted != raft_wants(raft, other->node) ? wanted : peer->age < other->age;
}

/* It can take over at once. */
static bool is_near(const struct raft *raft, const struct peer *peer)
{
    return !peer->full && !peer->slow && !peer->needs_repair && peer->progress == PROGRESS_STREAM &&
           wal_last_idx(raft->log) - peer->match <= TRANSFER_WINDOW;
}

void election_leave(struct raft *raft, uint64_t now)
{
    for (uint32_t i = 0; i < raft->wanted.count && now >= raft->yield_next_ns; i++) {
        const struct peer *peer = raft_peer(raft, raft->wanted.nodes[i]);
        if (peer == NULL || !members_is_live(raft, peer, now) || !is_near(raft, peer))
            continue;
        raft->yield_next_ns = now + YIELD_TIMEOUTS * raft->config.election_timeout_ns;
        raft_transfer(raft, peer->node);
    }
}

bool raft_yield(struct raft *raft)
{
    uint64_t now = raft->env->ops->now_ns(raft->env);
    if (raft->leading.transfer_to != 0)
        return true;
    if (!raft_leads(raft) || raft_is_alone(raft) || now < raft->yield_next_ns)
        return false;
    const struct peer *peer = best_successor(raft, now);
    if (peer == NULL || peer->full)
        return false;
    raft->yield_next_ns = now + YIELD_TIMEOUTS * raft->config.election_timeout_ns;
    raft_transfer(raft, peer->node);
    return raft->leading.transfer_to != 0;
}

/* A leader without a quorum knows little of the others, and is about to step down. */
bool raft_on_corrupt(struct raft *raft)
{
    const uint64_t now = raft->env->ops->now_ns(raft->env);
    if (!raft_leads(raft) || raft_is_alone(raft) ||
        !raft->callbacks.needs_repair(raft->callbacks.ctx))
        return false;
    for (uint32_t i = 0; i < raft->peer_count; i++) {
        if (members_is_live(raft, &raft->peers[i], now) && !raft->peers[i].needs_repair) {
            (void)raft_yield(raft);
            return true;
        }
    }
    return !members_quorum_echoes(raft, now);
}

bool raft_lacks_room(const struct raft *raft)
{
    bool any = false; /* asked for each append, and usually no disk is full */
    for (uint32_t i = 0; i < raft->peer_count; i++)
        any |= raft->peers[i].full;
    if (!any)
        return false;
    uint64_t now = raft->env->ops->now_ns(raft->env);
    uint32_t full = 0, room = members_self_is_voter(raft) && !wal_disk_full(raft->log);
    for (uint32_t i = 0; i < raft->peer_count; i++) {
        const struct peer *peer = &raft->peers[i];
        if (!members_is_live(raft, peer, now))
            continue;
        full += peer->full;
        room += !peer->full;
    }
    return full > 0 && room < members_quorum(raft);
}

/* Where leadership should lie: the first of the wanted nodes, or without balance the oldest. */
static struct peer *wished_leader(struct raft *raft)
{
    if (raft->config.balance_leaders)
        return raft->wanted.count > 0 ? raft_peer(raft, raft->wanted.nodes[0]) : NULL;
    struct peer *oldest = NULL;
    uint64_t age = raft->config.age;
    for (uint32_t i = 0; i < raft->peer_count; i++) {
        if (raft->peers[i].boot != 0 && raft->peers[i].age < age &&
            raft_wants(raft, raft->peers[i].node)) {
            oldest = &raft->peers[i];
            age = oldest->age;
        }
    }
    return oldest;
}

/* The leader waits for its disk, and a quorum doesn't need it. A write that takes long on all disks
 * is no reason to hand over, so the others must have committed what this one is still at.
 * While a read hangs, one successor is enough: the others may be waiting for that read to catch up.
 */
static bool is_outrun(const struct raft *raft, uint64_t now)
{
    const uint64_t commit_idx = wal_commit_idx(raft->log);
    const bool holds_up_commits =
        commit_idx <= wal_durable_idx(raft->log) && commit_idx < wal_last_idx(raft->log);
    if (!raft->read_hangs && (!raft->overdue || holds_up_commits))
        return false;
    uint32_t quick = 0;
    for (uint32_t i = 0; i < raft->peer_count; i++)
        quick += members_is_live(raft, &raft->peers[i], now) && is_near(raft, &raft->peers[i]);
    return quick >= (raft->read_hangs ? 1 : members_quorum(raft));
}

static void prolong_probation(const struct raft *raft, struct peer *peer, uint64_t now)
{
    const uint64_t until_ns = now + PROBATION_LONG_TIMEOUTS * raft->config.election_timeout_ns;
    peer->probation_until_ns = max_u64(peer->probation_until_ns, until_ns);
}

void election_on_tick(const struct raft *raft, struct peer *peer, const struct msg_tick *tick,
                      uint64_t now)
{
    const uint64_t timeout = raft->config.election_timeout_ns;
    if (tick->boot != peer->boot || now - peer->tick_ns > timeout) {
        if (now - peer->up_since_ns >= STABLE_TIMEOUTS * timeout)
            peer->outages = 0;
        peer->outages += peer->boot != 0;
        peer->up_since_ns = now;
        uint64_t timeouts =
            raft->config.balance_leaders ? PROBATION_SHORT_TIMEOUTS : PROBATION_LONG_TIMEOUTS;
        if (peer->outages > 1)
            timeouts = PROBATION_LONG_TIMEOUTS
                       << min_u64(peer->outages - 2, PROBATION_DOUBLINGS_MAX);
        const uint64_t remaining_until_ns = tick->boot == peer->boot ? peer->probation_until_ns : 0;
        peer->probation_until_ns = max_u64(now + timeouts * timeout, remaining_until_ns);
    }
    if (tick->slow != 0 || tick->full != 0)
        prolong_probation(raft, peer, now);
}

/* Needs no timer of its own, because a leader has a turn with each tick. */
static void transfer_to_preferred(struct raft *raft, uint64_t now)
{
    if (raft->leading.transfer_to != 0 || now < raft->leading.transfer_next_ns)
        return;
    raft->leading.transfer_next_ns = now + raft->config.tick_ns;
    const struct peer *wish = wished_leader(raft);
    if (wish != NULL && is_near(raft, wish) && now >= wish->probation_until_ns &&
        raft_is_settled(raft))
        raft_transfer(raft, wish->node);
}

uint64_t election_transfer_turn(struct raft *raft, uint64_t now)
{
    transfer_to_preferred(raft, now);
    if (raft->leading.transfer_to == 0 &&
        !((wal_disk_full(raft->log) || is_outrun(raft, now)) && raft_yield(raft)))
        return UINT64_MAX;
    struct peer *peer = raft_peer(raft, raft->leading.transfer_to - 1);
    if (now >= raft->leading.transfer_deadline_ns || peer == NULL) {
        if (peer != NULL)
            prolong_probation(raft, peer, now);
        raft->leading.transfer_to = 0;
        raft->callbacks.resumed(raft->callbacks.ctx);
        return UINT64_MAX;
    }
    if (peer->match != wal_last_idx(raft->log))
        return raft->leading.transfer_deadline_ns;
    /* Again and again: a successor that waits for its next segment can't stand yet. */
    if (now >= raft->leading.transfer_ask_ns) {
        struct buf *out = raft_outbox(raft, peer->node);
        if (out != NULL)
            msg_pack_transfer(
                out, &(struct msg_transfer){.term = wal_term(raft->log), .last_idx = peer->match});
        raft->leading.transfer_ask_ns = now + raft->config.tick_ns;
    }
    return min_u64(raft->leading.transfer_ask_ns, raft->leading.transfer_deadline_ns);
}

void election_on_transfer(struct raft *raft, uint32_t node, const struct msg_transfer *m)
{
    if (m->term != wal_term(raft->log) || raft->leader != node + 1 || raft->damaged ||
        raft->callbacks.needs_repair(raft->callbacks.ctx) ||
        wal_last_idx(raft->log) < m->last_idx || !members_self_is_voter(raft) || raft->stopping)
        return;
    /* A preferred leader that gives up the leadership has a reason, such as that it is stopping. */
    struct peer *wish = wished_leader(raft);
    if (wish != NULL && wish->node == node)
        prolong_probation(raft, wish, raft->env->ops->now_ns(raft->env));
    stand(raft, true);
}
