/* The leader's wait queue for requests with a claim that a hold has locked.
 *
 * Each claim has a FIFO queue, and so has each connection and each transaction. A waiter has a
 * ticket in all of its queues, and goes on when it is first in them and no other hold has one of
 * its claims. So nobody starves, and a connection keeps its order. The end of a hold or of a waiter
 * wakes only those directly behind it.
 *
 * There are three exceptions:
 * 1. A holder's own requests pass the queues, since the others wait for them. So does a request
 *    that has missed its deadline: its transaction may hold keys elsewhere until it is refused.
 * 2. A holder's commit never waits. Its prepare had none of its events, so another transaction may
 *    hold a stream's name that it needs, and wait for one of its keys. It fails instead of
 *    deadlocking.
 * 3. A request fails instead of waiting for a hold that is long overdue.
 *
 * The bucket's own writes (struct own_write) wait here as requests without a link. Queues are known
 * by hashes, and a collision only makes a request wait longer.
 *
 * Only the requests of two-phase commits have a `deadline`. Positions are roughly times, and a
 * `proposal` is the one at which the request was sent. */
#include "bucketd/core/transactions/transactions.h"

#include <stdlib.h>

#include "common/assert.h"
#include "common/name_hash.h"
#include "common/partition_map.h"

struct ticket {
    struct hash_entry entry; /* the link in line->last, unless there is a later ticket */
    struct ticket *earlier, *later;
    struct waiter *waiter;
};

struct waiter {
    struct queued_request request;
    struct hash_entry blocked; /* the link in line->blocked, if is_blocked */
    TAILQ_ENTRY(waiter) in_ready;
    bool is_blocked, is_ready;
    uint32_t behind; /* the number of its tickets that have an earlier one */
    uint32_t ticket_count;
    uint64_t joined_ns;
    const struct msg_append_req *req; /* the message in `request` */
    struct ticket tickets[];
};

/* The things that stand in a request's way. */
struct obstacles {
    const struct transactions *transactions;
    const struct hold *own;  /* the hold of the request's own transaction, or NULL */
    const struct hold *hold; /* another hold with one of its claims: a stuck one, if there is any */
    bool is_new, is_behind;
    bool commits_own;
};

struct gathering {
    const struct transactions *transactions;
    struct buf hashes; /* uint64_t */
};

static enum err admit_own(struct transactions *transactions, const struct own_write *write);
static enum err resume_own(struct transactions *transactions, const struct msg_append_req *req);
static struct obstacles find_obstacles(struct transactions *transactions,
                                       const struct msg_append_req *req,
                                       const struct waiter *waiter);
static bool look_at(void *ctx, const struct claim *claim);
static bool writer_hash(const struct transactions *transactions, const struct msg_append_req *req,
                        uint64_t *ret_hash);
static uint64_t transaction_hash(const struct transactions *transactions,
                                 const struct uuid *transaction_id);
static void join(struct transactions *transactions, uint32_t link, const struct msg_append_req *req,
                 const struct obstacles *obstacles);
static void fail_stuck(const struct events *events, uint32_t link, uint64_t req_id,
                       const struct hold *hold);
static bool gather(void *ctx, const struct claim *claim);
static void take_ticket(struct line *line, struct waiter *waiter, uint64_t hash);
static void rest(struct line *line, struct waiter *waiter, const struct obstacles *obstacles);
static void wake_late(struct transactions *transactions);
static void wake(struct line *line, struct waiter *waiter);
static void leave(struct line *line, struct waiter *waiter);

static bool is_stuck(const struct transactions *transactions, const struct hold *hold)
{
    const struct events *events = transactions->events;
    return transactions->led_ns != 0 &&
           events->env->ops->now_ns(events->env) >= hold_stuck_ns(transactions, hold);
}

static bool is_own(const struct waiter *waiter)
{
    return waiter->request.link == PAGER_NO_LINK;
}

static bool must_wait(const struct obstacles *obstacles)
{
    if (obstacles->hold != NULL)
        return !obstacles->commits_own && !is_stuck(obstacles->transactions, obstacles->hold);
    return obstacles->is_behind;
}

