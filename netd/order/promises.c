/* Sends close_req in two ways:
 * 1. To close a position in one bucket. One request per bucket is in flight, for the highest
 *    position that any bucket has reached. If somebody needs a higher one meanwhile, another
 *    request follows.
 * 2. To learn the heads of all buckets. These questions go out together, as a poll, and each reply
 *    waits for a proof of leadership. A search for the end of the store uses only a poll that began
 *    after it, so it covers every append that was acknowledged before.
 *
 * A promise is durable at its leader, and stays true for good. So a bucket's `closed` only rises,
 * and nothing here is ever invalidated. A failure is passed to the waiters, and is not retried
 * here. */
#include "netd/order/promises.h"

#include <stdlib.h>

#include "common/assert.h"

/* A close_req to one bucket. */
struct question {
    struct call call; /* The callbacks cast this first member to the struct. */
    struct promises *promises;
    bool is_open;
};

struct bucket_end {
    struct promise promise;
    uint64_t wanted; /* the highest position that somebody needs closed */
    struct question close, head;
    struct order_waiters waiters; /* the readers that wait for `close` */
};

/* No bucket has a position between these two: the last one before the leaders' terms began, and the
 * first one since. */
struct start_gap {
    uint64_t last, next; /* `next` is UINT64_MAX while no event has followed. */
};

struct promises {
    struct order_base *base;
    uint64_t highest;
    struct start_gap gap; /* the result of the last poll of heads that succeeded */
    struct {
        uint64_t begun; /* the number of the latest poll */
        uint32_t open;  /* the poll's questions without a reply */
        struct start_gap gap;
        /* the waiters for this poll; `next` has those for the next one */
        struct order_waiters now;
        struct order_waiters next;
        uint64_t answered; /* the last poll that succeeded */
    } heads;
    struct bucket_end buckets[];
};

static void ask(struct question *question, uint32_t bucket, uint64_t position,
                void (*done)(struct call *call, const struct msg *reply));
static void ask_close(struct promises *promises, uint32_t bucket);
static void on_closed(struct call *call, const struct msg *reply);
static void keep(struct promises *promises, uint32_t bucket, struct promise promise);
static void begin_poll(struct promises *promises);
static void on_head(struct call *call, const struct msg *reply);
static void end_poll(struct promises *promises, const struct order_failure *failure);

struct promises *promises_new(struct order_base *base)
{
    struct promises *promises =
        calloc(1, sizeof *promises + (base->bucket_count * sizeof promises->buckets[0]));
    ASSERT(promises != NULL);
    promises->base = base;
    promises->highest = POSITION_OLD_END;
    for (uint32_t bucket = 0; bucket < base->bucket_count; bucket++) {
        promises->buckets[bucket].close.promises = promises;
        promises->buckets[bucket].head.promises = promises;
    }
    return promises;
}

void promises_free(struct promises *promises)
{
    for (uint32_t bucket = 0; bucket < promises->base->bucket_count; bucket++) {
        router_cancel(promises->base->router, &promises->buckets[bucket].close.call);
        router_cancel(promises->base->router, &promises->buckets[bucket].head.call);
    }
    free(promises);
}

struct promise promises_get(const struct promises *promises, uint32_t bucket)
{
    return promises->buckets[bucket].promise;
}

uint64_t promises_highest(const struct promises *promises)
{
    return promises->highest;
}

void promises_learn(struct promises *promises, uint32_t bucket, uint64_t reached)
{
    keep(promises, bucket, (struct promise){.closed = reached, .last = reached});
}

/* A page may end just below the event with which the next one begins, so that position isn't in the
 * gap. */
uint64_t promises_last_reached(const struct promises *promises, uint64_t position)
{
    const struct start_gap *gap = &promises->gap;
    if (router_is_alone(promises->base->router) && position > gap->last && position + 1 < gap->next)
        return gap->last;
    return min_u64(position, promises->highest);
}

bool promises_need_heads(const struct promises *promises)
{
    const struct start_gap *gap = &promises->gap;
    return router_is_alone(promises->base->router) &&
           (promises->heads.answered == 0 ||
            (gap->next == UINT64_MAX && promises->highest > gap->last));
}

bool promises_ask(struct promises *promises, uint32_t bucket, uint64_t position)
{
    struct bucket_end *end = &promises->buckets[bucket];
    ASSERT(position <= promises->highest);
    if (end->promise.closed >= position)
        return true;
    end->wanted = max_u64(end->wanted, position);
    if (!end->close.is_open)
        ask_close(promises, bucket);
    return false;
}

enum order_step promises_close(struct promises *promises, uint32_t bucket, uint64_t position,
                               struct order_waiter *waiter)
{
    if (waiter->failure.err != ERR_OK)
        return ORDER_FAILED;
    if (promises_ask(promises, bucket, position))
        return ORDER_READY;
    order_waiter_join(waiter, &promises->buckets[bucket].waiters);
    return ORDER_PENDING;
}

