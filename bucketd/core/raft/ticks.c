/* Ticks: every replica tells every other that it lives, how old its node is, how far its log goes,
 * and whether it leads. A tick repeats the number of the last tick that its sender has heard: its
 * echo. So a leader knows which replicas hear it. Without echoes from a quorum it steps down. A
 * request that needs a proof of leadership waits until a quorum has echoed a later tick.
 *
 * An idle bucket does little but ticks, and their cost is that processes wake up. So:
 * - When nothing happens, ticks are sent less often.
 * - Leaders send them at whole multiples of the interval. The leaders of one machine do so at the
 * same time, and netd handles many ticks in one turn.
 * - A follower sends its ticks when it hears its leader, because it is awake then.
 * - Followers send each other only every second tick.
 * The end of a leader is noticed as soon as without this: its followers count from its last tick.
 */
#include "bucketd/core/raft/internal.h"

/* When nothing happens, the interval is so many times as long, but at most a third of the election
 * timeout: one or two late ticks don't cause an election. */
#define QUIET_INTERVALS   3u
#define TICKS_PER_TIMEOUT 3u

static bool is_overtaken(const struct raft *raft, const struct peer *peer,
                         const struct msg_tick *tick);
static void note_sender(struct raft *raft, struct peer *peer, const struct msg_tick *tick);
static void judge_disk(const struct raft *raft, struct peer *peer, const struct msg_tick *tick);
static bool find_echoed(const struct raft *raft, const struct msg_tick *tick,
                        uint64_t *ret_sent_ns);
static void release(struct raft *raft);
static void hear_leader(struct raft *raft, struct peer *peer, const struct msg_tick *tick);
static void note_moves(struct raft *raft, uint64_t now);
static uint64_t tick_interval(const struct raft *raft, uint64_t now);
static void plan_next(struct raft *raft, uint64_t now);
static bool spares(const struct raft *raft, const struct peer *peer, uint64_t now);
static void send_tick(struct raft *raft, struct peer *peer, bool ask, bool routine);
static void begin_proof(struct raft *raft);
static void note_proof(struct raft *raft);

void ticks_on_tick(struct raft *raft, uint32_t node, const struct msg_tick *tick)
{
    struct peer *peer = raft_peer(raft, node);
    if (is_overtaken(raft, peer, tick))
        return;
    note_sender(raft, peer, tick);
    uint64_t sent_ns;
    if (tick->verdict != JUDGED_FINE && find_echoed(raft, tick, &sent_ns) &&
        members_on_verdict(raft, tick))
        release(raft);
    /* Damage can keep the log from taking the new term, so this comes first. */
    if (tick->leads && tick->term > wal_term(raft->log) &&
        tick->last_idx < wal_commit_idx(raft->log))
        members_disown(raft, "the leader lacks entries that were committed here");
    if (tick->term > wal_term(raft->log) && !raft_adopt_term(raft, tick->term))
        return;
    if (tick->term == wal_term(raft->log))
        hear_leader(raft, peer, tick);
}

/* A tick that was sent later has arrived before. Each start of a process has a higher boot number
 * than the one before. There is one exception: a node that lost its disk and whose clock was set
 * back. Its lower number counts when the process before it was silent for long enough. */
static bool is_overtaken(const struct raft *raft, const struct peer *peer,
                         const struct msg_tick *tick)
{
    if (tick->boot == peer->boot)
        return tick->number <= peer->tick_number;
    uint64_t silent_ns = raft->env->ops->now_ns(raft->env) - peer->tick_ns;
    return tick->boot < peer->boot &&
           silent_ns < SILENT_TIMEOUTS * raft->config.election_timeout_ns;
}

