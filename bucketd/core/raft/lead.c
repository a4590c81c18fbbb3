/* The leader's part: it sends each replica the entries that it lacks, and commits what a quorum
 * has. Entries leave in rounds (rounds.c).
 *
 * When no acknowledgement comes in time, the entries may be lost, or still on their way over a slow
 * link. The leader then sends an empty probe behind them. Its answer tells which entries have
 * arrived, and only then the others are sent again. */
#include "bucketd/core/raft/internal.h"

#include "common/assert.h"

/* One message of entries, and what may be on its way to one peer. */
#define MESSAGE_BYTES (256u << 10)
#define PROBE_BYTES   (64u << 10)
#define WINDOW_BYTES  (4u << 20)
/* When so much was sent in a turn, the other peers wait for the next turn, and ticks can leave. */
#define TURN_BYTES (8u << 20)
/* Each time no answer comes in time, the leader gives the next one twice as long, up to 8 election
 * timeouts. Otherwise a slow link would get more than it can carry. */
#define DOUBLINGS_MAX 5u
/* How long a replica that nobody reads from may wait to hear what is committed: the next entries
 * tell it, and a message of its own would wake two processes. */
#define COMMIT_PATIENCE_NS 5000000u

static void probe_from(struct peer *peer, uint64_t next);
static bool yield_to_heartbeat(struct raft *raft);
static uint64_t peer_turn(struct raft *raft, struct peer *peer, uint64_t now);
static void tell_commit(struct raft *raft, struct peer *peer);
static uint64_t held_back_until(const struct raft *raft, const struct peer *peer, uint64_t now);
static bool send_from_memory(struct raft *raft, struct peer *peer, size_t bytes_max, bool probe);
static bool point_before(struct raft *raft, const struct peer *peer, struct msg_entries *ret);
static void note_match(struct peer *peer, const struct msg_entries_ack *ack);
static void on_refusal(struct raft *raft, struct peer *peer, const struct msg_entries_ack *ack);

void lead_begin(struct raft *raft)
{
    for (uint32_t i = 0; i < raft->peer_count; i++) {
        struct peer *peer = &raft->peers[i];
        peer->match = 0;
        peer->match_disk_id = 0;
        peer->goal_disk_id = 0;
        peer->told_commit = 0;
        peer->streamed_bytes = peer->streamed_bytes_before = 0;
        peer->doublings = 0;
        peer->large_idx = 0;
        peer->before = (struct log_point){0};
        probe_from(peer, wal_last_idx(raft->log) + 1);
    }
}

void lead_end(struct raft *raft)
{
    for (uint32_t i = 0; i < raft->peer_count; i++)
        catchup_abandon(&raft->peers[i]);
}

void lead_forget_peer(struct peer *peer)
{
    peer->match = 0;
    peer->match_disk_id = 0;
    peer->doublings = 0;
    peer->large_idx = 0;
    probe_from(peer, peer->next);
}

bool lead_feeds(const struct raft *raft)
{
    for (uint32_t i = 0; i < raft->peer_count; i++) {
        const struct peer *peer = &raft->peers[i];
        if (peer->progress != PROGRESS_STREAM && !peer->full && peer->health == HEALTH_WHOLE &&
            raft_wants(raft, peer->node) && !members_is_voter(raft, peer->node, peer->disk_id) &&
            peer_is_alive(raft, peer, raft->env->ops->now_ns(raft->env)))
            return true;
    }
    return false;
}

static void probe_from(struct peer *peer, uint64_t next)
{
    catchup_abandon(peer);
    peer->progress = PROGRESS_PROBE;
    peer->next = next;
    peer->probing = peer->doubted = false;
    peer->flights_len = 0;
    peer->flight_bytes = 0;
}

uint64_t lead_turn(struct raft *raft, uint64_t now)
{
    uint64_t next = rounds_turn(raft, now), bytes = 0;
    if (yield_to_heartbeat(raft))
        return now;
    for (uint32_t i = 0; i < raft->peer_count; i++) {
        struct peer *peer = &raft->peers[raft->peer_turn++ % raft->peer_count];
        uint64_t before = peer->flight_bytes;
        next = min_u64(next, peer_turn(raft, peer, now));
        bytes += peer->flight_bytes - min_u64(before, peer->flight_bytes);
        if (bytes > TURN_BYTES && i + 1 < raft->peer_count)
            return now;
    }
    return next;
}

