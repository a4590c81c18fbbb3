/* What the other files of raft/ and the bucket ask of a replica: its role, its peers, the newest
 * entries, its birth. Decides nothing. */
#include "bucketd/core/raft/internal.h"

#include "proto/split.h"

#include "common/assert.h"

bool raft_is_alone(const struct raft *raft)
{
    return raft->recent == NULL;
}

bool raft_leads(const struct raft *raft)
{
    return raft->role == ROLE_LEADER;
}

uint32_t raft_leader(const struct raft *raft)
{
    return raft->leader;
}

bool raft_is_settled(const struct raft *raft)
{
    return raft_leads(raft) && raft->leading.begun_idx != 0 &&
           wal_commit_idx(raft->log) >= raft->leading.begun_idx;
}

bool raft_takes_appends(const struct raft *raft)
{
    return raft_may_append(raft) && !raft_is_paused(raft);
}

bool raft_is_paused(const struct raft *raft)
{
    return raft->config.is_staged || split_is_fenced(wal_step(raft->log));
}

bool raft_may_append(const struct raft *raft)
{
    return raft->leading.transfer_to == 0 && (raft_is_alone(raft) || raft->leading.begun_idx != 0);
}

bool raft_is_damaged(const struct raft *raft)
{
    return raft->damaged;
}

bool raft_term_durable(const struct raft *raft)
{
    return wal_durable_batch(raft->log) >= raft->vote_batch;
}

bool raft_has_grown(const struct raft *raft)
{
    const struct wal_config *config = &raft->config.wal;
    const struct wal_voters *voters = wal_voters(raft->log);
    uint32_t first = 0;
    for (uint32_t i = 0; i < config->replica_count; i++) {
        first += config->replicas[i] == config->node;
        for (uint32_t k = 0; k < voters->count; k++)
            first += config->replicas[i] == voters->list[k].node;
    }
    return first < 1 + voters->count;
}

/* A follower's entry may still be cut, until it is committed. A leader's may not. */
uint64_t raft_birth(const struct raft *raft)
{
    uint64_t term, chain;
    if (!raft_leads(raft) || wal_commit_idx(raft->log) >= LOG_BEGUN_IDX)
        return raft->birth;
    return wal_point(raft->log, LOG_BEGUN_IDX, &term, &chain) ? chain : UINT64_MAX;
}

void raft_commit(struct raft *raft, uint64_t idx)
{
    uint64_t term, chain;
    if (raft->birth == 0 && idx >= LOG_BEGUN_IDX &&
        wal_point(raft->log, LOG_BEGUN_IDX, &term, &chain))
        raft->birth = chain;
    raft->callbacks.committed(raft->callbacks.ctx, idx);
}

const struct recent *raft_recent(const struct raft *raft)
{
    return raft->recent;
}

/* --- peers --- */

struct peer *raft_peer(struct raft *raft, uint32_t node)
{
    for (uint32_t i = 0; i < raft->peer_count; i++) {
        if (raft->peers[i].node == node)
            return &raft->peers[i];
    }
    return NULL;
}

uint32_t raft_peer_nodes(const struct raft *raft, uint32_t ret_nodes[static ENV_PEERS_MAX])
{
    for (uint32_t i = 0; i < raft->peer_count; i++)
        ret_nodes[i] = raft->peers[i].node;
    return raft->peer_count;
}

uint64_t raft_last_return_ns(const struct raft *raft)
{
    uint64_t last_ns = 0;
    for (uint32_t i = 0; i < raft->peer_count; i++)
        last_ns = max_u64(last_ns, raft->peers[i].up_since_ns);
    return last_ns;
}

bool raft_wants(const struct raft *raft, uint32_t node)
{
    for (uint32_t i = 0; i < raft->wanted.count; i++) {
        if (raft->wanted.nodes[i] == node)
            return true;
    }
    return false;
}

struct buf *raft_outbox(struct raft *raft, uint32_t node)
{
    return raft->env->ops->peer(raft->env, node);
}

void raft_send_entries(struct raft *raft, struct peer *peer, const struct msg_entries *entries)
{
    struct buf *out = raft_outbox(raft, peer->node);
    if (out == NULL)
        return;
    struct msg_entries m = *entries;
    m.term = wal_term(raft->log);
    m.commit_idx = wal_commit_idx(raft->log);
    m.birth = raft_birth(raft);
    m.grown = raft_has_grown(raft);
    m.has_appends = budget_has_appends(&raft->env->core.budget);
    msg_pack_entries(out, &m);
    /* A tick of this turn overtakes a large message. Later ticks wait until netd has read it. */
    raft->ask |= m.entries.len >= raft->config.large_entry_bytes;
    peer->told_commit = m.commit_idx;
    peer->before =
        (struct log_point){.idx = m.prev_idx, .term = m.prev_term, .chain = m.prev_chain};
}

/* --- the newest entries --- */

void raft_remember(struct raft *raft)
{
    struct wal *wal = raft->log;
    /* A damaged log lacks entries, and takes no new ones. */
    if (raft->damaged)
        return;
    uint64_t last = wal_last_idx(wal), known = recent_last(raft->recent);
    /* There is a gap: entries before the first recovered one aren't known. */
    if (known < wal_commit_idx(wal) && known < last) {
        recent_reset(raft->recent);
        known = wal_commit_idx(wal);
    }
    for (uint64_t idx = known + 1; idx <= last; idx++) {
        const struct tail_entry *entry = wal_tail_entry(wal, idx);
        ASSERT(entry != NULL);
        struct span bytes = wal_tail_bytes(wal, entry->at.segment, entry->at.offset, entry->len);
        if (bytes.ptr == NULL) { /* recovered, and too much to be remembered then */
            recent_reset(raft->recent);
            continue;
        }
        if (recent_last(raft->recent) != 0 && recent_last(raft->recent) + 1 != idx)
            recent_reset(raft->recent);
        struct entry_head head = wal_tail_head(entry);
        recent_push(raft->recent, &head, bytes);
        if (raft_leads(raft)) {
            raft->leading.stored_bytes += bytes.len;
            raft->leading.rounds.gathered_bytes += bytes.len;
        }
    }
}
