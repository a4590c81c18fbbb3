/* Voters and their disks. A replica is a voter only on the disk that the configuration names: with
 * another disk it has lost its votes and the entries that it had acknowledged, and must not count
 * as if it still had them. Then it is a newcomer like any other (changes.c). */
#include "bucketd/core/raft/internal.h"

static bool all_are_new(const struct raft *raft);

uint32_t members_quorum(const struct raft *raft)
{
    return wal_voters(raft->log)->count / 2 + 1;
}

bool members_is_voter(const struct raft *raft, uint32_t node, uint64_t disk_id)
{
    const struct wal_voter *voter = members_find(raft, node);
    for (uint32_t i = 0; i < raft->peer_count; i++) {
        const struct peer *peer = &raft->peers[i];
        if (peer->node == node && peer->old_copy && peer->disk_id == disk_id)
            return false; /* the old copy lacks votes and entries */
    }
    return voter != NULL && (voter->disk_id == disk_id || voter->disk_id == 0);
}

bool members_self_is_voter(const struct raft *raft)
{
    return members_is_voter(raft, raft->config.wal.node, wal_disk_id(raft->log));
}

bool members_is_sole(const struct raft *raft)
{
    return wal_voters(raft->log)->count == 1 && members_self_is_voter(raft);
}

enum handicap members_handicap(const struct raft *raft)
{
    if (members_find(raft, raft->config.wal.node) != NULL && !members_self_is_voter(raft))
        return HANDICAP_NEW_DISK;
    return raft->damaged ? HANDICAP_CORRUPT_END : HANDICAP_NONE;
}

/* The first leader writes the disks into the configuration. Before that, a new replica looks like
 * one that has lost its disk. It may vote only if all replicas are new, or if the candidate's log
 * names this disk. Who has heard of a list of nodes knows that the bucket isn't new. */
bool members_may_vote(const struct raft *raft, uint64_t your_disk_id)
{
    uint64_t own = wal_disk_id(raft->log);
    const struct wal_voter *self = members_find(raft, raft->config.wal.node);
    if (self == NULL)
        return your_disk_id == own;
    if (self->disk_id != 0)
        return self->disk_id == own || your_disk_id == own;
    bool has_begun = raft->config.wal.had_log || raft->wanted.told;
    return your_disk_id == own || (!has_begun && all_are_new(raft));
}

uint64_t members_disk_id(const struct raft *raft, uint32_t node)
{
    const struct wal_voter *voter = members_find(raft, node);
    return voter == NULL ? 0 : voter->disk_id;
}

bool members_first_config(const struct raft *raft, struct wal_voters *ret_voters)
{
    *ret_voters = *wal_voters(raft->log);
    bool unknown = false;
    for (uint32_t i = 0; i < ret_voters->count; i++) {
        struct wal_voter *voter = &ret_voters->list[i];
        if (voter->disk_id != 0)
            continue;
        unknown = true;
        if (voter->node == raft->config.wal.node) {
            voter->disk_id = wal_disk_id(raft->log);
            continue;
        }
        for (uint32_t k = 0; k < raft->peer_count; k++) {
            const struct peer *peer = &raft->peers[k];
            if (peer->node == voter->node)
                voter->disk_id = peer->disk_id;
        }
    }
    return unknown;
}

/* Who isn't a voter gets only what is committed. With more, its log could be newer than those of
 * voters: it would refuse them its vote as soon as it has one, and couldn't be elected itself.
 *
 * While a CONFIG isn't durable here, voters get only what is. Otherwise two newcomers could commit
 * entries while this replica, after a crash, takes itself for the only voter again. */
uint64_t members_sendable_idx(const struct raft *raft, const struct peer *peer)
{
    const struct wal *wal = raft->log;
    if (!members_is_voter(raft, peer->node, peer->disk_id))
        return wal_commit_idx(wal);
    bool unsynced = wal_config_idx(wal) > wal_durable_idx(wal) || raft->config.is_staged;
    return unsynced ? wal_durable_idx(wal) : wal_last_idx(wal);
}

const struct wal_voter *members_find(const struct raft *raft, uint32_t node)
{
    const struct wal_voters *voters = wal_voters(raft->log);
    for (uint32_t i = 0; i < voters->count; i++) {
        if (voters->list[i].node == node)
            return &voters->list[i];
    }
    return NULL;
}

/* Each voter was heard since this process started, and no replica has more than the first entry. */
static bool all_are_new(const struct raft *raft)
{
    if (wal_last_idx(raft->log) > 1)
        return false;
    for (uint32_t i = 0; i < raft->peer_count; i++) {
        const struct peer *peer = &raft->peers[i];
        bool heard = peer->confirmed && peer->disk_id != 0;
        if (peer->last_idx > 1 || (!heard && members_find(raft, peer->node) != NULL))
            return false;
    }
    return true;
}

