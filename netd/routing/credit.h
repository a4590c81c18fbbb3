/* How many bytes of replies a bucket's replicas on other nodes may owe. Pure.
 *
 * Reads that are in flight can't be taken back, and all else on their link waits behind their
 * replies. So the rest waits in netd, where it costs nothing. As TCP's window, the limit grows
 * while it binds and replies are quick, and shrinks when they queue. One read is always allowed. */
#pragma once

#include "netd/routing/call.h"

/* Zeroed at first. */
struct credit {
    uint64_t extra_bytes; /* of the limit, above its least value */
    uint64_t owed_bytes, peak_bytes;
    uint32_t usual_bytes[2]; /* of recent replies with one event, and with many */
    uint64_t decay_ms;
};

/* What the reply to this request is expected to have; 0: it is small, and needs no credit. */
uint32_t credit_price(const struct credit *credit, const struct msg *request);
bool credit_allows(const struct credit *credit, uint32_t price);
void credit_take(struct credit *credit, uint32_t price);
/* Before its price is given back. */
void credit_on_reply(struct credit *credit, uint32_t price, bool is_scan, const struct msg *reply,
                     uint64_t took_ms);
void credit_give_back(struct credit *credit, uint32_t price);
void credit_tick(struct credit *credit, uint64_t now_ms);
