/* The state that the modules of the global order share: the router, the loop's time, and the list
 * of waiters that can continue. */
#pragma once

#include "netd/order/waiter.h"
#include "netd/routing/router.h"

struct order_base {
    struct router *router;
    uint32_t bucket_count;
    uint64_t timeout_ms; /* the time limit of each call */
    uint64_t now_ms;
    struct order_waiters ready; /* order_run wakes these. */
    uint64_t merged_scans;      /* the number of open scans, which share MERGED_SCANS_BYTES */
};

/* Submits a call whose `msg` is set, with the usual deadline. */
static inline void order_submit(struct order_base *base, uint32_t bucket, struct call *call,
                                void (*done)(struct call *call, const struct msg *reply))
{
    call->done = done;
    call->deadline_ms = base->now_ms + base->timeout_ms;
    router_submit(base->router, bucket, call);
}