/* --- who is heard --- */

bool peer_is_alive(const struct raft *raft, const struct peer *peer, uint64_t now)
{
    return peer->heard_ns != 0 && now - peer->heard_ns < raft->config.election_timeout_ns;
}

bool members_is_live(const struct raft *raft, const struct peer *peer, uint64_t now)
{
    return peer_is_alive(raft, peer, now) && members_is_voter(raft, peer->node, peer->disk_id);
}

bool members_quorum_echoes(const struct raft *raft, uint64_t now)
{
    return now < members_quorum_until(raft);
}

uint64_t members_quorum_until(const struct raft *raft)
{
    uint64_t echoed[REPLICAS_MAX];
    uint32_t count = 0, needed = members_quorum(raft) - members_self_is_voter(raft);
    for (uint32_t i = 0; i < raft->peer_count; i++) {
        const struct peer *peer = &raft->peers[i];
        if (!members_is_voter(raft, peer->node, peer->disk_id))
            continue;
        uint32_t at = count++;
        for (; at > 0 && echoed[at - 1] < peer->echoed_ns; at--)
            echoed[at] = echoed[at - 1];
        echoed[at] = peer->echoed_ns;
    }
    if (needed == 0)
        return UINT64_MAX;
    return count < needed ? 0 : echoed[needed - 1] + raft->config.election_timeout_ns;
}

bool members_quorum_heard(const struct raft *raft, uint64_t now)
{
    uint32_t count = members_self_is_voter(raft);
    for (uint32_t i = 0; i < raft->peer_count; i++) {
        const struct peer *peer = &raft->peers[i];
        count +=
            members_is_voter(raft, peer->node, peer->disk_id) && peer_is_alive(raft, peer, now);
    }
    return count >= members_quorum(raft);
}

/* --- a copy that goes ---
 *
 * Its log is of another history than the group's, or damaged where nothing can mend it; or its node
 * isn't wanted any more. The replica asks to be let go, in all ticks until its process ends. The
 * leader takes it out of the voters when the others are enough without it, and tells it so. Only
 * then the log is set aside or removed. Until then the group can still use its vote, and what is
 * whole of its log. */

static void give_up(struct raft *raft, const char *why, bool foreign)
{
    if (raft->gives_up == NULL)
        log_error(raft->env->log, foreign ? "log.other_history" : "log.beyond_repair",
                  "what=\"%s\" effect=\"%s; set aside when the others are enough without it\"", why,
                  foreign ? "no votes, no reads" : "what is whole goes on serving");
    raft->gives_up = why;
    raft->next_tick_ns = raft->env->ops->now_ns(raft->env);
}

void raft_give_up(struct raft *raft, const char *why)
{
    give_up(raft, why, false);
}

void members_disown(struct raft *raft, const char *why)
{
    give_up(raft, why, true);
    raft->foreign = raft->damaged = true;
}

/* An earlier leader may have made the replica a voter in an entry that this leader doesn't have.
 * Who has that entry could still be elected, and needs the replica's vote for it, until an entry of
 * this term is committed. */
enum log_verdict members_judge(const struct raft *raft, const struct peer *peer)
{
    bool settled = raft_is_settled(raft);
    bool committed = wal_config_idx(raft->log) <= wal_commit_idx(raft->log);
    bool needless = settled && committed && members_find(raft, peer->node) == NULL &&
                    peer->term <= wal_term(raft->log);
    if (needless && peer->health == HEALTH_GIVEN_UP)
        return JUDGED_DISMISSED;
    if (needless && raft->wanted.told && !raft_wants(raft, peer->node))
        return JUDGED_UNWANTED;
    return peer->old_copy ? JUDGED_OLD_COPY : JUDGED_FINE;
}

/* A later leader may count on this copy, so the word of an earlier one is void. And a copy that its
 * own node wants stays: one of the two nodes will soon have newer news. */
bool members_on_verdict(struct raft *raft, const struct msg_tick *tick)
{
    bool current = tick->term >= wal_term(raft->log);
    bool unwanted = raft->wanted.told && !raft_wants(raft, raft->config.wal.node);
    if (tick->verdict == JUDGED_OLD_COPY) {
        members_disown(raft, "this disk has held more before: it is an old copy");
    } else if (tick->verdict == JUDGED_UNWANTED && current && unwanted && !raft->leaving) {
        log_info(raft->env->log, "copy.unwanted", "effect=\"removed when the leader agrees\"");
        raft->leaving = true;
        raft->next_tick_ns = raft->env->ops->now_ns(raft->env);
    } else if (tick->verdict == JUDGED_DISMISSED && current) {
        if (raft->gives_up == NULL)
            return raft->leaving;
        raft->callbacks.dismissed(raft->callbacks.ctx, raft->gives_up);
    }
    return false;
}
