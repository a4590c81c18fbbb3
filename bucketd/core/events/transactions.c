/* Connects the bucket to the leader's side of two-phase commits (../transactions): it passes on
 * requests, the time, and lost links. Writes that wait for a locked key are served through the
 * queue of appends, so this file retries that queue whenever one of them may be able to continue.
 * Each turn of a leader also checks for prepares that have lasted too long, and retries a
 * settlement that has met a full disk. */
#include "bucketd/core/events/append.h"

void transactions_on_request(struct appends *appends, uint32_t link, const struct msg *msg)
{
    settlements_add(appends->transactions, link, msg);
    if (settle_request_count(appends->transactions) > 0)
        append_retry_waiting(appends);
}

/* `retry_ns` is the time for retrying a settlement, or 0, and `look_ns` that for checking the
 * prepares' ages. `stalled` says that a request waits for the log or the disk. */
uint64_t transactions_turn(struct appends *appends, uint64_t now_ns)
{
    struct transactions *transactions = appends->transactions;
    if (!raft_leads(appends->events->raft))
        return UINT64_MAX;
    const bool retries = transactions->retry_ns != 0 && now_ns >= transactions->retry_ns;
    const uint64_t next_ns = overdue_turn(appends->transactions, now_ns);
    if (retries)
        transactions->retry_ns = 0;
    if (retries || (!transactions->stalled && waiters_are_due(appends->transactions)))
        append_retry_waiting(appends);
    /* The writes that were just served may have added prepares, and so an earlier look_ns. */
    const uint64_t look_ns = min_u64(next_ns, transactions->look_ns);
    return transactions->retry_ns != 0 ? min_u64(look_ns, transactions->retry_ns) : look_ns;
}

/* Drops the link's writes that wait for a locked key. If there were any, its queued appends are
 * dropped too, because they would overtake those writes. Settle requests stay queued: they are
 * valid whoever has sent them. */
void transactions_link_lost(struct appends *appends, uint32_t link)
{
    if (waiters_link_lost(&appends->transactions->line, link))
        request_queue_drop_link(&appends->waiting, link);
    if (appends->transactions->netd_link == link)
        appends->transactions->netd_link = PAGER_NO_LINK;
}
