/* Extends Raft for a bucket that was created with two replicas, so that it survives the loss of one
 * disk. Both replicas have every committed entry, so when one loses its log, the other loses
 * nothing by going on alone. It elects itself, and begins its term with a CONFIG entry that names
 * only itself. Every quorum of the two has its vote, so nobody else leads in that term. This file
 * detects the loss, and limits which entries a leader may send.
 *
 * That is safe only if the two were still the voters when the log was lost. So a third voter gets
 * the CONFIG that names it only after both of them: it can't commit anything with one of the two
 * while the other still takes itself for one of a pair. */
#include "bucketd/core/raft/internal.h"

static bool is_of_two(const struct raft *raft);
static const struct peer *peer_of(const struct raft *raft, uint32_t node);
static bool third_waits(const struct raft *raft, const struct peer *peer);

/* Returns the *partner*, the other of the two voters, if it has surely lost its log: its disk has
 * come back with less than it had (`old_copy`), or it has another disk without a log. Another disk
 * that has entries proves nothing, because it may be this log that is outdated. */
const struct peer *pair_lost_partner(const struct raft *raft)
{
    const struct wal *wal = raft->log;
    const struct wal_voters *voters = wal_voters(wal);
    if (!is_of_two(raft) || raft->wanted.count != 2 || voters->count != 2 ||
        wal_config_idx(wal) > wal_commit_idx(wal) || raft->gives_up != NULL ||
        members_disk_id(raft, raft->config.wal.node) != wal_disk_id(wal))
        return NULL;
    const struct wal_voter *other = &voters->list[voters->list[0].node == raft->config.wal.node];
    const struct peer *peer = peer_of(raft, other->node);
    /* A `confirmed` peer has echoed a tick of this process, so its report isn't a stale one. */
    if (peer == NULL || other->disk_id == 0 || !peer->confirmed ||
        !peer_is_alive(raft, peer, raft->env->ops->now_ns(raft->env)))
        return NULL;
    bool lost = peer->disk_id == other->disk_id ? peer->old_copy : peer->last_idx < LOG_BEGUN_IDX;
    return lost ? peer : NULL;
}

void pair_put_writer_first(const struct raft *raft, struct wal_voters *voters)
{
    if (!is_of_two(raft) || voters->count != 2 || voters->list[0].node == raft->config.wal.node)
        return;
    struct wal_voter other = voters->list[0];
    voters->list[0] = voters->list[1];
    voters->list[1] = other;
}

/* A partner that has lost its log gets no entry until the CONFIG that takes its vote is durable:
 * after a crash before that, this replica must find it empty again. */
uint64_t pair_sendable_idx(const struct raft *raft, const struct peer *peer)
{
    const struct wal *wal = raft->log;
    const uint64_t idx = members_sendable_idx(raft, peer);
    if (!is_of_two(raft))
        return idx;
    if (wal_voters(wal)->count == 1 && wal_config_idx(wal) > wal_durable_idx(wal))
        return 0;
    return third_waits(raft, peer) ? min_u64(idx, wal_commit_idx(wal)) : idx;
}

/* An emptied partner may answer entries before its first tick arrives. A leader that filled it
 * would step down at that tick, and could never elect itself again. */
bool pair_ignores_disk(const struct raft *raft, const struct peer *peer, uint64_t disk_id)
{
    return is_of_two(raft) && disk_id != peer->disk_id;
}

uint64_t raft_sendable_idx(const struct raft *raft, uint32_t node)
{
    const struct peer *peer = peer_of(raft, node);
    return peer != NULL && raft_leads(raft) ? pair_sendable_idx(raft, peer)
                                            : wal_commit_idx(raft->log);
}

/* Tells whether this peer is a third voter that must wait until the partner has the CONFIG that
 * adds it. The voters are in this order: the CONFIG's writer (pair_put_writer_first), its partner,
 * and the third. A partner that has lost its log or can't append to it won't go on alone, and isn't
 * waited for. */
static bool third_waits(const struct raft *raft, const struct peer *peer)
{
    const struct wal_voters *voters = wal_voters(raft->log);
    const uint64_t idx = wal_config_idx(raft->log);
    if (voters->count != 3 || idx <= wal_commit_idx(raft->log) || peer->match >= idx)
        return false;
    const struct wal_voter *second = &voters->list[1], *third = &voters->list[2];
    bool joins_two = third->generation == (uint32_t)idx && second->generation != (uint32_t)idx;
    const struct peer *partner = peer_of(raft, second->node);
    if (!joins_two || third->node != peer->node || partner == NULL)
        return false;
    /* A `boot` of 0 means that no tick of the partner has arrived yet, so it may keep its log. */
    bool keeps_log = partner->boot == 0 || (partner->disk_id == second->disk_id &&
                                            !partner->old_copy && partner->health == HEALTH_WHOLE);
    return keeps_log && (partner->match < idx || partner->match_disk_id != second->disk_id);
}

static bool is_of_two(const struct raft *raft)
{
    return raft->config.wal.replica_count == 2;
}

static const struct peer *peer_of(const struct raft *raft, uint32_t node)
{
    for (uint32_t i = 0; i < raft->peer_count; i++) {
        if (raft->peers[i].node == node)
            return &raft->peers[i];
    }
    return NULL;
}