/* The waiter ends up on the last bucket that is still open, whose reply is likely to come last. */
enum order_step promises_close_all(struct promises *promises, uint64_t position,
                                   struct order_waiter *waiter)
{
    enum order_step all = ORDER_READY;
    for (uint32_t bucket = 0; bucket < promises->base->bucket_count; bucket++) {
        const enum order_step step = promises_close(promises, bucket, position, waiter);
        all = step != ORDER_READY ? step : all;
    }
    return all;
}

enum order_step promises_heads(struct promises *promises, struct store_end *end,
                               struct order_waiter *waiter)
{
    if (waiter->failure.err != ERR_OK)
        return ORDER_FAILED;
    if (end->poll == 0)
        end->poll = promises->heads.begun + 1;
    if (end->position == 0 && promises->heads.answered >= end->poll)
        end->position = promises->highest;
    if (end->position != 0)
        return ORDER_READY;
    if (promises->heads.open == 0)
        begin_poll(promises);
    order_waiter_join(waiter, promises->heads.begun >= end->poll ? &promises->heads.now
                                                                 : &promises->heads.next);
    return ORDER_PENDING;
}

enum order_step promises_end(struct promises *promises, struct store_end *end,
                             struct order_waiter *waiter)
{
    const enum order_step step = promises_heads(promises, end, waiter);
    return step == ORDER_READY ? promises_close_all(promises, end->position, waiter) : step;
}

/* The position 0 closes nothing, and asks for the head. */
static void ask(struct question *question, uint32_t bucket, uint64_t position,
                void (*done)(struct call *call, const struct msg *reply))
{
    question->is_open = true;
    question->call.msg = (struct msg){
        .tag = TAG_close_req, .u.close_req = {.position = position, .strong = position == 0}};
    order_submit(question->promises->base, bucket, &question->call, done);
}

static void ask_close(struct promises *promises, uint32_t bucket)
{
    ask(&promises->buckets[bucket].close, bucket, promises->highest, on_closed);
}

static void on_closed(struct call *call, const struct msg *reply)
{
    struct promises *promises = ((struct question *)call)->promises;
    const uint32_t bucket = call->bucket;
    struct bucket_end *end = &promises->buckets[bucket];
    end->close.is_open = false;
    if (reply->tag != TAG_close_reply) {
        const struct order_failure failure = order_failure_of(bucket, reply);
        end->wanted = 0;
        order_waiters_move(&end->waiters, &promises->base->ready, &failure);
        return;
    }
    const uint64_t last = reply->u.close_reply.last;
    keep(promises, bucket,
         (struct promise){.closed = max_u64(call->msg.u.close_req.position, last), .last = last});
    if (end->promise.closed < end->wanted)
        ask_close(promises, bucket);
}

/* Keeps the promise if it reaches further than the known one, and wakes the bucket's waiters. */
static void keep(struct promises *promises, uint32_t bucket, struct promise promise)
{
    struct bucket_end *end = &promises->buckets[bucket];
    if (promise.closed <= end->promise.closed)
        return;
    end->promise = promise;
    promises->highest = max_u64(promises->highest, promise.last);
    order_waiters_move(&end->waiters, &promises->base->ready, NULL);
}

static void begin_poll(struct promises *promises)
{
    promises->heads.begun++;
    promises->heads.open = promises->base->bucket_count;
    promises->heads.gap = (struct start_gap){.last = POSITION_OLD_END, .next = UINT64_MAX};
    order_waiters_move(&promises->heads.next, &promises->heads.now, NULL);
    for (uint32_t bucket = 0; bucket < promises->base->bucket_count; bucket++)
        ask(&promises->buckets[bucket].head, bucket, 0, on_head);
}

static void on_head(struct call *call, const struct msg *reply)
{
    struct question *question = (struct question *)call;
    struct promises *promises = question->promises;
    question->is_open = false;
    promises->heads.open--;
    if (reply->tag != TAG_close_reply) {
        const struct order_failure failure = order_failure_of(call->bucket, reply);
        end_poll(promises, &failure);
        return;
    }
    promises_learn(promises, call->bucket, reply->u.close_reply.last);
    struct start_gap *gap = &promises->heads.gap;
    gap->last = max_u64(gap->last, reply->u.close_reply.last_before_term);
    gap->next = min_u64(gap->next, reply->u.close_reply.first_in_term);
    if (promises->heads.open == 0)
        end_poll(promises, NULL);
}

/* The waiters for the next poll are woken too, and begin it themselves. */
static void end_poll(struct promises *promises, const struct order_failure *failure)
{
    for (uint32_t bucket = 0; bucket < promises->base->bucket_count; bucket++) {
        struct question *head = &promises->buckets[bucket].head;
        if (head->is_open)
            router_cancel(promises->base->router, &head->call);
        head->is_open = false;
    }
    promises->heads.open = 0;
    if (failure == NULL) {
        promises->heads.answered = promises->heads.begun;
        promises->gap = promises->heads.gap;
    }
    order_waiters_move(&promises->heads.now, &promises->base->ready, failure);
    order_waiters_move(&promises->heads.next, &promises->base->ready, failure);
}
