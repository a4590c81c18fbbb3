/* The life of a replica: messages in, timers. internal.h tells what the other files decide. */
#include "bucketd/core/raft/internal.h"

#include <inttypes.h>
#include <stdlib.h>

#include "common/assert.h"

/* An election may take so long, also if the candidate has damaged segments. */
#define LEADERLESS_TIMEOUTS 6u
#define LEADERLESS_NS_MIN   6000000000ull

/* So many bytes of committed and durable entries stay in memory, beside all others. */
#define RECENT_BYTES (16u << 20)

static void note_late_turn(struct raft *raft, uint64_t now);

struct raft *raft_new(const struct raft_config *config, struct env *env, struct wal *log,
                      const struct raft_callbacks *callbacks)
{
    struct raft *raft = calloc(1, sizeof *raft);
    ASSERT(raft != NULL);
    raft->config = *config;
    raft->callbacks = *callbacks;
    raft->env = env;
    raft->log = log;
    if (!wal_config_replicated(&config->wal)) {
        raft->role = ROLE_LEADER;
        raft->leader = config->wal.node + 1;
        return raft;
    }
    ASSERT(config->boot != 0);
    if (!config->wal.listed) {
        raft->wanted.count = config->wal.replica_count;
        memcpy(raft->wanted.nodes, config->wal.replicas, sizeof raft->wanted.nodes);
    }
    raft->recent = recent_new(RECENT_BYTES);
    return raft;
}

void raft_free(struct raft *raft)
{
    catchup_release(raft);
    buf_release(&raft->raw);
    buf_release(&raft->parked.bytes);
    recent_free(raft->recent);
    free(raft);
}

void raft_open(struct raft *raft, bool damaged)
{
    raft->damaged = damaged;
    if (raft_is_alone(raft))
        return;
    uint64_t now = raft->env->ops->now_ns(raft->env);
    raft->started_ns = now;
    raft->next_tick_ns = now;
    raft->quorum_ns = now;
    raft->following.floor_idx = wal_commit_idx(raft->log);
    raft->opened_term = wal_term(raft->log);
    /* On a full disk the last batch may wait to be written once more (wal_open): nobody may count
     * on its entries and its vote. */
    raft->opened_idx = wal_durable_idx(raft->log);
    raft->vote_batch = wal_open_batch(raft->log) - 1;
    birth_read(raft);
    peers_update(raft, now);
    raft_reset_timer(raft, false);
    if (members_is_sole(raft))
        raft->election_ns = now;
}

void raft_on_recovered(struct raft *raft, const struct wal_entry *entry)
{
    struct recent *recent = raft->recent;
    uint64_t idx = entry->head->idx;
    if (recent == NULL)
        return;
    if (recent_last(recent) != 0 && recent_last(recent) + 1 != idx)
        recent_reset(recent);
    recent_push(recent, entry->head, entry->bytes);
    recent_trim(recent, idx);
}

void raft_on_recovered_cut(struct raft *raft, uint64_t from_idx)
{
    if (raft->recent != NULL)
        recent_cut(raft->recent, from_idx);
}

/* --- messages --- */

void raft_on_message(struct raft *raft, uint32_t node, const struct msg *msg)
{
    switch ((int)msg->tag) {
    case TAG_tick:
        ticks_on_tick(raft, node, &msg->u.tick);
        break;
    case TAG_vote_req:
        election_on_vote_req(raft, node, &msg->u.vote_req);
        break;
    case TAG_vote_reply:
        election_on_vote_reply(raft, node, &msg->u.vote_reply);
        break;
    case TAG_entries:
        follow_on_entries(raft, node, &msg->u.entries);
        break;
    case TAG_entries_ack:
        if (msg->u.entries_ack.term > wal_term(raft->log))
            (void)!raft_adopt_term(raft, msg->u.entries_ack.term);
        else
            lead_on_ack(raft, node, &msg->u.entries_ack);
        break;
    case TAG_transfer:
        election_on_transfer(raft, node, &msg->u.transfer);
        break;
    default:
        log_warn(raft->env->log, "message.unexpected", "name=%s node=%u", msg_name(msg->tag), node);
    }
}

void raft_on_peer_down(struct raft *raft, const struct msg_peer_down *m)
{
    struct peer *peer = raft_peer(raft, (uint32_t)m->node);
    if (peer == NULL || peer->boot > m->boot)
        return; /* it has begun again since */
    peer->heard_ns = 0;
    if (raft->leader == peer->node + 1 && raft->role == ROLE_FOLLOWER) {
        raft->leader_heard_ns = 0;
        raft_reset_timer(raft, true);
    }
}

uint64_t raft_turn(struct raft *raft, uint64_t now)
{
    uint64_t next = UINT64_MAX;
    note_late_turn(raft, now);
    peers_update(raft, now);
    if (raft_leads(raft)) {
        if (!members_quorum_echoes(raft, now - raft->late_ns)) {
            log_warn(raft->env->log, "leader.quorum_lost", "term=%" PRIu64, wal_term(raft->log));
            raft_become_follower(raft, 0);
            raft->ask = true; /* the others needn't wait for their timeouts */
        } else {
            raft_begin_term(raft);
            changes_turn(raft, now);
            next = min_u64(next, election_transfer_turn(raft, now));
        }
    }
    next = min_u64(next, election_turn(raft, now));
    raft_remember(raft);
    if (raft_leads(raft)) {
        lead_advance_commit(raft);
        next = min_u64(next, lead_turn(raft, now));
    } else {
        follow_turn(raft);
    }
    recent_trim(raft->recent, min_u64(wal_commit_idx(raft->log), wal_durable_idx(raft->log)) + 1);
    bool quorum = raft_leads(raft)
                      ? members_quorum_echoes(raft, now)
                      : raft->leader_heard_ns != 0 &&
                            now - raft->leader_heard_ns < raft->config.election_timeout_ns;
    if (quorum)
        raft->quorum_ns = now;
    return next;
}

