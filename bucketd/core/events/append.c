/* Appends one transaction: queues it, has it checked (checks.c, duplicates.c, line.c), and stored.
 * These decisions see all entries of the log, committed or not. So each answer waits until the
 * entries that it rests on are committed. */
#include "bucketd/core/events/events.h"

#include <stdlib.h>

#include "common/assert.h"

static bool may_wait(struct events *events, uint32_t link, uint64_t req_id, size_t len);
static bool is_taken(struct events *events, uint32_t link, const struct msg_append_req *req);
static enum err serve_transactions(struct events *events);
static enum err append_now(struct events *events, uint32_t link, const struct msg_append_req *req);
static bool may_be_stored(struct events *events, uint32_t link, const struct msg_append_req *req);
static bool answer_duplicate(struct events *events, uint32_t link,
                             const struct msg_append_req *req);
static enum err store(struct events *events, uint32_t link, const struct msg_append_req *req);
static void fail_order(struct events *events, uint32_t link, const struct msg_append_req *req);
static void reply_appended(struct events *events, uint32_t link, struct msg_append_reply *reply);

static void resume(void *ctx)
{
    append_retry_waiting(ctx);
}

void append_init(struct events *events)
{
    events->append.reader.wait = (struct pager_wait){
        .resume = resume, .ctx = events, .link = PAGER_NO_LINK, .for_appends = true};
    stamps_init(events);
    events->transactions.netd_link = PAGER_NO_LINK;
    line_init(events);
}

void append_release(struct events *events)
{
    struct append_scratch *scratch = &events->append;
    errands_clear(events, false);
    line_clear(events, false);
    request_queue_clear(&events->waiting);
    free(scratch->events);
    free(scratch->records);
    free(scratch->positions);
    free(scratch->streams);
    buf_release(&scratch->reply);
    buf_release(&scratch->deletes);
    buf_release(&scratch->versions);
    buf_release(&scratch->description);
    buf_release(&scratch->keys);
    reader_release_memory(&scratch->reader);
    *scratch = (struct append_scratch){0};
}

void append_on_request(struct events *events, uint32_t link, const struct msg *msg)
{
    const struct msg_append_req *req = &msg->u.append_req;
    const size_t len = req->events.len + req->guards.len + req->conditions.len + req->acks.len +
                       req->deletes.len + req->keys.len;
    if (!may_wait(events, link, req->req_id, len) || !is_taken(events, link, req))
        return;
    /* Requests take effect in the order in which they were sent: later ones wait, too. */
    bool others_wait = events->waiting.count > 0 || events->transactions.stalled;
    if (!others_wait && append_now(events, link, req) != ERR_AGAIN)
        return;
    (void)request_queue_add(&events->waiting, sizeof(struct queued_request), link, msg);
}

void append_on_close(struct events *events, uint32_t link, const struct msg *msg)
{
    const struct msg_close_req *req = &msg->u.close_req;
    if (!raft_leads(events->raft))
        gate_fail_not_leader(&events->gate, link, req->req_id);
    else if (stamps_close(events, link, req) == ERR_AGAIN &&
             may_wait(events, link, req->req_id, sizeof *req))
        (void)request_queue_add(&events->waiting, sizeof(struct queued_request), link, msg);
}

/* False: the queue has no room for so many bytes, and the request is failed. */
static bool may_wait(struct events *events, uint32_t link, uint64_t req_id, size_t len)
{
    if (events->waiting.bytes + len <= WAITING_BYTES_MAX)
        return true;
    request_fail(events->env, link, req_id, ERR_BUSY, "bucket %u: too many appends queued",
                 events->config->bucket);
    return false;
}

/* Uncommitted entries are all in one segment: the log leaves a segment only when all in it is
 * committed. */
static uint64_t uncommitted_bytes(const struct wal *wal)
{
    const struct tail_entry *first = wal_tail_entry(wal, wal_commit_idx(wal) + 1);
    const struct tail_entry *last = wal_tail_entry(wal, wal_last_idx(wal));
    return first == NULL || last == NULL ? 0 : last->at.offset + last->len - first->at.offset;
}

/* Only a leader takes appends: in the order of their numbers, and while it doesn't have too many
 * uncommitted bytes. A refusal here changes neither the log nor the order. */
static bool is_taken(struct events *events, uint32_t link, const struct msg_append_req *req)
{
    if (!raft_leads(events->raft)) {
        gate_fail_not_leader(&events->gate, link, req->req_id);
        return false;
    }
    if (order_check(&events->order, req) != ERR_OK) {
        fail_order(events, link, req);
        return false;
    }
    if (!raft_is_alone(events->raft) &&
        uncommitted_bytes(events->wal) > events->uncommitted_bytes_max) {
        request_fail(events->env, link, req->req_id, ERR_BUSY,
                     "bucket %u: too many appends await a quorum (replication.uncommitted_bytes)",
                     events->config->bucket);
        return false;
    }
    order_take(&events->order, req);
    return true;
}

void append_fail_waiting(struct events *events)
{
    groups_retry_waiting(events);
    errands_clear(events, true);
    line_clear(events, true);
    events->transactions.stalled = false;
    REQUEST_QUEUE_EACH (queued_request, request, &events->waiting)
        gate_fail_not_leader(&events->gate, request->link, queued_request_id(request));
    request_queue_clear(&events->waiting);
}