static void note_sender(struct raft *raft, struct peer *peer, const struct msg_tick *tick)
{
    uint64_t now = raft->env->ops->now_ns(raft->env);
    judge_disk(raft, peer, tick);
    election_on_tick(raft, peer, tick, now);
    if (tick->boot != peer->boot) {
        raft->moved_ns = now; /* it must hear from all others */
        peer->echoed = 0;
        peer->confirmed = false;
        if (raft_leads(raft))
            lead_forget_peer(peer);
    }
    peer->boot = tick->boot;
    peer->tick_number = tick->number;
    peer->age = tick->age;
    peer->heard_ns = peer->tick_ns = now;
    peer->disk_id = tick->disk_id;
    peer->last_idx = tick->last_idx;
    peer->commit_idx = tick->commit_idx;
    peer->health = (enum log_health)tick->health;
    peer->term = tick->term;
    peer->is_fresh = !tick->leads && tick->term == tick->opened_term;
    peer->owes_tick |= tick->ask;
    peer->full = tick->full != 0;
    peer->slow = tick->slow != 0;
    peer->needs_repair = tick->needs_repair != 0 || tick->health != HEALTH_WHOLE;
    uint64_t sent_ns;
    if (!find_echoed(raft, tick, &sent_ns))
        return;
    peer->confirmed = true;
    /* A replica in a newer term doesn't prove that this replica still leads. */
    if (tick->term > wal_term(raft->log))
        return;
    peer->echoed = max_u64(peer->echoed, tick->echo_number);
    peer->echoed_ns = max_u64(peer->echoed_ns, sent_ns);
    note_proof(raft);
}

/* What a disk has held stays on it. If a process begins on this disk with less, the disk is an old
 * copy, and lacks votes and entries. Ticks may arrive late, so only a tick counts that was surely
 * made after the disk had told of more: it echoes one that this replica has sent since. */
static void judge_disk(const struct raft *raft, struct peer *peer, const struct msg_tick *tick)
{
    struct disk_witness *told = &peer->told, *before = &peer->told_before;
    if (tick->disk_id != peer->disk_id) {
        *told = *before = (struct disk_witness){0};
        peer->told_boot = 0;
        peer->old_copy = false;
    }
    if (tick->boot < peer->told_boot)
        return; /* a late tick of a process that has ended */
    if (tick->boot > peer->told_boot)
        *before = *told;
    peer->told_boot = tick->boot;
    bool less = tick->opened_term < before->term || tick->opened_idx < before->commit_idx ||
                (tick->opened_term == before->term && tick->opened_idx < before->idx);
    bool later = tick->echo_boot == raft->config.boot && tick->echo_number > before->tick;
    peer->old_copy |= less && later && tick->health == HEALTH_WHOLE;
    if (tick->term > told->term)
        *told = (struct disk_witness){.term = tick->term, .commit_idx = told->commit_idx};
    if (tick->term == told->term)
        told->idx = max_u64(told->idx, tick->match_idx);
    told->commit_idx = max_u64(told->commit_idx, min_u64(tick->commit_idx, tick->durable_idx));
    told->tick = raft->tick_number;
}

/* When this replica sent the tick that this one echoes: the echo was made after that, however late
 * it arrives. False: it echoes none of the last ticks of this process. */
static bool find_echoed(const struct raft *raft, const struct msg_tick *tick, uint64_t *ret_sent_ns)
{
    if (tick->echo_boot != raft->config.boot || tick->echo_number == 0 ||
        tick->echo_number > raft->tick_number ||
        raft->tick_number - tick->echo_number >= TICKS_REMEMBERED)
        return false;
    *ret_sent_ns = raft->tick_sent_ns[tick->echo_number % TICKS_REMEMBERED];
    return true;
}

/* If its disk was too full to note the new term, this copy still leads, and appends may wait. */
static void release(struct raft *raft)
{
    if (raft_leads(raft))
        raft_become_follower(raft, 0);
    raft->callbacks.released(raft->callbacks.ctx);
}

