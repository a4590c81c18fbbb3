/* The follower's part: it appends the leader's entries exactly as they are, and cuts those that the
 * leader doesn't have. An acknowledgement tells up to where this log is durable and equal to the
 * leader's. */
#include "bucketd/core/raft/internal.h"

#include <inttypes.h>
#include <lz4.h>

#include "common/assert.h"

/* Nobody sends so much in one message. */
#define RAW_BYTES_MAX (2 * TRANSACTION_BYTES_MAX)

static bool precede(struct raft *raft, uint32_t node, const struct msg_entries *m);
static void refuse(struct raft *raft, uint32_t node, uint64_t probe, uint64_t conflict_idx,
                   uint64_t conflict_term);
static uint64_t first_of_term(const struct raft *raft, uint64_t idx, uint64_t term);
static void accept_all(struct raft *raft, const struct msg_entries *m, struct span entries);
static enum err accept_one(struct raft *raft, const struct entry_head *head, struct span bytes);
static enum err append_one(struct raft *raft, const struct entry_head *head, struct span bytes);
static enum err cut(struct raft *raft, uint64_t from_idx);
static bool has_parked(const struct raft *raft);
static bool lacks_room(const struct raft *raft);
static bool is_behind_parked(struct raft *raft, const struct msg_entries *m);
static void park(struct raft *raft, uint64_t prev_idx, uint64_t count, struct span entries);
static void take_parked(struct raft *raft);
static void note_level(struct raft *raft);
static uint64_t in_sync_until(const struct raft *raft);
static void send_ack(struct raft *raft, uint32_t node, const struct msg_entries_ack *ack);

void follow_on_entries(struct raft *raft, uint32_t node, const struct msg_entries *m)
{
    struct wal *wal = raft->log;
    if (m->term < wal_term(wal)) {
        if (raft_term_durable(raft))
            send_ack(raft, node, &(struct msg_entries_ack){.ok = false});
        return;
    }
    if (m->term > wal_term(wal) && !raft_adopt_term(raft, m->term))
        return;
    if (raft_leads(raft)) {
        raft->env->ops->fatal(raft->env, ERR_CORRUPT, "two leaders in one term");
        return;
    }
    if (raft->leader != node + 1)
        raft_become_follower(raft, node + 1);
    raft->leader_heard_ns = raft->env->ops->now_ns(raft->env);
    raft_reset_timer(raft, false);
    if (m->has_appends)
        budget_note_appends(&raft->env->core.budget);
    if (m->probe != 0)
        take_parked(raft); /* when there was room, this replica may have been a candidate */
    /* Beside damage nothing is taken in, and nothing acknowledged. */
    if (raft->damaged)
        return;
    /* Parked entries may wait for this commit, which lets the log leave a full segment. */
    if (has_parked(raft))
        follow_commit(raft, m->commit_idx);
    if (is_behind_parked(raft, m) || !precede(raft, node, m))
        return;
    struct span entries = m->entries;
    struct buf *raw = &raft->raw;
    if (m->raw_bytes > 0) {
        raw->len = 0;
        if (m->raw_bytes > RAW_BYTES_MAX ||
            LZ4_decompress_safe((const char *)entries.ptr, (char *)buf_reserve(raw, m->raw_bytes),
                                (int)entries.len, (int)m->raw_bytes) != (int)m->raw_bytes) {
            log_warn(raft->env->log, "entries.garbled", "node=%u", node);
            return;
        }
        entries = span_of(raw->ptr, m->raw_bytes);
    }
    /* Before and after: the log can leave a full segment only when all entries in it are committed.
     */
    follow_commit(raft, m->commit_idx);
    accept_all(raft, m, entries);
    follow_commit(raft, m->commit_idx);
    raft->owed.ack |= m->count > 0 || m->probe != 0;
    uint64_t *probe = has_parked(raft) ? &raft->parked.probe : &raft->owed.probe;
    *probe = max_u64(*probe, m->probe);
}

/* Whether this log has the entry that comes before those of the message. In each term the logs are
 * first compared at this log's commit_idx or later: they must be equal there. */