/* Returns true for a prepare with less than a quarter of its time left, which would hold its keys
 * only to be aborted. Its proposal doesn't show that, since it is as old as the wait. */
static bool has_run_out(struct events *events, const struct waiter *waiter)
{
    const struct msg_append_req *req = waiter->req;
    const uint64_t waited_ms =
        (events->env->ops->now_ns(events->env) - waiter->joined_ns) / NS_PER_MS;
    return (req->flags & APPEND_PREPARES) != 0 && !stamps_is_late(events, req) &&
           req->proposal + (waited_ms + req->allowance_ms / 4) * POSITIONS_PER_MS > req->deadline;
}

void waiters_init(struct transactions *transactions)
{
    struct line *line = &transactions->line;
    transactions->seed = transactions->events->segments->config.hash_seed;
    TAILQ_INIT(&line->ready);
    line->deadline_min = UINT64_MAX;
    transactions->writer->admit = admit_own;
    transactions->writer->transactions = transactions;
}

bool waiters_admit(struct transactions *transactions, uint32_t link,
                   const struct msg_append_req *req)
{
    struct events *events = transactions->events;
    if (!store_knows_holds(events, link, req->req_id))
        return false;
    const struct waiter *waiter = transactions->line.current;
    const struct obstacles obstacles = find_obstacles(transactions, req, waiter);
    if (waiter == NULL && must_wait(&obstacles)) {
        join(transactions, link, req, &obstacles);
        return false;
    }
    if (obstacles.hold != NULL) {
        fail_stuck(events, link, req->req_id, obstacles.hold);
        return false;
    }
    const char *problem = obstacles.own != NULL ? claims_problem(transactions, req) : NULL;
    if (problem != NULL)
        request_fail(events->env, link, req->req_id, ERR_INVALID, "%s", problem);
    return problem == NULL;
}

bool waiters_are_due(struct transactions *transactions)
{
    const struct line *line = &transactions->line;
    return !TAILQ_EMPTY(&line->ready) ||
           (line->all.count > 0 && stamps_high(transactions->events) >= line->deadline_min);
}

enum err waiters_go_on(struct transactions *transactions, waiter_server *serve, void *ctx)
{
    struct events *events = transactions->events;
    struct line *line = &transactions->line;
    for (wake_late(transactions); !TAILQ_EMPTY(&line->ready); wake_late(transactions)) {
        struct waiter *waiter = TAILQ_FIRST(&line->ready);
        const struct obstacles obstacles = find_obstacles(transactions, waiter->req, waiter);
        if (must_wait(&obstacles)) {
            TAILQ_REMOVE(&line->ready, waiter, in_ready);
            waiter->is_ready = false;
            rest(line, waiter, &obstacles);
            continue;
        }
        if (obstacles.hold == NULL && obstacles.own == NULL && has_run_out(events, waiter)) {
            request_fail(events->env, waiter->request.link, waiter->req->req_id, ERR_LATE, "%s",
                         err_text(ERR_LATE));
            leave(line, waiter);
            continue;
        }
        line->current = waiter;
        const enum err err = is_own(waiter) ? resume_own(transactions, waiter->req)
                                            : serve(ctx, waiter->request.link, waiter->req);
        line->current = NULL;
        if (err == ERR_AGAIN)
            return err;
        leave(line, waiter);
    }
    return ERR_OK;
}

void waiters_wake(struct line *line, const struct hold *hold)
{
    struct hash_entry *entry;
    while ((entry = hash_index_first(&line->blocked, hold->idx)) != NULL)
        wake(line, (struct waiter *)((char *)entry - offsetof(struct waiter, blocked)));
}

void waiters_abort(struct transactions *transactions, const struct uuid *transaction_id)
{
    struct line *line = &transactions->line;
    const uint64_t hash = transaction_hash(transactions, transaction_id);
    const struct ticket *ticket = (struct ticket *)hash_index_first(&line->last, hash);
    while (ticket != NULL) {
        struct waiter *waiter = ticket->waiter;
        ticket = ticket->earlier;
        if ((waiter->req->flags & APPEND_PREPARES) == 0 ||
            !uuid_equal(&waiter->req->transaction_id, transaction_id))
            continue;
        request_fail(transactions->events->env, waiter->request.link, waiter->req->req_id, ERR_LATE,
                     "the transaction was aborted while it waited");
        leave(line, waiter);
    }
}