/* A tick of the current term. */
static void hear_leader(struct raft *raft, struct peer *peer, const struct msg_tick *tick)
{
    if (!tick->leads) {
        if (raft->leader == peer->node + 1) { /* it has stepped down */
            raft->leader = 0;
            raft->leader_heard_ns = 0;
            raft_reset_timer(raft, true);
        }
        return;
    }
    if (raft_leads(raft)) {
        raft->env->ops->fatal(raft->env, ERR_CORRUPT, "two leaders in one term");
        return;
    }
    if (raft->leader != peer->node + 1)
        raft_become_follower(raft, peer->node + 1);
    raft->leader_heard_ns = peer->heard_ns;
    raft_reset_timer(raft, false);
    if (peer->heard_ns - raft->ticked_ns >= raft->config.tick_ns / 2)
        raft->next_tick_ns = peer->heard_ns;
    uint64_t sent_ns;
    bool echoes = find_echoed(raft, tick, &sent_ns);
    if (echoes && tick->last_idx < raft->following.floor_idx)
        members_disown(raft, "the leader lacks entries that were committed here");
    if (tick->settled && echoes)
        follow_note_statement(raft, tick->commit_idx, sent_ns);
    follow_commit(raft, tick->commit_idx);
}

uint64_t ticks_turn(struct raft *raft, uint64_t now)
{
    /* The term must be durable before a message names it. The end of the flush brings the next
     * turn. */
    if (!raft_term_durable(raft))
        return UINT64_MAX;
    note_moves(raft, now);
    bool due = now >= raft->next_tick_ns;
    for (uint32_t i = 0; i < raft->peer_count; i++) {
        struct peer *peer = &raft->peers[i];
        bool owed = raft->ask || peer->owes_tick;
        if (owed || (due && !spares(raft, peer, now)))
            send_tick(raft, peer, raft->ask, !owed);
        peer->owes_tick = false;
    }
    raft->ask = false;
    if (due)
        plan_next(raft, now);
    return raft->next_tick_ns;
}

static void note_moves(struct raft *raft, uint64_t now)
{
    uint64_t idx = wal_last_idx(raft->log), commit_idx = wal_commit_idx(raft->log);
    uint64_t term = wal_term(raft->log);
    if (idx == raft->moved_idx && commit_idx == raft->moved_commit_idx &&
        term == raft->moved_term && raft->role == raft->moved_role)
        return;
    raft->moved_idx = idx;
    raft->moved_commit_idx = commit_idx;
    raft->moved_term = term;
    raft->moved_role = raft->role;
    raft->moved_ns = now;
    raft->next_tick_ns = min_u64(raft->next_tick_ns, now + raft->config.tick_ns);
}

static uint64_t tick_interval(const struct raft *raft, uint64_t now)
{
    uint64_t tick = raft->config.tick_ns, timeout = raft->config.election_timeout_ns;
    bool nobody = true; /* no peer is alive */
    for (uint32_t i = 0; i < raft->peer_count; i++)
        nobody = nobody && !peer_is_alive(raft, &raft->peers[i], now);
    bool quiet = now - raft->moved_ns >= timeout &&
                 (nobody || (raft->leader != 0 && !raft->damaged &&
                             wal_commit_idx(raft->log) == wal_last_idx(raft->log)));
    if (!quiet)
        return tick;
    return max_u64(min_u64(QUIET_INTERVALS * tick, timeout / TICKS_PER_TIMEOUT), tick);
}

static void plan_next(struct raft *raft, uint64_t now)
{
    uint64_t interval = tick_interval(raft, now);
    raft->ticked_ns = now;
    raft->tick_rounds++;
    if (raft_leads(raft))
        raft->next_tick_ns = (now / interval + 1) * interval;
    else if (raft->leader != 0)
        raft->next_tick_ns = now + interval + interval / 4; /* the leader's tick comes before */
    else
        raft->next_tick_ns = now + interval;
}