static bool precede(struct raft *raft, uint32_t node, const struct msg_entries *m)
{
    struct wal *wal = raft->log;
    uint64_t term, chain, commit_idx = wal_commit_idx(wal);
    if (m->prev_idx < commit_idx && raft->following.verified_idx >= commit_idx)
        return true;
    if (m->prev_idx < commit_idx) {
        refuse(raft, node, m->probe, commit_idx + 1, 0);
        return false;
    }
    if (m->prev_idx > wal_last_idx(wal)) {
        refuse(raft, node, m->probe, wal_last_idx(wal) + 1, 0);
        return false;
    }
    bool known = wal_point(wal, m->prev_idx, &term, &chain);
    ASSERT(known);
    if (term != m->prev_term && m->prev_idx > commit_idx) {
        refuse(raft, node, m->probe, first_of_term(raft, m->prev_idx, term), term);
        return false;
    }
    if (term != m->prev_term || chain != m->prev_chain) {
        members_disown(raft, "its entries aren't those of the leader's log");
        return false;
    }
    raft->following.verified_idx = max_u64(raft->following.verified_idx, m->prev_idx);
    return true;
}

static uint64_t first_of_term(const struct raft *raft, uint64_t idx, uint64_t term)
{
    const struct tail_entry *entry;
    while ((entry = wal_tail_entry(raft->log, idx - 1)) != NULL && entry->term == term)
        idx--;
    return idx;
}

static void refuse(struct raft *raft, uint32_t node, uint64_t probe, uint64_t conflict_idx,
                   uint64_t conflict_term)
{
    raft->owed.refusal = (struct pending_refusal){.waits = true,
                                                  .node = node,
                                                  .conflict_idx = conflict_idx,
                                                  .conflict_term = conflict_term,
                                                  .probe = probe};
}

static void accept_all(struct raft *raft, const struct msg_entries *m, struct span entries)
{
    uint64_t idx = m->prev_idx;
    for (uint64_t i = 0; i < m->count; i++) {
        struct entry_head head;
        enum err err = wal_peek_entry(entries, &head);
        if (err == ERR_OK && head.idx != idx + 1)
            err = ERR_CORRUPT;
        if (err == ERR_OK)
            err = accept_one(raft, &head, span_of(entries.ptr, head.len));
        if (err == ERR_AGAIN)
            park(raft, idx, m->count - i, entries);
        else if (err == ERR_FULL)
            raft->dropped = true;
        else if (err != ERR_OK)
            log_warn(raft->env->log, "entries.refused", "idx=%" PRIu64 " error=%s", idx + 1,
                     err_name(err));
        if (err != ERR_OK)
            return;
        idx = head.idx;
        raft->following.verified_idx = max_u64(raft->following.verified_idx, idx);
        entries.ptr += head.len;
        entries.len -= head.len;
    }
}

/* An entry of the same term is already there. One of another term is cut, and replaced. */
static enum err accept_one(struct raft *raft, const struct entry_head *head, struct span bytes)
{
    struct wal *wal = raft->log;
    uint64_t term, chain;
    if (head->idx <= wal_commit_idx(wal))
        return ERR_OK;
    if (head->idx <= wal_last_idx(wal)) {
        bool known = wal_point(wal, head->idx, &term, &chain);
        ASSERT(known);
        if (term == head->term && chain != head->chain) {
            members_disown(raft, "its entries aren't those of the leader's log");
            return ERR_CORRUPT;
        }
        if (term == head->term)
            return ERR_OK;
        enum err err = cut(raft, head->idx);
        if (err != ERR_OK)
            return err;
    }
    return append_one(raft, head, bytes);
}

