/* The terms and roles of a replica: how it begins to follow or to lead, and when it stands for
 * election next. */
#include "bucketd/core/raft/internal.h"

#include <inttypes.h>

#include "common/assert.h"

/* A replica with damaged segments waits so many election timeouts longer: a whole one should lead.
 */
#define DAMAGED_TIMEOUTS 4u

static bool is_unnamed(const struct raft *raft);
static void name_disk(struct raft *raft);
static uint32_t rank_of_self(const struct raft *raft, uint64_t now);
static bool has_precedence(const struct raft *raft, const struct peer *peer);

bool raft_adopt_term(struct raft *raft, uint64_t term)
{
    ASSERT(term > wal_term(raft->log));
    if (wal_fits(raft->log, WAL_TERM_BOUND, ROOM_MUST) != ERR_OK)
        return false;
    /* First the old role ends: that still needs the log as it was in the old term. */
    raft_become_follower(raft, 0);
    wal_append_vote(raft->log, term, 0);
    raft->vote_batch = wal_open_batch(raft->log);
    raft_begin_following(raft);
    return true;
}

void raft_begin_following(struct raft *raft)
{
    raft->following = (struct following){.floor_idx = wal_commit_idx(raft->log)};
    raft->owed = (struct owed){0};
}

/* In the current term. */
void raft_become_follower(struct raft *raft, uint32_t leader)
{
    if (raft_leads(raft)) {
        log_info(raft->env->log, "leader.ends", "term=%" PRIu64, wal_term(raft->log));
        if (raft_is_settled(raft)) /* it had all that was committed when its term began */
            raft->level_ns = max_u64(raft->level_ns, raft->leading.since_ns);
        lead_end(raft);
        raft->role = ROLE_FOLLOWER;
        raft->callbacks.deposed(raft->callbacks.ctx);
        raft->leading = (struct leading){0};
        raft->leader_heard_ns = 0;
    }
    raft->role = ROLE_FOLLOWER;
    raft->standing = (struct standing){0};
    raft->leader = leader;
    if (leader != 0)
        raft->gave_way = 0;
    raft->owed = (struct owed){0};
    raft->grant.waits = false;
    raft_reset_timer(raft, false);
}

void raft_become_leader(struct raft *raft)
{
    uint64_t now = raft->env->ops->now_ns(raft->env);
    raft->role = ROLE_LEADER;
    raft->leader = raft->config.wal.node + 1;
    raft_begin_following(raft); /* there is no other log to compare with */
    raft->leading =
        (struct leading){.since_ns = now,
                         .since_tick = raft->tick_number,
                         .transfer_next_ns = now + raft->config.election_timeout_ns};
    raft->proofs.done = raft->proofs.begun; /* those of an earlier term are void */
    raft->proofs.wanted = false;
    for (uint32_t i = 0; i < raft->peer_count; i++)
        raft->peers[i].echoed_ns = raft->standing.asked_ns; /* a grant is an echo too */
    raft->standing = (struct standing){0};
    log_info(raft->env->log, "leader.begins", "term=%" PRIu64 " last_idx=%" PRIu64,
             wal_term(raft->log), wal_last_idx(raft->log));
    lead_begin(raft);
    raft_begin_term(raft);
    raft->ask = true;
}

void raft_begin_term(struct raft *raft)
{
    if (raft->leading.begun_idx != 0)
        return;
    if (wal_fits(raft->log, WAL_CONFIG_BOUND, ROOM_MUST) != ERR_OK)
        return;
    struct wal_voters voters;
    bool config = members_first_config(raft, &voters);
    const struct peer *lost = pair_lost_partner(raft);
    if (lost != NULL) {
        voters =
            (struct wal_voters){.count = 1, .list = {*members_find(raft, raft->config.wal.node)}};
        config = true;
        log_info(raft->env->log, "members.change", "node=%u voters=1 voter=0", lost->node);
    }
    raft->leading.begun_idx =
        config ? wal_append_config(raft->log, &voters) : wal_append_noop(raft->log);
    raft->callbacks.resumed(raft->callbacks.ctx);
}

bool raft_begin_alone(struct raft *raft)
{
    struct wal *wal = raft->log;
    if (raft->damaged)
        return false;
    bool names = is_unnamed(raft) && !wal_disk_full(wal) &&
                 wal_fits(wal, WAL_TERM_BOUND + WAL_CONFIG_BOUND, ROOM_MUST) == ERR_OK;
    bool begins = raft->leading.begun_idx == 0;
    if (begins && !names && wal_fits(wal, WAL_TERM_BOUND, ROOM_MUST) != ERR_OK)
        return false;
    if (begins) {
        wal_append_vote(wal, wal_term(wal) + 1, (uint64_t)raft->config.wal.node + 1);
        raft->leading.begun_idx = wal_last_idx(wal) + 1;
    }
    if (names)
        name_disk(raft);
    else if (begins)
        (void)wal_append_noop(wal);
    return true;
}

/* The first entry names no disk. If other nodes join, only a replica on a named disk may stand for
 * election: any other might have lost its log. */
static bool is_unnamed(const struct raft *raft)
{
    const struct wal_voters *voters = wal_voters(raft->log);
    return voters->count == 1 && voters->list[0].disk_id != wal_disk_id(raft->log);
}

static void name_disk(struct raft *raft)
{
    struct wal_voters voters = *wal_voters(raft->log);
    voters.list[0].node = raft->config.wal.node;
    voters.list[0].disk_id = wal_disk_id(raft->log);
    (void)wal_append_config(raft->log, &voters);
}

/* --- when to stand for election --- */

void raft_reset_timer(struct raft *raft, bool at_once)
{
    uint64_t now = raft->env->ops->now_ns(raft->env);
    uint64_t timeout = raft->config.election_timeout_ns, jitter = 0;
    raft->env->ops->random(raft->env, &jitter, sizeof jitter);
    uint64_t wait = (at_once ? 0 : timeout) + rank_of_self(raft, now) * (timeout / 5) +
                    jitter % (timeout / 10 + 1);
    if (raft->callbacks.needs_repair(raft->callbacks.ctx))
        wait += DAMAGED_TIMEOUTS * timeout;
    raft->election_ns = now + wait;
}

/* Replicas with room on their disks stand first, then those with quick disks, then older nodes. */
static uint32_t rank_of_self(const struct raft *raft, uint64_t now)
{
    uint32_t rank = 0;
    bool full = wal_disk_full(raft->log);
    for (uint32_t i = 0; i < raft->peer_count; i++) {
        const struct peer *peer = &raft->peers[i];
        bool first = peer->full != full         ? full
                     : peer->slow != raft->slow ? raft->slow
                                                : has_precedence(raft, peer);
        rank += first && members_is_live(raft, peer, now);
    }
    return rank;
}

/* After a cold start, age tells nothing. The preferred leader then stands first, because it most
 * likely has the longest log, and needs no transfer afterwards. */
static bool has_precedence(const struct raft *raft, const struct peer *peer)
{
    const uint32_t self = raft->config.wal.node;
    const uint32_t preferred = raft->wanted.nodes[0];
    if (raft->is_cold_start && wal_term(raft->log) == raft->opened_term &&
        raft->config.balance_leaders && raft->wanted.count > 0 &&
        (preferred == self || preferred == peer->node))
        return preferred == peer->node;
    return peer->age < raft->config.age || (peer->age == raft->config.age && peer->node < self);
}
