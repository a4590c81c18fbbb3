/* One order over the events of all buckets, as a netd's readers see it. Joins the parts of this
 * folder; reader.h is how they are used. Pure. */
#pragma once

#include "netd/order/merged_scan.h"
#include "netd/order/live.h"
#include "netd/order/places.h"
#include "proto/gaps.h"

#define ORDER_PAUSED_MAX 8U

/* It must not move. */
struct order {
    struct order_base base;
    struct promises *promises;
    struct live *live;
    struct places places;
    struct merged_scan *paused[ORDER_PAUSED_MAX]; /* between two pages; NULL: a free place */
    struct gaps gaps;                             /* that readers with filters have found */
    struct order_waiters ticking;                 /* the next order_tick wakes them */
};

void order_init(struct order *order, struct router *router, const struct config *config,
                uint64_t now_ms);
/* Before the router is freed. All readers must have ended. */
void order_release(struct order *order);

/* A paused history that fits, or a new one. */
struct merged_scan *order_open_scan(struct order *order, struct order_range range,
                                    struct span filter, uint64_t omit, enum consistency consistency,
                                    struct order_waiter *waiter);
/* Takes it: its client may ask for the next page. */
void order_pause_scan(struct order *order, struct merged_scan *scan);

/* The waiter is woken by the next order_run. */
void order_wake(struct order *order, struct order_waiter *waiter);
/* Before the router's flush: wakes the waiters that can go on. */
void order_run(struct order *order, uint64_t now_ms);
bool order_has_work(const struct order *order);
/* order_run has to be called then, even if nothing else happens; 0: it doesn't. */
uint64_t order_due_ms(const struct order *order);
/* Every 50 ms or so. */
void order_tick(struct order *order, uint64_t now_ms);