bool waiters_link_lost(struct line *line, uint32_t link)
{
    const uint64_t count = line->all.count;
    REQUEST_QUEUE_EACH (waiter, waiter, &line->all) {
        if (waiter->request.link == link)
            leave(line, waiter);
    }
    return line->all.count < count;
}

void waiters_clear(struct transactions *transactions, bool answers)
{
    struct line *line = &transactions->line;
    REQUEST_QUEUE_EACH (waiter, waiter, &line->all) {
        if (answers && !is_own(waiter))
            gate_fail_not_leader(&transactions->events->gate, waiter->request.link,
                                 waiter->req->req_id);
        leave(line, waiter);
    }
    transactions->led_ns = 0;
}

/* An own write claims what an append or a deletion of its stream would. Each write counts as a
 * connection, whose ticket shows that it is in the line already. */
static enum err admit_own(struct transactions *transactions, const struct own_write *write)
{
    const struct line *line = &transactions->line;
    if (!waiters_are_possible(transactions))
        return ERR_OK;
    if (transactions->events->holds->lost)
        return ERR_HELD;
    struct buf ask = {0};
    rec_pack_deletion_ask(&ask, &(struct rec_deletion_ask){.partition_key = write->key,
                                                           .stream = write->stream,
                                                           .number = write->first});
    const bool trims = write->kind != OWN_SCHEDULE;
    const struct msg_append_req req = {.req_id = write->kind,
                                       .flags = trims ? APPEND_DELETES : 0,
                                       .partition = write->partition,
                                       .partition_key =
                                           trims ? deletions_key(write->partition) : write->key,
                                       .deletes = buf_span(&ask),
                                       .connection = store_own_id(write)};
    const struct obstacles obstacles = find_obstacles(transactions, &req, line->current);
    enum err err = obstacles.hold != NULL ? ERR_HELD : ERR_OK;
    uint64_t hash = 0;
    if (line->current == NULL && must_wait(&obstacles)) {
        const bool has_joined =
            writer_hash(transactions, &req, &hash) && hash_index_first(&line->last, hash) != NULL;
        err = has_joined || line->own_count < LINE_OWN_MAX ? ERR_HELD : ERR_BUSY;
        if (err == ERR_HELD && !has_joined)
            join(transactions, PAGER_NO_LINK, &req, &obstacles);
    }
    buf_release(&ask);
    return err;
}

static enum err resume_own(struct transactions *transactions, const struct msg_append_req *req)
{
    const struct events *events = transactions->events;
    struct span list = req->deletes;
    struct rec_deletion_ask ask;
    if (!events_may_write(events) || events->append.reader.wait.pending)
        return ERR_AGAIN;
    if (raft_is_damaged(events->raft) || rec_next_deletion_ask(&list, &ask) != ERR_OK)
        return ERR_OK;
    const struct own_write write = {.kind = (enum own_kind)req->req_id,
                                    .partition = (uint32_t)req->partition,
                                    .key = ask.partition_key,
                                    .stream = ask.stream,
                                    .first = ask.number};
    switch (write.kind) {
    case OWN_SCHEDULE:
        return schedules_resume(transactions->writer, &write);
    case OWN_MAX_AGE:
        return max_age_resume(transactions->writer, &write);
    case OWN_RULE:
        return expiry_resume(transactions->writer, &write);
    }
    return ERR_OK;
}

