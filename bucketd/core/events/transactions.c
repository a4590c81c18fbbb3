/* What the bucket tells the leader's part in transactions: requests, time, and lost links. */
#include "bucketd/core/events/events.h"

void transactions_on_request(struct events *events, uint32_t link, const struct msg *msg)
{
    errands_add(events, link, msg);
    if (errand_count(&events->transactions) > 0)
        append_retry_waiting(events);
}

uint64_t transactions_turn(struct events *events, uint64_t now_ns)
{
    struct transactions *transactions = &events->transactions;
    if (!raft_leads(events->raft))
        return UINT64_MAX;
    const bool retries = transactions->retry_ns != 0 && now_ns >= transactions->retry_ns;
    const uint64_t next_ns = overdue_turn(events, now_ns);
    if (retries)
        transactions->retry_ns = 0;
    if (retries || (!transactions->stalled && line_is_due(events)))
        append_retry_waiting(events);
    /* The line may have written prepares. */
    const uint64_t look_ns = min_u64(next_ns, transactions->look_ns);
    return transactions->retry_ns != 0 ? min_u64(look_ns, transactions->retry_ns) : look_ns;
}

/* Errands go on: they are right whoever has asked. Queued appends would overtake those that the
 * line has dropped. */
void transactions_link_lost(struct events *events, uint32_t link)
{
    if (line_link_lost(&events->transactions.line, link))
        request_queue_drop_link(&events->waiting, link);
    if (events->transactions.netd_link == link)
        events->transactions.netd_link = PAGER_NO_LINK;
}
