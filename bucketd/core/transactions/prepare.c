/* The first phase of a two-phase commit, on a bucket's leader. A prepare has several partition
 * keys, each with its part, guards and conditions.
 *
 * 1. A repeated prepare finds its own hold, and gets its first reply.
 * 2. Each key is validated, and looked up for duplicates, as an append of that key alone would be.
 * 3. The request waits while another transaction holds something that it needs (waiters.c), and
 *    fails if it has missed its deadline.
 * 4. Each key's conditions and versions are checked, and so are the acknowledgements.
 * 5. One ENTRY_PREPARE locks all keys, and reserves disk space for the settlement.
 *
 * Either all keys are locked, or nothing is written. Whatever could keep a part from being stored
 * is checked here, because a committed part can't be refused. The reply waits for the entry's
 * commit.
 *
 * A check that returns false has sent the reply, or has left the request waiting. */
#include "bucketd/core/transactions/transactions.h"

static const char *request_problem(const struct msg_append_req *req);
static bool are_keys_new(struct transactions *transactions, uint32_t link,
                         const struct msg_append_req *req);
static bool is_key_valid(struct transactions *transactions, uint32_t link,
                         const struct msg_append_req *part);
static bool do_conditions_hold(struct transactions *transactions, uint32_t link,
                               const struct msg_append_req *req);
static void answer(struct events *events, uint32_t link, const struct msg_prepare_reply *reply);

/* Returns the fields that the appends of all keys share. */
static struct msg_append_req part_of(const struct msg_append_req *req)
{
    return (struct msg_append_req){.req_id = req->req_id,
                                   .flags = req->flags & APPEND_RETRY,
                                   .transaction_id = req->transaction_id,
                                   .origin = req->origin,
                                   .epoch = req->epoch,
                                   .events_in_all = req->events_in_all,
                                   .drawn_after = req->drawn_after,
                                   .request_id = req->request_id};
}

bool prepare_check(struct transactions *transactions, uint32_t link,
                   const struct msg_append_req *req)
{
    struct events *events = transactions->events;
    const char *problem = request_problem(req);
    const struct hold *own = holds_find(events->holds, HOLDS_NEWEST, &req->transaction_id);
    if (problem == NULL && own != NULL) {
        answer(
            events, link,
            &(struct msg_prepare_reply){.req_id = req->req_id, .position = own->prepare.position});
        return false;
    }
    if (problem == NULL && !are_keys_new(transactions, link, req))
        return false;
    if (problem == NULL)
        problem = claims_problem(transactions, req);
    if (problem != NULL) {
        request_fail(events->env, link, req->req_id, ERR_INVALID, "%s", problem);
        return false;
    }
    return (!waiters_are_possible(transactions) || waiters_admit(transactions, link, req)) &&
           checks_deadline(events, link, req) && do_conditions_hold(transactions, link, req);
}

enum err prepare_store(struct transactions *transactions, uint32_t link,
                       const struct msg_append_req *req)
{
    struct events *events = transactions->events;
    /* Conditions aren't logged, since nothing checks them again. */
    struct prepare prepare = {.transaction_id = req->transaction_id,
                              .commit_event = req->commit_event,
                              .deadline = req->deadline,
                              .keys = conditions_strip(req->keys, &events->append.keys),
                              .acks = req->acks,
                              .allowance_ms = (uint32_t)req->allowance_ms,
                              .events_in_all = (uint32_t)req->events_in_all};
    if (events->holds->count > 0 &&
        events->holds->bytes + prepare.keys.len + req->acks.len > HELD_BYTES_MAX) {
        request_fail(events->env, link, req->req_id, ERR_HELD,
                     "bucket %u: too many transactions are prepared and not yet settled%s",
                     events->config->bucket, PER_BUCKET_ADVICE);
        return ERR_OK;
    }
    const enum err err =
        store_find_room(events, link, req, prepare_bound(&prepare), prepare_settle_bound(&prepare));
    if (err != ERR_OK)
        return err == ERR_AGAIN ? ERR_AGAIN : ERR_OK;
    struct wal_event place = {0};
    struct wal_entry entry;
    stamps_give(events, req->proposal, &place, 1);
    prepare.position = place.position;
    const uint64_t idx = wal_append_prepare(events->wal, &prepare, &entry);
    derived_on_entry(events->derived, &entry);
    /* Settling a prepare of this leader's own needs no search for parts that are stored. */
    if (transactions->own_from_idx == 0)
        transactions->own_from_idx = idx;
    overdue_note(transactions, holds_find(events->holds, HOLDS_NEWEST, &req->transaction_id));
    answer(events, link,
           &(struct msg_prepare_reply){.req_id = req->req_id, .position = prepare.position});
    return ERR_OK;
}