/* `waiter` is NULL if the request isn't in the line. */
static struct obstacles find_obstacles(struct transactions *transactions,
                                       const struct msg_append_req *req,
                                       const struct waiter *waiter)
{
    struct events *events = transactions->events;
    const struct line *line = &transactions->line;
    struct obstacles found = {.transactions = transactions, .is_new = waiter == NULL};
    uint64_t writer = 0;
    if (stamps_is_late(events, req))
        return found;
    if (req->deadline != 0 && (req->flags & APPEND_LOOKS_UP) == 0)
        found.own = holds_find(events->holds, HOLDS_NEWEST, &req->transaction_id);
    found.commits_own = found.own != NULL && (req->flags & APPEND_PREPARES) == 0;
    if (waiter != NULL)
        found.is_behind = waiter->behind > 0;
    else if (line->all.count > 0 && writer_hash(transactions, req, &writer))
        found.is_behind = hash_index_first(&line->last, writer) != NULL;
    (void)claims_each(events, req, look_at, &found);
    found.is_behind &= found.own == NULL;
    return found;
}

static bool look_at(void *ctx, const struct claim *claim)
{
    struct obstacles *found = ctx;
    const struct transactions *transactions = found->transactions;
    const struct line *line = &transactions->line;
    if (found->is_new && !found->is_behind && line->all.count > 0 && !claim->is_shared)
        found->is_behind =
            hash_index_first(&line->last, claim_hash(transactions->seed, claim)) != NULL;
    const struct hold *hold = claims_holder(transactions->events, claim);
    if (hold == NULL || hold == found->own || hold == found->hold)
        return true;
    found->hold = hold;
    return !is_stuck(transactions, hold);
}

/* Hashes the request's connection. Returns false if it names none. */
static bool writer_hash(const struct transactions *transactions, const struct msg_append_req *req,
                        uint64_t *ret_hash)
{
    const uint64_t names[] = {req->origin, req->connection};
    if (req->connection == 0)
        return false;
    *ret_hash = name_hash(transactions->seed - 1, span_of(names, sizeof names));
    return true;
}

static uint64_t transaction_hash(const struct transactions *transactions,
                                 const struct uuid *transaction_id)
{
    return name_hash_id(transactions->seed - 2, transaction_id);
}

static void join(struct transactions *transactions, uint32_t link, const struct msg_append_req *req,
                 const struct obstacles *obstacles)
{
    struct events *events = transactions->events;
    struct line *line = &transactions->line;
    struct gathering gathering = {.transactions = transactions};
    uint64_t writer = 0;
    (void)claims_each(events, req, gather, &gathering);
    if (writer_hash(transactions, req, &writer))
        BUF_PUSH(uint64_t, &gathering.hashes, writer);
    if (req->deadline != 0)
        BUF_PUSH(uint64_t, &gathering.hashes, transaction_hash(transactions, &req->transaction_id));
    const size_t count = BUF_COUNT(uint64_t, &gathering.hashes);
    const size_t size = sizeof(struct waiter) + count * sizeof(struct ticket);
    struct waiter *waiter = request_queue_add(
        &line->all, size, link, &(struct msg){.tag = TAG_append_req, .u.append_req = *req});
    if (line->all.count > 1 && line->all.bytes > LINE_BYTES_MAX) {
        request_fail(events->env, link, req->req_id, ERR_HELD,
                     "bucket %u: too many requests wait for keys that transactions hold%s",
                     events->config->bucket, PER_BUCKET_ADVICE);
        request_queue_drop(&line->all, &waiter->request);
        buf_release(&gathering.hashes);
        return;
    }
    waiter->joined_ns = events->env->ops->now_ns(events->env);
    waiter->req = &waiter->request.msg.u.append_req;
    for (size_t i = 0; i < count; i++)
        take_ticket(line, waiter, BUF_ITEMS(uint64_t, &gathering.hashes)[i]);
    buf_release(&gathering.hashes);
    line->waits++;
    line->own_count += is_own(waiter);
    if (req->deadline != 0)
        line->deadline_min = min_u64(line->deadline_min, req->deadline);
    rest(line, waiter, obstacles);
    /* The sender is told that its request waits for a lock. */
    struct buf *out = is_own(waiter) ? NULL : env_reply_to(events->env, link);
    if (out != NULL)
        msg_pack_waits(out, &(struct msg_waits){.req_id = req->req_id});
}