void append_retry_waiting(struct events *events)
{
    groups_retry_waiting(events);
    if (transactions_have_work(&events->transactions) && serve_transactions(events) == ERR_AGAIN)
        return;
    for (struct queued_request *first; (first = request_queue_first(&events->waiting)) != NULL;) {
        const struct msg *msg = &first->msg;
        const enum err err = msg->tag == TAG_close_req
                                 ? stamps_close(events, first->link, &msg->u.close_req)
                                 : append_now(events, first->link, &msg->u.append_req);
        if (err == ERR_AGAIN)
            return;
        request_queue_drop(&events->waiting, first);
    }
}

/* Settlements don't queue behind appends, since those may wait for them. Then comes the line. */
static enum err serve_transactions(struct events *events)
{
    enum err err = errands_go_on(events);
    if (err != ERR_AGAIN)
        err = line_go_on(events, append_now);
    events->transactions.stalled = err == ERR_AGAIN;
    return err;
}

/* Answers the request, or puts it into the line. ERR_AGAIN: its checks wait for the disk, or the
 * log can't take it before something else has ended. */
static enum err append_now(struct events *events, uint32_t link, const struct msg_append_req *req)
{
    struct append_scratch *scratch = &events->append;
    if (!events_may_write(events) || scratch->reader.wait.pending)
        return ERR_AGAIN;
    if (order_is_broken(&events->order, req)) {
        fail_order(events, link, req);
        return ERR_OK;
    }
    const bool prepares = (req->flags & APPEND_PREPARES) != 0;
    append_enter(events);
    const bool may = prepares ? prepare_check(events, link, req) : may_be_stored(events, link, req);
    if (!append_leave(events))
        return ERR_AGAIN;
    if (!may)
        return ERR_OK;
    return prepares ? prepare_store(events, link, req) : store(events, link, req);
}

/* The checks, in their order. False: the request is answered, or waits. */
static bool may_be_stored(struct events *events, uint32_t link, const struct msg_append_req *req)
{
    if (!checks_validate(events, link, req))
        return false;
    if (PLANTED(events->config, PLANT_GUARDS_FIRST) && !versions_check_guards(events, link, req))
        return false;
    if (PLANTED(events->config, PLANT_CONDITION_FIRST) && !conditions_check(events, link, req))
        return false;
    if (PLANTED(events->config, PLANT_ACKS_FIRST) && req->acks.len > 0 &&
        !acks_check(events, link, req))
        return false;
    if (PLANTED(events->config, PLANT_DUPLICATES_FIRST) && !checks_deadline(events, link, req))
        return false;
    if (duplicates_are_possible(events, req) && answer_duplicate(events, link, req))
        return false;
    if (line_is_needed(events) && !line_admits(events, link, req))
        return false;
    if ((req->flags & APPEND_LOOKS_UP) != 0) {
        checks_refuse(events, link,
                      &(struct msg_fail_reply){.req_id = req->req_id,
                                               .error = ERR_NOTFOUND,
                                               .text = span_str("these events aren't stored")},
                      true);
        return false;
    }
    return (req->deadline == 0 || checks_deadline(events, link, req)) &&
           checks_conditions(events, link, req);
}

/* False: none of its events is stored. */
static bool answer_duplicate(struct events *events, uint32_t link, const struct msg_append_req *req)
{
    struct duplicate found;
    const enum err err = duplicates_find(events, req, &found);
    if (err == ERR_NOTFOUND)
        return false;
    if (err != ERR_OK) {
        duplicates_refuse(events, link, req, err, &found);
        return true;
    }
    events->counts.duplicates++;
    if (PLANTED(events->config, PLANT_DUPLICATE_STAMPED))
        stamps_give(events, req->proposal, events->append.events, (uint32_t)req->count);
    struct msg_append_reply reply = {.req_id = req->req_id,
                                     .first_sequence = found.first_seq,
                                     .count = req->count,
                                     .duplicate = true};
    if (req->events_in_all != 0)
        reply.transaction_id = found.transaction_id;
    reply_appended(events, link, &reply);
    return true;
}

static enum err store(struct events *events, uint32_t link, const struct msg_append_req *req)
{
    const uint32_t count = (uint32_t)req->count;
    const enum err err =
        store_find_room(events, link, req, wal_entry_bound(events->append.events, count), 0);
    if (err == ERR_OK)
        reply_appended(events, link,
                       &(struct msg_append_reply){.req_id = req->req_id,
                                                  .first_sequence = store_events(events, req),
                                                  .count = count});
    return err == ERR_AGAIN ? ERR_AGAIN : ERR_OK;
}

static void fail_order(struct events *events, uint32_t link, const struct msg_append_req *req)
{
    request_fail(events->env, link, req->req_id, ERR_ORDER,
                 "append %lu of epoch %lu isn't the next one", req->number, req->epoch);
}

static void reply_appended(struct events *events, uint32_t link, struct msg_append_reply *reply)
{
    reply->events = store_pack_events(events, (uint32_t)reply->count);
    reply->deleted = events->append.deleted;
    struct buf *out = answers_begin(&events->answers, link, reply->req_id, false);
    if (out == NULL)
        return;
    msg_pack_append_reply(out, reply);
    answers_end(&events->answers);
}
