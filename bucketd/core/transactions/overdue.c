/* Watches the ages of a leader's holds. The netd that coordinates a transaction may be gone, so:
 *
 * 1. A hold that outlasts the time allowed by its prepare is *overdue*. The leader reports it to
 *    its own netd each second. That netd asks for the outcome, and settles the hold.
 * 2. If even that fails, as when the bucket with the transaction's commit record is unreachable,
 *    the hold becomes stuck: 5 s after it was overdue, but not within a new leader's first second
 *    (hold_stuck_ns). Requests that wait for it are then woken, and fail, so nobody waits for long.
 *
 * Time never ends a hold: only a settlement does. The file also lists the holds for the
 * operator, each until its settlement is committed: reads wait for it so long. */
#include "bucketd/core/transactions/transactions.h"

#define TELL_EVERY_NS (1000 * NS_PER_MS)
/* Checks are at least this far apart, so that many holds are looked at together. */
#define LOOK_EVERY_NS_MIN  (5 * NS_PER_MS)
#define LISTED_MAX         10000U
#define LISTED_STREAMS_MAX 8U

static void tell(struct transactions *transactions, const struct hold *hold);
static void list_streams(const struct hold *hold, struct buf *out);

static uint64_t age_ms(const struct events *events, const struct hold *hold)
{
    return (events->env->ops->now_ns(events->env) - hold->known_ns) / NS_PER_MS;
}

void overdue_note(struct transactions *transactions, const struct hold *hold)
{
    transactions->look_ns = min_u64(transactions->look_ns, hold_due_ns(hold));
}

uint64_t overdue_turn(struct transactions *transactions, uint64_t now_ns)
{
    if (transactions->led_ns == 0) {
        transactions->led_ns = max_u64(now_ns, 1);
        transactions->look_ns = now_ns;
    }
    if (now_ns < transactions->look_ns)
        return transactions->look_ns;
    uint64_t next_ns = UINT64_MAX;
    for (struct hold *hold = NULL;
         (hold = holds_next(transactions->events->holds, HOLDS_NEWEST, hold)) != NULL;) {
        uint64_t tell_ns = hold->told_ns == 0 ? hold_due_ns(hold) : hold->told_ns + TELL_EVERY_NS;
        if (now_ns >= tell_ns) {
            tell(transactions, hold);
            hold->told_ns = max_u64(now_ns, 1);
            tell_ns = now_ns + TELL_EVERY_NS;
        }
        next_ns = min_u64(next_ns, tell_ns);
        if (now_ns >= hold_stuck_ns(transactions, hold))
            waiters_wake(&transactions->line, hold);
        else
            next_ns = min_u64(next_ns, hold_stuck_ns(transactions, hold));
    }
    transactions->look_ns = max_u64(next_ns, now_ns + LOOK_EVERY_NS_MIN);
    return transactions->look_ns;
}

void overdue_list(struct events *events, uint32_t link, const struct msg_holds_req *req)
{
    if (!raft_leads(events->raft)) {
        gate_fail_not_leader(&events->gate, link, req->req_id);
        return;
    }
    struct buf list = {0}, streams = {0};
    const struct hold *hold = NULL;
    for (uint64_t left = min_u64(req->count, LISTED_MAX);
         left > 0 && (hold = holds_next(events->holds, HOLDS_EITHER, hold)) != NULL; left--) {
        streams.len = 0;
        list_streams(hold, &streams);
        rec_pack_hold_info(&list,
                           &(struct rec_hold_info){.transaction_id = hold->prepare.transaction_id,
                                                   .commit_event = hold->prepare.commit_event,
                                                   .deadline = hold->prepare.deadline,
                                                   .age_ms = age_ms(events, hold),
                                                   .keys = hold->key_count,
                                                   .streams = buf_span(&streams)});
    }
    struct buf *out = env_reply_to(events->env, link);
    if (out != NULL)
        msg_pack_holds_reply(out,
                             &(struct msg_holds_reply){.req_id = req->req_id,
                                                       .total = holds_count_either(events->holds),
                                                       .holds = buf_span(&list)});
    buf_release(&list);
    buf_release(&streams);
}

uint64_t overdue_oldest_ms(const struct events *events)
{
    const struct hold *hold = holds_next(events->holds, HOLDS_EITHER, NULL);
    return hold != NULL ? age_ms(events, hold) : 0;
}

static void tell(struct transactions *transactions, const struct hold *hold)
{
    struct events *events = transactions->events;
    const uint32_t link = transactions->netd_link;
    if (link == PAGER_NO_LINK)
        return;
    struct buf *out = env_reply_to(events->env, link);
    if (out != NULL)
        msg_pack_overdue(out, &(struct msg_overdue){.transaction_id = hold->prepare.transaction_id,
                                                    .commit_event = hold->prepare.commit_event,
                                                    .deadline = hold->prepare.deadline});
}

/* Lists for each key the first stream that it writes, or else watches. */
static void list_streams(const struct hold *hold, struct buf *out)
{
    struct span keys = hold->prepare.keys;
    struct rec_prepared_key key;
    uint32_t count = 0;
    while (count < LISTED_STREAMS_MAX && rec_next_prepared_key(&keys, &key) == ERR_OK) {
        struct rec_stream_name name = {.partition_key = key.partition_key};
        struct rec_new_event event;
        struct rec_guard guard;
        if (rec_next_new_event(&key.events, &event) == ERR_OK)
            name.stream = event.stream;
        else if (rec_next_guard(&key.guards, &guard) == ERR_OK)
            name.stream = guard.stream;
        else
            continue;
        rec_pack_stream_name(out, &name);
        count++;
    }
}
