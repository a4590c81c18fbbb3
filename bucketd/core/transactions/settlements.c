/* Queues the requests of a two-phase commit's second phase on a bucket's leader: *settlements*,
 * which commit or abort a prepared transaction (settle.c), and *questions* whether a transaction's
 * commit record is stored (outcome.c). Each kind is served in the order of arrival, and a request
 * stays first in its queue until it has its reply, so it can continue after a wait for the disk.
 *
 * The two kinds have separate queues, so that a settlement that waits on a full disk holds up no
 * question. Such a settlement is retried every 100 ms. A deposed leader drops both queues, and netd
 * asks the new one: both requests may be repeated. */
#include "bucketd/core/transactions/transactions.h"

#define SETTLE_REQUESTS_MAX 65536U
#define FULL_RETRY_NS       (100 * NS_PER_MS)

static bool is_valid(const struct events *events, const struct msg *msg);
static enum err serve(struct transactions *transactions, struct request_queue *queue);
static void drop(struct request_queue *queue, struct settle_request *request);

void settlements_add(struct transactions *transactions, uint32_t link, const struct msg *msg)
{
    struct events *events = transactions->events;
    const bool settles = msg->tag == TAG_settle_req;
    const uint64_t req_id = settles ? msg->u.settle_req.req_id : msg->u.outcome_req.req_id;
    if (!raft_leads(events->raft)) {
        gate_fail_not_leader(&events->gate, link, req_id);
        return;
    }
    if (!is_valid(events, msg)) {
        request_fail(events->env, link, req_id, ERR_INVALID,
                     "bucket %u can't read this request about a transaction",
                     events->config->bucket);
        return;
    }
    if (settle_request_count(transactions) >= SETTLE_REQUESTS_MAX) {
        request_fail(events->env, link, req_id, ERR_BUSY,
                     "bucket %u: too many transactions wait to be settled", events->config->bucket);
        return;
    }
    (void)request_queue_add(settles ? &transactions->settlements : &transactions->questions,
                            sizeof(struct settle_request), link, msg);
}

/* Serves both queues as far as it can. On a full disk it only sets `retry_ns`: transactions_turn,
 * in the event loop, wakes at that time, clears it, and retries the waiting writes, which leads
 * here again. */
enum err settlements_go_on(struct transactions *transactions)
{
    struct events *events = transactions->events;
    const enum err err = serve(transactions, &transactions->settlements);
    if (err != ERR_FULL)
        transactions->retry_ns = 0;
    else if (transactions->retry_ns == 0)
        transactions->retry_ns = events->env->ops->now_ns(events->env) + FULL_RETRY_NS;
    return err == ERR_AGAIN ? err : serve(transactions, &transactions->questions);
}

void settlements_clear(struct transactions *transactions, bool answers)
{
    struct request_queue *queues[] = {&transactions->settlements, &transactions->questions};
    transactions->retry_ns = transactions->own_from_idx = 0;
    for (size_t i = 0; i < 2; i++) {
        REQUEST_QUEUE_EACH (settle_request, request, queues[i]) {
            if (answers)
                gate_fail_not_leader(&transactions->events->gate, request->queued.link,
                                     queued_request_id(&request->queued));
            drop(queues[i], request);
        }
    }
}

/* A commit event's id embeds the hash of its partition key, which must belong to this bucket. */
static bool is_valid(const struct events *events, const struct msg *msg)
{
    if (msg->tag == TAG_settle_req)
        return msg->u.settle_req.proposal <= STAMPS_ASKED_MAX;
    const struct msg_outcome_req *req = &msg->u.outcome_req;
    const uint32_t partition = uuid_hash(&req->commit_event) % events->config->partition_count;
    return req->deadline >= POSITION_FLOOR && req->deadline <= STAMPS_ASKED_MAX &&
           commit_partition(&events->partitions, partition) != NULL;
}

static enum err serve(struct transactions *transactions, struct request_queue *queue)
{
    struct events *events = transactions->events;
    while (queue->count > 0) {
        if (!events_may_write(events) || events->append.reader.wait.pending)
            return ERR_AGAIN;
        struct settle_request *request = request_queue_first(queue);
        const enum err err = queue == &transactions->settlements
                                 ? settle_step(transactions, request)
                                 : outcome_step(events, request);
        if (err != ERR_OK)
            return err;
        drop(queue, request);
    }
    return ERR_OK;
}

static void drop(struct request_queue *queue, struct settle_request *request)
{
    buf_release(&request->parts);
    request_queue_drop(queue, &request->queued);
}