static enum err append_one(struct raft *raft, const struct entry_head *head, struct span bytes)
{
    struct wal *wal = raft->log;
    /* The log leaves a full segment when all its entries are committed. Where the last one is of
     * this term, acknowledgements are enough for that, and the new entry can wait. Otherwise it is
     * the new entry that commits the others, so it must be taken. */
    bool of_clients = !entry_traits(head->kind).of_raft;
    bool must = wal_last_term(wal) != wal_term(wal) || !of_clients;
    if (!must && !raft->callbacks.has_room(raft->callbacks.ctx))
        return ERR_AGAIN;
    enum err err = wal_fits(wal, bytes.len - sizeof *head, must ? ROOM_MUST : ROOM_WAIT);
    struct wal_entry entry;
    if (err == ERR_OK)
        err = wal_append_entry(wal, bytes, &entry);
    if (err != ERR_OK)
        return err;
    if (of_clients)
        raft->callbacks.appended(raft->callbacks.ctx, &entry);
    return ERR_OK;
}

static enum err cut(struct raft *raft, uint64_t from_idx)
{
    struct wal *wal = raft->log;
    ASSERT(from_idx > wal_commit_idx(wal));
    enum err err = wal_fits(wal, WAL_CUT_BOUND, ROOM_MUST);
    if (err != ERR_OK)
        return err;
    log_info(raft->env->log, "log.cut", "from_idx=%" PRIu64 " last_idx=%" PRIu64, from_idx,
             wal_last_idx(wal));
    raft->callbacks.cut(raft->callbacks.ctx, from_idx);
    recent_cut(raft->recent, from_idx);
    wal_append_cut(wal, from_idx, wal_term(wal));
    return ERR_OK;
}

/* --- entries that wait for room --- */

static bool has_parked(const struct raft *raft)
{
    const struct parked *parked = &raft->parked;
    return parked->count > 0 && parked->term == wal_term(raft->log);
}

static bool lacks_room(const struct raft *raft)
{
    return has_parked(raft) || wal_disk_full(raft->log);
}

/* Entries behind the parked ones are dropped, and the leader is told to send them again. */
static bool is_behind_parked(struct raft *raft, const struct msg_entries *m)
{
    if (!has_parked(raft) || m->prev_idx <= wal_last_idx(raft->log))
        return false;
    raft->dropped |= m->count > 0;
    raft->owed.ack |= m->count > 0;
    raft->parked.probe = max_u64(raft->parked.probe, m->probe);
    return true;
}

static void park(struct raft *raft, uint64_t prev_idx, uint64_t count, struct span entries)
{
    struct parked *parked = &raft->parked;
    if (!has_parked(raft))
        parked->probe = 0;
    parked->term = wal_term(raft->log);
    parked->prev_idx = prev_idx;
    parked->count = count;
    parked->bytes.len = 0;
    buf_append_span(&parked->bytes, entries);
}

static void take_parked(struct raft *raft)
{
    if (!has_parked(raft) || raft->role != ROLE_FOLLOWER || raft->damaged)
        return;
    struct parked parked = raft->parked;
    raft->parked = (struct parked){0};
    accept_all(raft, &(struct msg_entries){.prev_idx = parked.prev_idx, .count = parked.count},
               buf_span(&parked.bytes));
    buf_release(&parked.bytes);
    raft->owed.ack = true;
    uint64_t *probe = has_parked(raft) ? &raft->parked.probe : &raft->owed.probe;
    *probe = max_u64(*probe, parked.probe);
}

void follow_commit(struct raft *raft, uint64_t commit_idx)
{
    uint64_t proven = raft->following.verified_idx;
    uint64_t idx = min_u64(commit_idx, proven);
    raft->following.told_idx = max_u64(raft->following.told_idx, commit_idx);
    raft->group_idx = max_u64(raft->group_idx, commit_idx);
    if (idx > wal_commit_idx(raft->log)) {
        raft_remember(raft);
        raft_commit(raft, idx);
        raft_on_room(raft); /* a full segment may be left now */
    }
    note_level(raft);
}

/* --- how far this replica is --- */

void follow_note_statement(struct raft *raft, uint64_t commit_idx, uint64_t at_ns)
{
    if (raft->following.statement_ns == 0) {
        raft->following.statement_idx = commit_idx;
        raft->following.statement_ns = at_ns;
    }
    note_level(raft);
}

static void note_level(struct raft *raft)
{
    /* This log counts only as far as it is known to be equal to the leader's. */
    uint64_t idx = min_u64(wal_commit_idx(raft->log), raft->following.verified_idx);
    if (raft->following.statement_ns == 0 || idx < raft->following.statement_idx)
        return;
    raft->level_ns = max_u64(raft->level_ns, raft->following.statement_ns);
    raft->following.statement_ns = 0;
}