/* Storing a large entry copies it several times, and so does sending it. On a busy CPU, both in one
 * turn can outlast the election timeout, so a heartbeat leaves between them. The leader never
 * yields twice in a row: a stream of large entries must be sent, too. */
static bool yield_to_heartbeat(struct raft *raft)
{
    struct leading *leading = &raft->leading;
    leading->has_yielded =
        !leading->has_yielded && leading->stored_bytes >= raft->config.large_entry_bytes;
    leading->stored_bytes = 0;
    raft->ask |= leading->has_yielded;
    return leading->has_yielded;
}

static uint64_t sendable_idx(const struct raft *raft, const struct peer *peer)
{
    return min_u64(pair_sendable_idx(raft, peer), raft->leading.rounds.end_idx);
}

/* A peer drops entries when it has no room, as at the end of a segment, and all that is in flight
 * behind them is sent again. So the window is at most half of what is sent between two drops.
 * Otherwise a slow link would carry mostly entries that are dropped. */
static uint64_t window_of(const struct peer *peer)
{
    if (peer->streamed_bytes_before == 0)
        return WINDOW_BYTES;
    const uint64_t half = max_u64(peer->streamed_bytes_before, peer->streamed_bytes) / 2;
    return min_u64(max_u64(half, PROBE_BYTES), WINDOW_BYTES);
}

static uint64_t peer_turn(struct raft *raft, struct peer *peer, uint64_t now)
{
    uint64_t resend_ns = raft->config.election_timeout_ns / 4 << peer->doublings;
    bool waits = peer->probing || peer->flights_len > 0;
    bool alive = peer_is_alive(raft, peer, now);
    /* What a silent peer was sent counts as lost: it is probed when it is heard again. */
    if (waits && (!alive || now - peer->sent_ns >= resend_ns)) {
        probe_from(peer, peer->match + 1);
        peer->doubted = true;
        peer->doublings += alive && peer->doublings < DOUBLINGS_MAX;
    }
    /* A peer that isn't heard gets only ticks until it answers. */
    if (!alive)
        return UINT64_MAX;
    uint64_t last = sendable_idx(raft, peer), until = held_back_until(raft, peer, now);
    if (peer->progress == PROGRESS_STREAM) {
        bool sent = false;
        while (until == 0 && peer->next <= last && peer->progress == PROGRESS_STREAM &&
               peer->flights_len < FLIGHTS_MAX && peer->flight_bytes < window_of(peer)) {
            peer->sent_ns = peer->flights_len == 0 ? now : peer->sent_ns;
            if (!send_from_memory(raft, peer, MESSAGE_BYTES, false))
                break;
            sent = true;
            until = held_back_until(raft, peer, now);
        }
        if (!sent && peer->told_commit < wal_commit_idx(raft->log) &&
            peer->progress == PROGRESS_STREAM) {
            uint64_t due = peer->read ? now : peer->sent_ns + COMMIT_PATIENCE_NS;
            if (due > now)
                until = until != 0 ? min_u64(until, due) : due;
            else
                (void)send_from_memory(raft, peer, 0, false);
        }
    } else if (!peer->probing && peer->catchup == NULL) {
        peer->sent_ns = now;
        if (send_from_memory(raft, peer, peer->doubted || until != 0 ? 0 : PROBE_BYTES, true))
            peer->probing = true;
    } else if (peer->probing) {
        tell_commit(raft, peer);
    }
    waits = peer->probing || peer->flights_len > 0;
    uint64_t next = waits ? peer->sent_ns + resend_ns : UINT64_MAX;
    if (!waits && peer->progress == PROGRESS_CATCHUP && peer->catchup == NULL)
        next = catchup_due(raft, peer);
    return until != 0 ? min_u64(next, until) : next;
}

/* A peer that dropped entries gets no others until it has room. If its segment is full, it has room
 * only when it knows that the entries in it are committed. */
static void tell_commit(struct raft *raft, struct peer *peer)
{
    struct msg_entries m = {.prev_idx = peer->match};
    if (peer->told_commit < min_u64(peer->match, wal_commit_idx(raft->log)) &&
        point_before(raft, peer, &m))
        raft_send_entries(raft, peer, &m);
}