/* Followers need each other's ticks only to know who could take part in an election. */
static bool spares(const struct raft *raft, const struct peer *peer, uint64_t now)
{
    return !raft_leads(raft) && raft->leader != 0 && raft->leader != peer->node + 1 &&
           raft->tick_rounds % 2 != 0 && peer_is_alive(raft, peer, now);
}

static void send_tick(struct raft *raft, struct peer *peer, bool ask, bool routine)
{
    struct buf *out = raft_outbox(raft, peer->node);
    if (out == NULL)
        return;
    /* Each tick has its number: a receiver takes the newest only. */
    bool leads = raft_leads(raft);
    uint64_t durable_idx = wal_durable_idx(raft->log);
    enum log_health health = raft->gives_up != NULL || raft->leaving ? HEALTH_GIVEN_UP
                             : raft->damaged                         ? HEALTH_DAMAGED
                                                                     : HEALTH_WHOLE;
    enum log_verdict verdict = members_judge(raft, peer);
    raft->tick_number++;
    if (verdict == JUDGED_UNWANTED)
        peer->unwanted_tick = raft->tick_number;
    raft->tick_sent_ns[raft->tick_number % TICKS_REMEMBERED] = raft->env->ops->now_ns(raft->env);
    msg_pack_tick(out, &(struct msg_tick){
                           .boot = raft->config.boot,
                           .age = raft->config.age,
                           .number = raft->tick_number,
                           .echo_boot = peer->boot,
                           .echo_number = peer->tick_number,
                           .term = wal_term(raft->log),
                           .leads = leads,
                           .commit_idx = wal_commit_idx(raft->log),
                           .settled = raft_is_settled(raft),
                           .last_idx = wal_last_idx(raft->log),
                           .durable_idx = durable_idx,
                           .match_idx = leads ? durable_idx
                                              : min_u64(durable_idx, raft->following.verified_idx),
                           .health = health,
                           .opened_term = raft->opened_term,
                           .opened_idx = raft->opened_idx,
                           .verdict = verdict,
                           .disk_id = wal_disk_id(raft->log),
                           .ask = ask,
                           .routine = routine,
                           .evicts = 1,
                           .full = wal_disk_full(raft->log),
                           .birth = raft_birth(raft),
                           .grown = raft_has_grown(raft),
                           .slow = raft->slow,
                           .needs_repair = raft->callbacks.needs_repair(raft->callbacks.ctx),
                       });
}

/* --- proofs --- */

uint64_t raft_prove(struct raft *raft)
{
    if (raft_is_alone(raft))
        return 0;
    struct proofs *proofs = &raft->proofs;
    if (members_is_sole(raft)) { /* nobody else can be elected */
        proofs->wanted = false;
        return proofs->done = ++proofs->begun;
    }
    bool under_way = proofs->done < proofs->begun;
    if (under_way && proofs->tick <= raft->tick_number) {
        proofs->wanted = true;
        return proofs->begun + 1;
    }
    if (!under_way)
        begin_proof(raft);
    return proofs->begun; /* its tick leaves at the end of this turn */
}

static void begin_proof(struct raft *raft)
{
    struct proofs *proofs = &raft->proofs;
    proofs->begun++;
    proofs->tick = raft->tick_number + 1;
    proofs->wanted = false;
    raft->ask = true;
}

static void note_proof(struct raft *raft)
{
    struct proofs *proofs = &raft->proofs;
    if (proofs->done == proofs->begun)
        return;
    uint32_t count = members_self_is_voter(raft);
    for (uint32_t i = 0; i < raft->peer_count; i++) {
        const struct peer *peer = &raft->peers[i];
        count += members_is_voter(raft, peer->node, peer->disk_id) && peer->echoed >= proofs->tick;
    }
    if (count < members_quorum(raft))
        return;
    proofs->done = proofs->begun;
    if (proofs->wanted)
        begin_proof(raft);
}

bool raft_proven(const struct raft *raft, uint64_t proof)
{
    return proof <= raft->proofs.done;
}
