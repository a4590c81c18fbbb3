/* Appends one transaction: queues it, has it checked (../write, ../transactions), and stored.
 * These decisions see all entries of the log, committed or not. So each answer waits until the
 * entries that it rests on are committed. */
#include "bucketd/core/events/append.h"

#include <stdlib.h>

#include "common/assert.h"

static bool may_wait(struct appends *appends, uint32_t link, uint64_t req_id, size_t len);
static bool is_taken(struct appends *appends, uint32_t link, const struct msg_append_req *req);
static enum err serve_transactions(struct appends *appends);
static enum err append_now(struct appends *appends, uint32_t link,
                           const struct msg_append_req *req);
static bool may_be_stored(struct appends *appends, uint32_t link, const struct msg_append_req *req);
static void only_check(struct appends *appends, uint32_t link, const struct msg_append_req *req);
static void answer_not_stored(struct events *events, uint32_t link, uint64_t req_id);
static bool answer_duplicate(struct events *events, uint32_t link,
                             const struct msg_append_req *req);
static enum err store(struct appends *appends, uint32_t link, const struct msg_append_req *req);
static void fail_order(struct events *events, uint32_t link, const struct msg_append_req *req);
static void reply_appended(struct events *events, uint32_t link, const struct msg_append_req *req,
                           struct msg_append_reply *reply);

static void resume(void *ctx)
{
    append_retry_waiting(ctx);
}

void append_init(struct appends *appends)
{
    struct events *events = appends->events;
    events->append.reader.wait = (struct pager_wait){
        .resume = resume, .ctx = appends, .link = PAGER_NO_LINK, .for_appends = true};
    stamps_init(events);
    appends->transactions->netd_link = PAGER_NO_LINK;
    waiters_init(appends->transactions);
}

void append_release(struct appends *appends)
{
    struct append_scratch *scratch = &appends->events->append;
    settlements_clear(appends->transactions, false);
    waiters_clear(appends->transactions, false);
    request_queue_clear(&appends->waiting);
    free(scratch->events);
    free(scratch->records);
    free(scratch->positions);
    free(scratch->streams);
    buf_release(&scratch->reply);
    buf_release(&scratch->deletes);
    buf_release(&scratch->versions);
    buf_release(&scratch->description);
    buf_release(&scratch->keys);
    buf_release(&scratch->extensions);
    buf_release(&scratch->outcomes);
    reader_release_memory(&scratch->reader);
    *scratch = (struct append_scratch){0};
}

void append_on_request(struct appends *appends, uint32_t link, const struct msg *msg)
{
    const struct msg_append_req *req = &msg->u.append_req;
    const size_t len = req->events.len + req->guards.len + req->conditions.len + req->acks.len +
                       req->deletes.len + req->keys.len;
    if (!may_wait(appends, link, req->req_id, len) || !is_taken(appends, link, req))
        return;
    /* Requests take effect in the order in which they were sent: later ones wait, too. */
    bool others_wait = appends->waiting.count > 0 || appends->transactions->stalled;
    if (!others_wait && append_now(appends, link, req) != ERR_AGAIN)
        return;
    (void)request_queue_add(&appends->waiting, sizeof(struct waiting_append), link, msg);
}

void append_on_close(struct appends *appends, uint32_t link, const struct msg *msg)
{
    struct events *events = appends->events;
    const struct msg_close_req *req = &msg->u.close_req;
    if (!raft_leads(events->raft))
        gate_fail_not_leader(&events->gate, link, req->req_id);
    else if (stamps_close(events, link, req) == ERR_AGAIN &&
             may_wait(appends, link, req->req_id, sizeof *req))
        (void)request_queue_add(&appends->waiting, sizeof(struct waiting_append), link, msg);
}