/* A large entry goes first to as many followers as its commit needs, because copies that leave at
 * the same time share the leader's network and would all arrive late. The other followers get it
 * when it is committed, or after two election timeouts, if the first ones are that slow. Returns
 * when the peer gets its next entry at the latest; 0: now. */
static uint64_t held_back_until(const struct raft *raft, const struct peer *peer, uint64_t now)
{
    struct recent_entry entry;
    uint64_t idx = peer->next, until = UINT64_MAX;
    if (idx <= wal_commit_idx(raft->log) || !recent_get(raft->recent, idx, &entry) ||
        entry.bytes.len < raft->config.large_entry_bytes)
        return 0;
    uint32_t copies = members_self_is_voter(raft);
    for (uint32_t i = 0; i < raft->peer_count; i++) {
        const struct peer *other = &raft->peers[i];
        uint64_t end = other->large_ns + 2 * raft->config.election_timeout_ns;
        if (other == peer || other->large_idx < idx || end <= now || other->full || other->slow ||
            !members_is_live(raft, other, now))
            continue;
        copies++;
        until = min_u64(until, end);
    }
    return copies >= members_quorum(raft) ? until : 0;
}

/* Sends entries from peer->next on, or none (bytes_max 0, or there are none). False: they come from
 * the files, so a job has been started to read them, or will be when it is due. */
static bool send_from_memory(struct raft *raft, struct peer *peer, size_t bytes_max, bool probe)
{
    uint64_t last = sendable_idx(raft, peer);
    struct msg_entries m = {.prev_idx = peer->next - 1};
    ASSERT(peer->next >= 1 && peer->next <= wal_last_idx(raft->log) + 1);
    bool wants = bytes_max > 0 && peer->next <= last;
    if (wants && !(probe && catchup_has_backlog(raft, peer)))
        m.count = recent_span(raft->recent, peer->next, last, bytes_max, &m.entries);
    if ((wants && m.count == 0) || !point_before(raft, peer, &m)) {
        peer->progress = PROGRESS_CATCHUP;
        if (catchup_due(raft, peer) <= raft->env->ops->now_ns(raft->env))
            catchup_start(raft, peer);
        return false;
    }
    m.probe = probe ? ++peer->probe : 0;
    raft_send_entries(raft, peer, &m);
    if (m.entries.len >= raft->config.large_entry_bytes && peer->large_idx < peer->next) {
        peer->large_idx = peer->next;
        peer->large_ns = raft->env->ops->now_ns(raft->env);
    }
    if (!probe && m.count > 0) {
        uint32_t at = (peer->flights_head + peer->flights_len++) % FLIGHTS_MAX;
        peer->flights[at] = (struct entries_flight){.last_idx = m.prev_idx + m.count,
                                                    .bytes = (uint32_t)m.entries.len};
        peer->flight_bytes += m.entries.len;
        peer->streamed_bytes += m.entries.len;
        peer->next += m.count;
    }
    return true;
}

/* What the receiver must have before the entries. False: not known without the disk. */
static bool point_before(struct raft *raft, const struct peer *peer, struct msg_entries *ret)
{
    uint64_t prev = ret->prev_idx;
    struct recent_entry entry;
    if (prev == 0)
        return true;
    if (wal_point(raft->log, prev, &ret->prev_term, &ret->prev_chain))
        return true;
    if (peer->before.idx == prev) {
        ret->prev_term = peer->before.term;
        ret->prev_chain = peer->before.chain;
        return true;
    }
    if (!recent_get(raft->recent, prev, &entry))
        return false;
    ret->prev_term = entry.term;
    ret->prev_chain = entry.chain;
    return true;
}

/* --- acknowledgements --- */

