/* Flow control for the reads that the router sends to other nodes (credit.h). Each read has a
 * *price*, the expected size of its reply, which is owed until the reply comes. A read may be sent
 * while the owed bytes stay within a limit. The limit adapts like this:
 *
 * 1. A quick reply that came while the limit was binding raises it by that read's price.
 * 2. A slow reply lowers it by the reply's size.
 * 3. Each second, the part above the minimum is cut to twice the recent peak of owed bytes.
 *
 * The limit is LIMIT_BYTES_MIN plus `extra_bytes`. The rules change only the latter, and
 * LIMIT_BYTES_MAX caps only that. */
#include "netd/routing/credit.h"

#include "common/limits.h"
#include "netd/routing/times.h"

#define LIMIT_BYTES_MIN SCAN_CHUNK_BYTES
/* The growth of the limit stays well below the most that the other node queues for one bucket. */
#define LIMIT_BYTES_MAX (PEER_QUEUE_BYTES / 2)
/* The lowest prices. However small the last replies were, the next ones may be large. */
#define GET_BYTES_MIN  (1U << 10)
#define SCAN_BYTES_MIN (32U << 10)

uint32_t credit_price(const struct credit *credit, const struct msg *request)
{
    if (msg_is_scan(request))
        return (uint32_t)max_u64(credit->usual_bytes[true], SCAN_BYTES_MIN);
    return request->tag == TAG_get_req
               ? (uint32_t)max_u64(credit->usual_bytes[false], GET_BYTES_MIN)
               : 0;
}

bool credit_allows(const struct credit *credit, uint32_t price)
{
    return price == 0 || credit->owed_bytes == 0 ||
           credit->owed_bytes + price <= LIMIT_BYTES_MIN + credit->extra_bytes;
}

void credit_take(struct credit *credit, uint32_t price)
{
    credit->owed_bytes += price;
    credit->peak_bytes = max_u64(credit->peak_bytes, credit->owed_bytes);
}

/* Rules 1 and 2. The read's price is still owed, so the limit is binding if one more such read
 * wouldn't be allowed. */
void credit_on_reply(struct credit *credit, uint32_t price, bool is_scan, const struct msg *reply,
                     uint64_t took_ms)
{
    if (reply->tag != TAG_events_reply && reply->tag != TAG_group_reply)
        return;
    const uint64_t bytes = reply->tag == TAG_events_reply ? reply->u.events_reply.events.len
                                                          : reply->u.group_reply.found.len;
    /* The expected size jumps up to a large reply, and decays by an eighth with each smaller
     * one. */
    uint32_t *usual = &credit->usual_bytes[is_scan];
    *usual = (uint32_t)max_u64(bytes, *usual - *usual / 8);
    if (took_ms >= CREDIT_SLOW_MS)
        credit->extra_bytes -= min_u64(credit->extra_bytes, bytes);
    else if (took_ms < CREDIT_QUICK_MS && !credit_allows(credit, price))
        credit->extra_bytes = min_u64(credit->extra_bytes + price, LIMIT_BYTES_MAX);
}

void credit_give_back(struct credit *credit, uint32_t price)
{
    credit->owed_bytes -= price;
}

/* Rule 3. A limit that isn't used says nothing about the link any more. */
void credit_tick(struct credit *credit, uint64_t now_ms)
{
    if (now_ms < credit->decay_ms)
        return;
    credit->decay_ms = now_ms + CREDIT_DECAY_MS;
    credit->extra_bytes = min_u64(credit->extra_bytes, 2 * credit->peak_bytes);
    credit->peak_bytes = credit->owed_bytes;
}