uint64_t raft_end_turn(struct raft *raft, uint64_t now, uint64_t next)
{
    raft->wanted_ns = min_u64(next, ticks_turn(raft, now));
    return raft->wanted_ns;
}

/* True for a leader until a quorum has echoed a tick that it sent after its last late turn. */
static bool awaits_echo(const struct raft *raft)
{
    return raft_leads(raft) &&
           !members_quorum_echoes(raft, raft->late_at_ns + raft->config.election_timeout_ns);
}

/* While this process stood still or was busy, it didn't read what the others sent. That time
 * doesn't count as their silence: this replica neither steps down nor stands for election because
 * of it. Reads don't profit from this: they are answered only where the others were really heard.
 */
static void note_late_turn(struct raft *raft, uint64_t now)
{
    const struct raft_config *config = &raft->config;
    uint64_t late = now > raft->wanted_ns ? now - raft->wanted_ns : 0;
    if (raft->wanted_ns != 0 && late >= config->tick_ns / 4) {
        late = min_u64(late, config->election_timeout_ns / 2);
        raft->late_ns = min_u64(raft->late_ns + late, config->election_timeout_ns);
        raft->late_at_ns = now;
        raft->election_ns += late;
    } else if (raft->late_ns != 0 && !awaits_echo(raft)) {
        raft->late_ns = 0;
    }
}

void raft_on_disk(struct raft *raft, bool is_slow, bool is_overdue, bool read_hangs)
{
    if (is_slow != raft->slow)
        log_event(raft->env->log, is_slow ? LOG_WARN : LOG_INFO,
                  is_slow ? "disk.slow" : "disk.quick", "limit_ms=%" PRIu64,
                  raft->config.election_timeout_ns / 1000000);
    raft->slow = is_slow;
    raft->overdue = is_overdue;
    raft->read_hangs = read_hangs;
}

void raft_on_durable(struct raft *raft)
{
    election_on_durable(raft);
    if (raft_leads(raft)) {
        raft_remember(raft);
        lead_advance_commit(raft);
    } else {
        raft_on_room(raft);
        follow_turn(raft);
    }
}

/* --- terms and roles --- */

void raft_stop(struct raft *raft)
{
    raft->stopping = true;
    raft_transfer(raft, UINT32_MAX);
}

/* This log is empty and another replica's isn't: this one has lost its disk, and has no vote. Then
 * there is no quorum without the other one. */
static bool has_lost_log(const struct raft *raft)
{
    bool others_have = false;
    for (uint32_t i = 0; i < raft->peer_count; i++)
        others_have |= raft->peers[i].last_idx >= LOG_BEGUN_IDX;
    return others_have && wal_last_idx(raft->log) < LOG_BEGUN_IDX;
}

bool raft_may_get_leader(const struct raft *raft, uint64_t now)
{
    bool young = now - raft->started_ns < raft->config.election_timeout_ns;
    return young || (members_quorum_heard(raft, now) && !has_lost_log(raft));
}

bool raft_is_leaderless(const struct raft *raft, uint64_t now)
{
    uint64_t patience =
        max_u64(LEADERLESS_NS_MIN, LEADERLESS_TIMEOUTS * raft->config.election_timeout_ns);
    return now - raft->quorum_ns >= min_u64(patience, raft->config.stale_after_ns);
}

bool raft_is_outdated(const struct raft *raft, uint64_t now)
{
    for (uint32_t i = 0; i < raft->peer_count; i++) {
        const struct peer *peer = &raft->peers[i];
        if (peer->confirmed && peer_is_alive(raft, peer, now) &&
            peer->last_idx > wal_last_idx(raft->log))
            return true;
    }
    return false;
}

bool raft_is_orphan(const struct raft *raft, uint64_t now)
{
    return !raft_is_alone(raft) && wal_voters(raft->log)->count == 1 &&
           !members_self_is_voter(raft) && raft_is_leaderless(raft, now);
}

bool raft_busy(const struct raft *raft)
{
    return catchup_busy(raft) || raft->leading.transfer_to != 0;
}

void raft_get_state(const struct raft *raft, struct replica_state *ret_state)
{
    const struct wal *log = raft->log;
    *ret_state = (struct replica_state){
        .role = raft->role,
        .term = wal_term(log),
        .voted_for = wal_voted_for(log),
        .leader = raft->leader,
        .last_idx = wal_last_idx(log),
        .last_term = wal_last_term(log),
        .last_chain = wal_last_chain(log),
        .durable_idx = wal_durable_idx(log),
        .commit_idx = wal_commit_idx(log),
        .verified_idx = raft->following.verified_idx,
        .settled = raft_is_settled(raft),
        .ready = raft_leads(raft) || raft->level_ns != 0,
        .damaged = raft->damaged,
        .voter = members_self_is_voter(raft) && !raft->anew,
        .full = wal_disk_full(log),
        .feeds = raft_leads(raft) && lead_feeds(raft),
        .leaving = raft->leaving,
        .rivalry = birth_rivalry(raft),
        .handicap = members_handicap(raft),
        .voters = wal_voters(log)->count,
        .step = wal_step(log),
        .disk_id = wal_disk_id(log),
        .bytes = wal_written_bytes(log),
        .lag = max_u64(raft->group_idx, wal_commit_idx(log)) - wal_commit_idx(log),
    };
}