void lead_on_ack(struct raft *raft, uint32_t node, const struct msg_entries_ack *ack)
{
    struct peer *peer = raft_peer(raft, node);
    if (!raft_leads(raft) || ack->term < wal_term(raft->log) ||
        pair_ignores_disk(raft, peer, ack->disk_id))
        return;
    if (ack->disk_id != peer->match_disk_id) {
        peer->match = 0;
        peer->match_disk_id = ack->disk_id;
    }
    if (!ack->ok) {
        on_refusal(raft, peer, ack);
        return;
    }
    if (ack->match_idx > wal_last_idx(raft->log))
        return; /* of another log: it can't be */
    note_match(peer, ack);
    peer->read = ack->read;
    peer->sent_ns = raft->env->ops->now_ns(raft->env);
    if (ack->dropped && peer->streamed_bytes > 0) {
        peer->streamed_bytes_before = peer->streamed_bytes;
        peer->streamed_bytes = 0;
    }
    if (ack->dropped) {
        /* It has no room now, and tells when it has. In case that message is lost, it is probed. */
        probe_from(peer, peer->match + 1);
        peer->probing = true;
    } else if (peer->progress != PROGRESS_STREAM && ack->probe == peer->probe) {
        probe_from(peer, peer->match + 1);
        if (peer->next > wal_last_idx(raft->log) ||
            (peer->next >= recent_first(raft->recent) && !catchup_has_backlog(raft, peer)))
            peer->progress = PROGRESS_STREAM;
    }
    lead_advance_commit(raft);
}

static void note_match(struct peer *peer, const struct msg_entries_ack *ack)
{
    peer->doublings -= peer->doublings > 0 && ack->match_idx > peer->match;
    peer->match = max_u64(peer->match, ack->match_idx);
    peer->next = max_u64(peer->next, peer->match + 1);
    while (peer->flights_len > 0 && peer->flights[peer->flights_head].last_idx <= peer->match) {
        peer->flight_bytes -= peer->flights[peer->flights_head].bytes;
        peer->flights_head = (peer->flights_head + 1) % FLIGHTS_MAX;
        peer->flights_len--;
    }
}

/* Either the logs differ before the entries that were sent: the leader goes further back. Or the
 * entries are older than the replica's commit_idx: the logs are compared there first. */
static void on_refusal(struct raft *raft, struct peer *peer, const struct msg_entries_ack *ack)
{
    if (peer->progress != PROGRESS_STREAM && ack->probe != peer->probe)
        return; /* it answers an earlier message: the answer to the last one is still to come */
    uint64_t next = ack->conflict_term == 0 ? ack->last_idx + 1 : ack->conflict_idx;
    next = min_u64(next, wal_last_idx(raft->log) + 1);
    if (next > peer->next && ack->commit_idx < peer->next)
        return; /* late */
    probe_from(peer, max_u64(next, peer->match + 1));
    /* Over a slow link, entries behind a point that isn't equal either would arrive so late that
     * their refusal comes after the next probe. */
    peer->doubted = peer->doublings > 0;
}

/* --- commit --- */

bool raft_awaits_others(const struct raft *raft)
{
    bool on_their_way = false;
    if (!raft_leads(raft))
        return false;
    for (uint32_t i = 0; i < raft->peer_count; i++) {
        const struct peer *peer = &raft->peers[i];
        if (!members_is_voter(raft, peer->node, peer->match_disk_id))
            continue;
        if (peer->match > wal_commit_idx(raft->log))
            return false;
        on_their_way |= peer->flights_len > 0;
    }
    return on_their_way;
}

/* Commits up to the largest idx that a quorum of voters has durable, this replica included. That
 * entry must be of the leader's own term (Raft, 3.6.2, says why). */
void lead_advance_commit(struct raft *raft)
{
    struct wal *wal = raft->log;
    uint64_t matches[REPLICAS_MAX];
    uint32_t count = 0, quorum = members_quorum(raft);
    if (raft->leading.begun_idx == 0)
        return;
    if (members_self_is_voter(raft))
        matches[count++] = wal_durable_idx(wal);
    for (uint32_t i = 0; i < raft->peer_count; i++) {
        const struct peer *peer = &raft->peers[i];
        if (members_is_voter(raft, peer->node, peer->match_disk_id))
            matches[count++] = peer->match;
    }
    if (count < quorum)
        return;
    for (uint32_t i = 1; i < count; i++) { /* largest first */
        for (uint32_t k = i; k > 0 && matches[k] > matches[k - 1]; k--) {
            uint64_t swap = matches[k];
            matches[k] = matches[k - 1];
            matches[k - 1] = swap;
        }
    }
    uint64_t idx = min_u64(matches[quorum - 1], wal_last_idx(wal));
    bool own_term = idx >= raft->leading.begun_idx;
    if (idx <= wal_commit_idx(wal) || !own_term)
        return;
    raft_commit(raft, idx);
}