/* False: the queue has no room for so many bytes, and the request is failed. */
static bool may_wait(struct appends *appends, uint32_t link, uint64_t req_id, size_t len)
{
    struct events *events = appends->events;
    if (appends->waiting.bytes + len <= WAITING_BYTES_MAX)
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
static bool is_taken(struct appends *appends, uint32_t link, const struct msg_append_req *req)
{
    struct events *events = appends->events;
    if (!raft_leads(events->raft)) {
        gate_fail_not_leader(&events->gate, link, req->req_id);
        return false;
    }
    if (order_check(&events->order, req) != ERR_OK) {
        fail_order(events, link, req);
        return false;
    }
    if (!raft_is_alone(events->raft) &&
        uncommitted_bytes(events->wal) > appends->uncommitted_bytes_max) {
        request_fail(events->env, link, req->req_id, ERR_BUSY,
                     "bucket %u: too many appends await a quorum (replication.uncommitted_bytes)",
                     events->config->bucket);
        return false;
    }
    /* A single node, whose appends have no origin, keeps causes first whatever the time is. */
    if (req->origin != 0 && stamps_are_ahead(events)) {
        request_fail(events->env, link, req->req_id, ERR_BUSY, "bucket %u is changing its leader",
                     events->config->bucket);
        return false;
    }
    order_take(&events->order, req);
    return true;
}

void append_fail_waiting(struct appends *appends)
{
    groups_retry_waiting(appends->writer->consumers);
    settlements_clear(appends->transactions, true);
    waiters_clear(appends->transactions, true);
    appends->transactions->stalled = false;
    REQUEST_QUEUE_EACH (queued_request, request, &appends->waiting)
        gate_fail_not_leader(&appends->events->gate, request->link, queued_request_id(request));
    request_queue_clear(&appends->waiting);
}

void append_retry_waiting(struct appends *appends)
{
    groups_retry_waiting(appends->writer->consumers);
    if (transactions_have_work(appends->transactions) && serve_transactions(appends) == ERR_AGAIN)
        return;
    for (struct queued_request *first; (first = request_queue_first(&appends->waiting)) != NULL;) {
        const struct msg *msg = &first->msg;
        const enum err err = msg->tag == TAG_close_req
                                 ? stamps_close(appends->events, first->link, &msg->u.close_req)
                                 : append_now(appends, first->link, &msg->u.append_req);
        if (err == ERR_AGAIN)
            return;
        request_queue_drop(&appends->waiting, first);
    }
}

static enum err serve_waiter(void *ctx, uint32_t link, const struct msg_append_req *req)
{
    return append_now(ctx, link, req);
}

/* Settlements don't queue behind appends, since those may wait for them. Then comes the line. */
static enum err serve_transactions(struct appends *appends)
{
    enum err err = settlements_go_on(appends->transactions);
    if (err != ERR_AGAIN)
        err = waiters_go_on(appends->transactions, serve_waiter, appends);
    appends->transactions->stalled = err == ERR_AGAIN;
    return err;
}

/* Answers the request, or puts it into the line. ERR_AGAIN: its checks wait for the disk, or the
 * log can't take it before something else has ended. */
static enum err append_now(struct appends *appends, uint32_t link, const struct msg_append_req *req)
{
    struct events *events = appends->events;
    struct append_scratch *scratch = &events->append;
    if (!events_may_write(events) || scratch->reader.wait.pending)
        return ERR_AGAIN;
    if (order_is_broken(&events->order, req)) {
        fail_order(events, link, req);
        return ERR_OK;
    }
    const bool prepares = (req->flags & APPEND_PREPARES) != 0;
    appends->is_deferred = false;
    append_enter(events);
    const bool may = prepares ? prepare_check(appends->transactions, link, req)
                              : may_be_stored(appends, link, req);
    if (scratch->waits)
        read_ahead(events, req, &appends->waiting);
    scratch->reader.wait.has_followers = appends->waiting.count > 1;
    if (!append_leave(events))
        return ERR_AGAIN;
    enum err err = ERR_OK;
    if (may)
        err =
            prepares ? prepare_store(appends->transactions, link, req) : store(appends, link, req);
    if (appends->is_deferred) /* it comes again, and later ones must not overtake it */
        order_break(&events->order, req);
    return err;
}

/* The checks, in their order. False: the request is answered, or waits. */
static bool may_be_stored(struct appends *appends, uint32_t link, const struct msg_append_req *req)
{
    struct events *events = appends->events;
    if ((req->flags & APPEND_CHECKS) != 0) {
        only_check(appends, link, req);
        return false;
    }
    if (!checks_form(events, link, req))
        return false;
    if (duplicates_are_possible(events, req) && answer_duplicate(events, link, req))
        return false;
    if (!checks_limits(appends->writer, link, req))
        return false;
    if (waiters_are_possible(appends->transactions) &&
        !waiters_admit(appends->transactions, link, req))
        return false;
    if ((req->flags & APPEND_LOOKS_UP) != 0) {
        answer_not_stored(events, link, req->req_id);
        return false;
    }
    return (req->deadline == 0 || checks_deadline(events, link, req)) &&
           checks_conditions(appends->writer, link, req);
}

/* It waits for held keys as an append does, and its answer for a proof of leadership. So it is a
 * linearizable read. */
static void only_check(struct appends *appends, uint32_t link, const struct msg_append_req *req)
{
    struct events *events = appends->events;
    if (req->count > 0)
        request_fail(events->env, link, req->req_id, ERR_INVALID, "a check has no events");
    else if (query_partition(events, link, req->req_id, req->partition) != NULL &&
             (!waiters_are_possible(appends->transactions) ||
              waiters_admit(appends->transactions, link, req)) &&
             checks_conditions(appends->writer, link, req))
        answer_not_stored(events, link, req->req_id);
}

static void answer_not_stored(struct events *events, uint32_t link, uint64_t req_id)
{
    checks_refuse(events, link,
                  &(struct msg_fail_reply){.req_id = req_id,
                                           .error = ERR_NOTFOUND,
                                           .text = span_str("these events aren't stored")},
                  true);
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
    struct msg_append_reply reply = {.req_id = req->req_id,
                                     .first_sequence = found.first_seq,
                                     .count = req->count,
                                     .duplicate = true};
    if (req->events_in_all != 0)
        reply.transaction_id = found.transaction_id;
    reply_appended(events, link, req, &reply);
    return true;
}

static enum err store(struct appends *appends, uint32_t link, const struct msg_append_req *req)
{
    struct events *events = appends->events;
    const uint32_t count = (uint32_t)req->count;
    if ((req->flags & APPEND_DELETES) != 0 && events->append.only_acknowledges)
        return deletes_acknowledge(appends->writer, link, req);
    const enum err err =
        store_find_room(events, link, req, wal_entry_bound(events->append.events, count), 0);
    if (err == ERR_OK)
        reply_appended(
            events, link, req,
            &(struct msg_append_reply){.req_id = req->req_id,
                                       .first_sequence = store_events(appends->writer, req),
                                       .count = count});
    return err == ERR_AGAIN ? ERR_AGAIN : ERR_OK;
}

static void fail_order(struct events *events, uint32_t link, const struct msg_append_req *req)
{
    request_fail(events->env, link, req->req_id, ERR_ORDER,
                 "append %lu of epoch %lu isn't the next one", req->number, req->epoch);
}

static void reply_appended(struct events *events, uint32_t link, const struct msg_append_req *req,
                           struct msg_append_reply *reply)
{
    if ((req->flags & APPEND_CHAINED) != 0)
        order_chain_advance(&events->order, req);
    reply->events = store_pack_events(events, (uint32_t)reply->count);
    reply->deleted = events->append.deleted;
    reply->entry = events->append.entry;
    reply->outcomes = buf_span(&events->append.outcomes);
    struct buf *out = answers_begin(&events->answers, link, reply->req_id, false);
    if (out == NULL)
        return;
    msg_pack_append_reply(out, reply);
    answers_end(&events->answers);
}
