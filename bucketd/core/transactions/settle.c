/* The second phase of a two-phase commit, on a bucket's leader. On commit, each part becomes an
 * ordinary entry, without any further check, and then an ENTRY_SETTLED ends the hold. An abort
 * writes only the latter.
 *
 * Invariants:
 * 1. Each part is stored exactly once. A leader may be deposed between any two of these entries, so
 *    a part is first looked up by its ids, unless this leader has written the prepare itself.
 * 2. A committed part is never refused. Other entries leave disk space for it, and it waits if that
 *    is too little. If it can't be stored at all, the hold stays, and the settlement is asked for
 *    again.
 * 3. A hold of which a part is stored can't be aborted.
 * 4. Settling is idempotent: without the hold, nothing is written.
 *
 * The `proposal` is a position above the transaction's commit record, and the parts are stored from
 * there on. After a wait for the disk, `done_bytes` skips the keys that are stored. */
#include "bucketd/core/transactions/transactions.h"

static enum err commit(struct transactions *transactions, struct settle_request *request,
                       const struct hold *hold);
static enum err store_part(struct transactions *transactions, struct settle_request *request,
                           const struct hold *hold, const struct msg_append_req *part);
static enum err find_part(struct transactions *transactions, const struct hold *hold,
                          const struct msg_append_req *part, struct duplicate *found);
static bool is_damage_older(struct events *events, const struct hold *hold);
static enum err abort_hold(struct transactions *transactions, const struct settle_request *request,
                           const struct hold *hold);
static enum err end_hold(struct transactions *transactions, const struct hold *hold,
                         bool committed);
static void fail(struct transactions *transactions, const struct settle_request *request,
                 enum err err);
static void answer(struct events *events, const struct settle_request *request, bool held);

static struct msg_append_req part_of(const struct settle_request *request, const struct hold *hold)
{
    return (struct msg_append_req){.req_id = queued_request_id(&request->queued),
                                   .transaction_id = hold->prepare.transaction_id,
                                   .proposal = request->queued.msg.u.settle_req.proposal,
                                   .events_in_all = hold->prepare.events_in_all};
}

enum err settle_step(struct transactions *transactions, struct settle_request *request)
{
    struct events *events = transactions->events;
    const struct msg_settle_req *req = &request->queued.msg.u.settle_req;
    const struct hold *hold = holds_find(events->holds, HOLDS_NEWEST, &req->transaction_id);
    if (hold == NULL && events->holds->incomplete &&
        !store_knows_holds(events, request->queued.link, queued_request_id(&request->queued)))
        return ERR_OK;
    if (raft_is_damaged(events->raft)) {
        store_fail_damaged(events, request->queued.link, queued_request_id(&request->queued));
        return ERR_OK;
    }
    if (!req->commit)
        waiters_abort(transactions, &req->transaction_id);
    enum err err = ERR_OK;
    if (hold != NULL)
        err = req->commit ? commit(transactions, request, hold)
                          : abort_hold(transactions, request, hold);
    if (err == ERR_AGAIN || err == ERR_FULL)
        return err;
    if (err == ERR_OK)
        answer(events, request, hold != NULL);
    else
        fail(transactions, request, err);
    return ERR_OK;
}

static enum err commit(struct transactions *transactions, struct settle_request *request,
                       const struct hold *hold)
{
    struct events *events = transactions->events;
    const struct span all = hold->prepare.keys;
    struct span keys = all;
    struct msg_append_req part = part_of(request, hold);
    enum err err = ERR_OK;
    if (request->done_bytes > 0)
        keys = span_of(all.ptr + request->done_bytes, all.len - request->done_bytes);
    while (err == ERR_OK && checks_next_key(events, &keys, &part)) {
        err = part.count > 0 ? store_part(transactions, request, hold, &part) : ERR_OK;
        if (err == ERR_OK)
            request->done_bytes = all.len - keys.len;
    }
    /* A prepare that is malformed, or has lost its content, can't be committed. */
    if (err == ERR_OK && (keys.len > 0 || hold->prepare.emptied))
        err = ERR_READ;
    /* No later event may lie below the commit, or a restore could keep the acknowledgements without
     * it. A part has that effect by its own position. */
    if (err == ERR_OK && !hold->has_parts && hold->prepare.acks.len > 0 &&
        part.proposal >= POSITION_FLOOR)
        err = stamps_promise(events, part.proposal);
    return err == ERR_OK ? end_hold(transactions, hold, true) : err;
}

static enum err store_part(struct transactions *transactions, struct settle_request *request,
                           const struct hold *hold, const struct msg_append_req *part)
{
    struct events *events = transactions->events;
    const uint32_t count = (uint32_t)part->count;
    struct duplicate found;
    if (!events_may_write(events))
        return ERR_AGAIN;
    append_enter(events);
    enum err err = find_part(transactions, hold, part, &found);
    if (err == ERR_NOTFOUND && !versions_give(events, PAGER_NO_LINK, part))
        err = ERR_READ;
    if (!append_leave(events))
        return ERR_AGAIN;
    if (err == ERR_NOTFOUND) {
        err = events_find_room_but(events, wal_entry_bound(events->append.events, count), 0);
        if (err == ERR_OK)
            found.first_seq = store_events(transactions->writer, part);
    }
    if (err != ERR_OK)
        return err == ERR_EXISTS ? ERR_READ : err;
    rec_pack_settled_part(&request->parts,
                          &(struct rec_settled_part){.partition_key = part->partition_key,
                                                     .first_sequence = found.first_seq,
                                                     .count = count,
                                                     .events = store_pack_events(events, count),
                                                     .deleted = events->append.deleted});
    return ERR_OK;
}

