/* What the parts of this folder share. */
#pragma once

#include "netd/order/waiter.h"
#include "netd/routing/router.h"

struct order_base {
    struct router *router;
    uint32_t bucket_count;
    uint64_t timeout_ms; /* of each call */
    uint64_t now_ms;
    struct order_waiters ready; /* order_run wakes them */
    uint64_t merged_scans;      /* they share MERGED_SCANS_BYTES */
};

/* call->msg is set. */
static inline void order_submit(struct order_base *base, uint32_t bucket, struct call *call,
                                void (*done)(struct call *call, const struct msg *reply))
{
    call->done = done;
    call->deadline_ms = base->now_ms + base->timeout_ms;
    router_submit(base->router, bucket, call);
}