static const char *request_problem(const struct msg_append_req *req)
{
    if ((req->flags & (APPEND_DELETES | APPEND_LOOKS_UP)) != 0 || req->count != 0 ||
        req->events.len + req->guards.len + req->conditions.len + req->deletes.len > 0)
        return "a prepare has its events, guards and conditions in its keys";
    if (req->keys.len + req->acks.len == 0)
        return "a prepare holds at least one key or pending event";
    if (req->proposal == 0 || req->proposal > STAMPS_ASKED_MAX || req->deadline < POSITION_FLOOR ||
        req->deadline > STAMPS_ASKED_MAX)
        return "a prepare's proposal and deadline are positions";
    if (uuid_is_nil(&req->transaction_id) || req->events_in_all == 0 ||
        req->events_in_all > UINT32_MAX || req->allowance_ms > UINT32_MAX)
        return "a prepare has a transaction id, a count of events and an allowance";
    return NULL;
}

/* Step 2. Returns false if the request has had its reply, or waits for the disk. */
static bool are_keys_new(struct transactions *transactions, uint32_t link,
                         const struct msg_append_req *req)
{
    struct events *events = transactions->events;
    struct msg_append_req part = part_of(req);
    struct span keys = req->keys;
    uint64_t bytes = 0;
    for (; checks_next_key(events, &keys, &part); events->append.key++) {
        if (!is_key_valid(transactions, link, &part))
            return false;
        if (part.count == 0)
            continue;
        bytes += events->append.bytes;
        struct duplicate found;
        const enum err err = duplicates_are_possible(events, &part)
                                 ? duplicates_find(events, &part, &found)
                                 : ERR_NOTFOUND;
        if (err == ERR_NOTFOUND)
            continue;
        /* The key's events are stored already, as by an earlier attempt, so nothing is locked. */
        if (err == ERR_OK)
            answer(events, link,
                   &(struct msg_prepare_reply){.req_id = req->req_id, .stored = true});
        else
            duplicates_refuse(events, link, &part, err, &found);
        return false;
    }
    events->append.key = 0;
    if (keys.len == 0)
        return checks_size(transactions->writer, link, req->req_id, bytes);
    request_fail(events->env, link, req->req_id, ERR_INVALID, "the list of keys is malformed");
    return false;
}

static bool is_key_valid(struct transactions *transactions, uint32_t link,
                         const struct msg_append_req *part)
{
    if (part->count > 0 || part->events.len + part->deletes.len > 0)
        return checks_validate(transactions->writer, link, part);
    return query_partition(transactions->events, link, part->req_id, part->partition) != NULL;
}

/* Step 4. */
static bool do_conditions_hold(struct transactions *transactions, uint32_t link,
                               const struct msg_append_req *req)
{
    struct events *events = transactions->events;
    struct msg_append_req part = part_of(req);
    struct span keys = req->keys;
    for (; checks_next_key(events, &keys, &part); events->append.key++) {
        if (!is_key_valid(transactions, link, &part) ||
            !checks_conditions(transactions->writer, link, &part))
            return false;
        /* Events take more space in their own entry than in the prepare. */
        const uint64_t bound = wal_entry_bound(events->append.events, (uint32_t)part.count);
        if (!store_fits_segment(events, link, req->req_id, bound))
            return false;
    }
    return req->acks.len == 0 || acks_check(transactions->writer->consumers, link, req);
}

static void answer(struct events *events, uint32_t link, const struct msg_prepare_reply *reply)
{
    struct buf *out = answers_begin(&events->answers, link, reply->req_id, false);
    if (out == NULL)
        return;
    msg_pack_prepare_reply(out, reply);
    answers_end(&events->answers);
}