/* Unpacks the part without today's limits, since its prepare has passed those of its day. Returns
 * ERR_OK if the part is stored, ERR_NOTFOUND if it isn't, and ERR_EXISTS if its ids belong to other
 * events. */
static enum err find_part(struct transactions *transactions, const struct hold *hold,
                          const struct msg_append_req *part, struct duplicate *found)
{
    struct events *events = transactions->events;
    const uint64_t own_from_idx = transactions->own_from_idx;
    if (commit_partition(&events->partitions, part->partition) == NULL ||
        checks_unpack(events, part) != NULL)
        return ERR_READ;
    if (own_from_idx != 0 && hold->idx >= own_from_idx)
        return ERR_NOTFOUND;
    const enum err err = duplicates_find(events, part, found);
    return err == ERR_READ && is_damage_older(events, hold) ? ERR_NOTFOUND : err;
}

/* Returns true if the corruption that a lookup has met lies before the prepare. A part is stored
 * after its prepare, so that corruption can't hide it. */
static bool is_damage_older(struct events *events, const struct hold *hold)
{
    struct segments *segments = events->segments;
    for (uint32_t i = segments->count; i > 0; i--) {
        const struct segment *part = &segments->list[i - 1];
        if (part->number < hold->at.segment)
            break;
        if (part->damaged || (part->hole_before && part->number > hold->at.segment))
            return false;
    }
    struct event_search search = {.left = segments->count};
    uint64_t segment = 0;
    uint32_t offset = 0;
    const enum err err = segments_find_event(segments, &events->append.records[0].event_id, &search,
                                             &segment, &offset);
    if (append_must_wait(events, err))
        return false;
    if (err != ERR_OK && search.left > 0)
        segment = segments->list[search.left - 1].number;
    return (err != ERR_OK && search.left == 0) || segment < hold->at.segment;
}

/* Returns ERR_EXISTS if an earlier settlement has begun to store the parts. Only an operator would
 * ask for such an abort. */
static enum err abort_hold(struct transactions *transactions, const struct settle_request *request,
                           const struct hold *hold)
{
    struct events *events = transactions->events;
    struct msg_append_req part = part_of(request, hold);
    struct span keys = hold->prepare.keys;
    struct duplicate found;
    while (part.count == 0 && checks_next_key(events, &keys, &part))
        continue;
    append_enter(events);
    const bool is_stored = part.count > 0 && find_part(transactions, hold, &part, &found) == ERR_OK;
    if (!append_leave(events))
        return ERR_AGAIN;
    return is_stored ? ERR_EXISTS : end_hold(transactions, hold, false);
}

static enum err end_hold(struct transactions *transactions, const struct hold *hold, bool committed)
{
    struct events *events = transactions->events;
    struct settled settled = {.transaction_id = hold->prepare.transaction_id,
                              .committed = committed};
    struct wal_entry entry;
    /* A single replica that has lost its groups has nothing to acknowledge. */
    if (committed && hold->prepare.acks.len > 0 &&
        acks_settle(transactions->writer->consumers, hold->prepare.acks, &settled.changes) !=
            ERR_OK &&
        !raft_is_alone(events->raft)) {
        raft_transfer(events->raft, UINT32_MAX);
        return ERR_READ;
    }
    const enum err err =
        events_may_write(events)
            ? events_find_room_but(events, WAL_SETTLED_BOUND + settled.changes.len, 0)
            : ERR_AGAIN;
    if (err != ERR_OK)
        return err;
    waiters_wake(&transactions->line, hold);
    if (settled.changes.len > 0)
        ledger_on_decided(transactions->writer->consumers->ledger, settled.changes,
                          transactions->writer->consumers->decision.now_ns);
    (void)wal_append_settled(events->wal, &settled, &entry);
    derived_on_entry(events->derived, &entry);
    return ERR_OK;
}

static void fail(struct transactions *transactions, const struct settle_request *request,
                 enum err err)
{
    struct events *events = transactions->events;
    char id[UUID_TEXT_LEN + 1] = {0};
    const char *why = "stored data is corrupt; see sierradb verify";
    if (err == ERR_EXISTS)
        why = "it is committed, and some of its events are stored";
    else if (err == ERR_MAXSIZE)
        why = "a part is larger than a segment now; raise segment.size_bytes";
    uuid_format(&request->queued.msg.u.settle_req.transaction_id, id);
    transactions->own_from_idx = 0;
    log_error(events->env->log, "transaction.not_settled", "transaction=%s reason=\"%s\"", id, why);
    request_fail(events->env, request->queued.link, queued_request_id(&request->queued), err,
                 "bucket %u can't %s transaction %s: %s", events->config->bucket,
                 request->queued.msg.u.settle_req.commit ? "commit" : "abort", id, why);
}

/* Only the newest leader can know that there is no hold, so that reply waits for a proof of
 * leadership. */
static void answer(struct events *events, const struct settle_request *request, bool held)
{
    struct buf *out = answers_begin(&events->answers, request->queued.link,
                                    queued_request_id(&request->queued), !held);
    if (out == NULL)
        return;
    msg_pack_settle_reply(out,
                          &(struct msg_settle_reply){.req_id = queued_request_id(&request->queued),
                                                     .held = held,
                                                     .parts = buf_span(&request->parts)});
    answers_end(&events->answers);
}
