/* One order over the events of all buckets, as a netd's readers see it. Joins the parts of this
 * folder; reader.h is how they are used. Pure. */
#pragma once

#include "netd/order/live.h"
#include "netd/order/places.h"
#include "proto/gaps.h"

/* It must not move. */
struct order {
    struct order_base base;
    struct promises *promises;
    struct live *live;
    struct places places;
    struct gaps gaps;             /* that readers with filters have found */
    struct order_waiters ticking; /* the next order_tick wakes them */
};

void order_init(struct order *order, struct router *router, const struct config *config,
                uint64_t now_ms);
/* Before the router is freed. All readers must have ended. */
void order_release(struct order *order);

/* The waiter is woken by the next order_run. */
void order_wake(struct order *order, struct order_waiter *waiter);
/* Before the router's flush: wakes the waiters that can go on. */
void order_run(struct order *order, uint64_t now_ms);
bool order_has_work(const struct order *order);
/* order_run has to be called then, even if nothing else happens; 0: it doesn't. */
uint64_t order_due_ms(const struct order *order);
/* Every 50 ms or so. */
void order_tick(struct order *order, uint64_t now_ms);
