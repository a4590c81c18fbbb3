/* Keeps the table of the nodes that a Raft replica talks to: the voters of its log, the wanted
 * nodes, which netd names, and *guests*. A guest is any other node that sends heartbeats: a leader
 * that this log doesn't name yet, or a replica that is to be removed. It is forgotten when it has
 * been silent for long. Messages of nodes outside the table are dropped.
 *
 * If the table is full, a voter, a wanted node or a leader evicts the guest that has been silent
 * longest. */
#include "bucketd/core/raft/internal.h"

#include "common/assert.h"

static bool read_wanted(const struct msg_wanted *m, struct wanted *ret_wanted);
static void add(struct raft *raft, uint32_t node);
static struct peer *quietest_guest(struct raft *raft);
static bool is_guest(const struct raft *raft, const struct peer *peer);
static void forget(struct raft *raft, struct peer *peer);

void raft_on_wanted(struct raft *raft, const struct msg_wanted *m)
{
    struct wanted wanted;
    if (raft_is_alone(raft))
        return;
    if (!read_wanted(m, &wanted)) {
        log_warn(raft->env->log, "wanted.refused", "bytes=%zu", m->nodes.len);
        return;
    }
    /* `bytes_per_s` limits the copying to new replicas. A new rate ends the current pause. */
    if (wanted.bytes_per_s != raft->wanted.bytes_per_s)
        raft->copy_due_ns = 0;
    raft->wanted = wanted;
}

static bool read_wanted(const struct msg_wanted *m, struct wanted *ret_wanted)
{
    struct wanted wanted = {.told = true, .waits = m->waits, .bytes_per_s = m->bytes_per_s};
    struct span rest = m->nodes;
    while (rest.len > 0) {
        struct rec_wanted_node record;
        if (wanted.count == REPLICAS_MAX || rec_next_wanted_node(&rest, &record) != ERR_OK ||
            record.node >= NODE_COUNT_MAX)
            return false;
        wanted.nodes[wanted.count++] = (uint32_t)record.node;
    }
    if (wanted.count > 0)
        *ret_wanted = wanted;
    return wanted.count > 0;
}

bool raft_admit(struct raft *raft, uint32_t node, const struct msg *msg)
{
    if (msg->tag == TAG_tick && !raft_is_alone(raft) &&
        (raft->peer_count < ENV_PEERS_MAX || msg->u.tick.leads))
        add(raft, node);
    struct peer *peer = raft_peer(raft, node);
    return peer != NULL && birth_admit(raft, peer, msg);
}

void peers_update(struct raft *raft, uint64_t now)
{
    const struct wal_voters *voters = wal_voters(raft->log);
    for (uint32_t i = 0; i < raft->wanted.count; i++)
        add(raft, raft->wanted.nodes[i]);
    for (uint32_t i = 0; i < voters->count; i++)
        add(raft, voters->list[i].node);
    for (uint32_t i = raft->peer_count; i-- > 0;) {
        struct peer *peer = &raft->peers[i];
        if (now - peer->tick_ns >= SILENT_TIMEOUTS * raft->config.election_timeout_ns &&
            is_guest(raft, peer))
            forget(raft, peer);
    }
}

static void add(struct raft *raft, uint32_t node)
{
    if (node == raft->config.wal.node || raft_peer(raft, node) != NULL)
        return;
    if (raft->peer_count == ENV_PEERS_MAX)
        forget(raft, quietest_guest(raft));
    raft->peers[raft->peer_count++] =
        (struct peer){.node = node, .next = wal_last_idx(raft->log) + 1};
    raft->moved_ns = raft->env->ops->now_ns(raft->env); /* ticks leave at their full rate */
}

/* A full table has a guest, because ENV_PEERS_MAX exceeds the voters and the wanted nodes
 * together. */
static struct peer *quietest_guest(struct raft *raft)
{
    struct peer *found = NULL;
    for (uint32_t i = 0; i < raft->peer_count; i++) {
        struct peer *peer = &raft->peers[i];
        if (is_guest(raft, peer) && (found == NULL || peer->tick_ns < found->tick_ns))
            found = peer;
    }
    ASSERT(found != NULL);
    return found;
}

static bool is_guest(const struct raft *raft, const struct peer *peer)
{
    return !raft_wants(raft, peer->node) && members_find(raft, peer->node) == NULL;
}

static void forget(struct raft *raft, struct peer *peer)
{
    catchup_forget(raft, peer);
    *peer = raft->peers[--raft->peer_count];
}