enum freshness raft_freshness(const struct raft *raft, uint64_t now)
{
    if (now < raft_level_until(raft))
        return FRESH_LEVEL;
    /* Behind a fence, the children may have taken over. Not even a stale read is served then. */
    if (now - raft->quorum_ns < raft->config.stale_after_ns || raft_is_paused(raft))
        return FRESH_BEHIND;
    /* A log that was begun anew holds nothing yet, or only a part, until it has a vote again. */
    bool known = members_disk_id(raft, raft->config.wal.node) == wal_disk_id(raft->log);
    return known && !raft->foreign ? FRESH_STALE : FRESH_NOTHING;
}

uint64_t raft_level_until(const struct raft *raft)
{
    return raft_is_paused(raft) ? 0 : in_sync_until(raft);
}

bool raft_is_in_sync(const struct raft *raft, uint64_t now)
{
    return raft_is_alone(raft) || now < in_sync_until(raft);
}

static uint64_t in_sync_until(const struct raft *raft)
{
    /* A damaged log may lack committed events. */
    if (raft->damaged)
        return 0;
    if (raft_leads(raft))
        return raft_is_settled(raft) ? members_quorum_until(raft) : 0;
    return raft->level_ns != 0 ? raft->level_ns + raft->config.election_timeout_ns : 0;
}

/* --- acknowledgements --- */

void follow_turn(struct raft *raft)
{
    if (raft->leader == 0 || !raft_term_durable(raft) || raft->damaged)
        return;
    /* Parked entries were taken since the leader's last message: they may fill the segment. */
    const struct following *following = &raft->following;
    if (min_u64(following->told_idx, following->verified_idx) > wal_commit_idx(raft->log))
        follow_commit(raft, following->told_idx);
    uint32_t node = raft->leader - 1;
    struct pending_refusal *refusal = &raft->owed.refusal;
    if (refusal->waits) {
        refusal->waits = false;
        send_ack(raft, refusal->node,
                 &(struct msg_entries_ack){.ok = false,
                                           .conflict_idx = refusal->conflict_idx,
                                           .conflict_term = refusal->conflict_term,
                                           .probe = refusal->probe});
    }
    if (!raft->owed.ack)
        return;
    uint64_t durable = wal_durable_idx(raft->log);
    /* Otherwise when the flush ends. */
    if (durable < raft->following.verified_idx && !raft->dropped)
        return;
    raft->owed.ack = durable < raft->following.verified_idx;
    bool dropped = raft->dropped || (raft->starved && lacks_room(raft));
    raft->following.has_said_read = raft->callbacks.is_read(raft->callbacks.ctx);
    send_ack(raft, node,
             &(struct msg_entries_ack){.ok = true,
                                       .match_idx = min_u64(durable, raft->following.verified_idx),
                                       .dropped = dropped,
                                       .probe = raft->owed.probe,
                                       .read = raft->following.has_said_read});
    raft->starved |= dropped;
    raft->dropped = false;
}

void raft_on_read_waiting(struct raft *raft)
{
    raft->owed.ack |= raft->role == ROLE_FOLLOWER && !raft->following.has_said_read &&
                      raft->following.verified_idx > wal_commit_idx(raft->log);
}

void raft_on_room(struct raft *raft)
{
    take_parked(raft);
    if (lacks_room(raft))
        return;
    raft->owed.ack |= raft->starved;
    raft->starved = false;
}

static void send_ack(struct raft *raft, uint32_t node, const struct msg_entries_ack *ack)
{
    struct buf *out = raft_outbox(raft, node);
    if (out == NULL)
        return;
    struct msg_entries_ack m = *ack;
    m.term = wal_term(raft->log);
    m.last_idx = wal_last_idx(raft->log);
    m.disk_id = wal_disk_id(raft->log);
    m.commit_idx = wal_commit_idx(raft->log);
    msg_pack_entries_ack(out, &m);
}
