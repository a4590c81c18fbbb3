/* Limits the bytes of replies that a bucket's replicas on other nodes may owe this netd. The module
 * is pure.
 *
 * A read in flight can't be taken back, and everything else on its link waits behind its reply. So
 * further reads wait in netd, where that costs nothing. Like TCP's window, the limit grows while it
 * binds and replies are quick, and shrinks when they queue. One read is always allowed. */
#pragma once

#include "netd/routing/call.h"

/* A zeroed struct is the initial state. */
struct credit {
    uint64_t extra_bytes;            /* the part of the limit above its minimum */
    uint64_t owed_bytes, peak_bytes; /* the prices of the reads in flight; their recent peak */
    uint32_t usual_bytes[2];         /* the size of recent replies to gets [0] and scans [1] */
    uint64_t decay_ms;
};

/* Returns the expected size of the reply to this request, or 0 if it is small and needs no
 * credit. */
uint32_t credit_price(const struct credit *credit, const struct msg *request);
bool credit_allows(const struct credit *credit, uint32_t price);
void credit_take(struct credit *credit, uint32_t price);
/* Adapts the limit to a reply. Call it before the price is given back. */
void credit_on_reply(struct credit *credit, uint32_t price, bool is_scan, const struct msg *reply,
                     uint64_t took_ms);
void credit_give_back(struct credit *credit, uint32_t price);
void credit_tick(struct credit *credit, uint64_t now_ms);