static void fail_stuck(const struct events *events, uint32_t link, uint64_t req_id,
                       const struct hold *hold)
{
    const struct wal_config *config = events->config;
    const uint32_t partition = uuid_hash(&hold->prepare.commit_event) % config->partition_count;
    char id[UUID_TEXT_LEN + 1] = {0};
    uuid_format(&hold->prepare.transaction_id, id);
    request_fail(events->env, link, req_id, ERR_HELD,
                 "a key is held by transaction %s, which bucket %u decides%s; see sierradb "
                 "transactions",
                 id, bucket_of(partition, config->bucket_count),
                 wal_disk_full(events->wal) ? ", and the key's disk is full" : "");
}

static bool gather(void *ctx, const struct claim *claim)
{
    struct gathering *gathering = ctx;
    if (!claim->is_shared)
        BUF_PUSH(uint64_t, &gathering->hashes, claim_hash(gathering->transactions->seed, claim));
    return true;
}

static void take_ticket(struct line *line, struct waiter *waiter, uint64_t hash)
{
    struct ticket *last = (struct ticket *)hash_index_first(&line->last, hash);
    if (last != NULL && last->waiter == waiter)
        return;
    struct ticket *ticket = &waiter->tickets[waiter->ticket_count++];
    *ticket = (struct ticket){.earlier = last, .waiter = waiter};
    hash_index_add(&line->last, &ticket->entry, hash);
    if (last == NULL)
        return;
    hash_index_remove(&line->last, &last->entry);
    last->later = ticket;
    waiter->behind++;
}

/* Lets a waiter wait for its hold. One that is behind others is woken by them instead, so a hot
 * key's hold wakes only one. */
static void rest(struct line *line, struct waiter *waiter, const struct obstacles *obstacles)
{
    waiter->is_blocked = obstacles->hold != NULL && (waiter->behind == 0 || obstacles->own != NULL);
    if (waiter->is_blocked)
        hash_index_add(&line->blocked, &waiter->blocked, obstacles->hold->idx);
}

/* Wakes the waiters whose deadline the log has passed, so that they are refused. */
static void wake_late(struct transactions *transactions)
{
    struct events *events = transactions->events;
    struct line *line = &transactions->line;
    if (line->all.count == 0 || stamps_high(events) < line->deadline_min)
        return;
    const uint64_t high = stamps_high(events);
    line->deadline_min = UINT64_MAX;
    REQUEST_QUEUE_EACH (waiter, waiter, &line->all) {
        if (waiter->req->deadline > high)
            line->deadline_min = min_u64(line->deadline_min, waiter->req->deadline);
        else if (waiter->req->deadline != 0)
            wake(line, waiter);
    }
}

static void wake(struct line *line, struct waiter *waiter)
{
    if (waiter->is_blocked)
        hash_index_remove(&line->blocked, &waiter->blocked);
    if (!waiter->is_ready)
        TAILQ_INSERT_TAIL(&line->ready, waiter, in_ready);
    waiter->is_blocked = false;
    waiter->is_ready = true;
}

static void leave(struct line *line, struct waiter *waiter)
{
    for (uint32_t i = 0; i < waiter->ticket_count; i++) {
        struct ticket *ticket = &waiter->tickets[i], *later = ticket->later;
        if (ticket->earlier != NULL)
            ticket->earlier->later = later;
        if (later == NULL) {
            if (ticket->earlier != NULL)
                hash_index_add(&line->last, &ticket->earlier->entry, ticket->entry.key);
            hash_index_remove(&line->last, &ticket->entry);
            continue;
        }
        later->earlier = ticket->earlier;
        if (later->earlier != NULL)
            continue;
        /* A waiter that is still behind others is woken too if its transaction may be a holder
         * now. */
        if (--later->waiter->behind == 0 || later->waiter->req->deadline != 0)
            wake(line, later->waiter);
    }
    if (waiter->is_blocked)
        hash_index_remove(&line->blocked, &waiter->blocked);
    if (waiter->is_ready)
        TAILQ_REMOVE(&line->ready, waiter, in_ready);
    line->own_count -= is_own(waiter);
    request_queue_drop(&line->all, &waiter->request);
}
