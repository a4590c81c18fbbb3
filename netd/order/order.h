/* The global order over the events of all buckets, as one netd's readers see it. This struct joins
 * the modules of the folder, and reader.h is their interface. The module is pure. */
#pragma once

#include "netd/order/live.h"
#include "netd/order/merge_slots.h"
#include "netd/order/merged_scan.h"
#include "proto/gaps.h"

#define ORDER_PAUSED_MAX 8U

/* The struct must not move in memory. */
struct order {
    struct order_base base;
    struct promises *promises;
    struct live *live;
    struct merge_slots slots;
    struct merged_scan *paused[ORDER_PAUSED_MAX]; /* scans between two pages; NULL: a free slot */
    struct gaps gaps;             /* ranges in which filtered readers have found nothing */
    struct order_waiters ticking; /* The next order_tick wakes these. */
};

void order_init(struct order *order, struct router *router, const struct config *config,
                uint64_t now_ms);
/* Call it before the router is freed. All readers must have ended. */
void order_release(struct order *order);

/* Returns a paused scan that fits, or else a new one. */
struct merged_scan *order_open_scan(struct order *order, struct order_range range,
                                    struct span filter, uint64_t omit, enum consistency consistency,
                                    struct order_waiter *waiter);
/* Takes ownership of the scan, and may keep it for its client's next page. */
void order_pause_scan(struct order *order, struct merged_scan *scan);

/* Makes the next order_run wake the waiter. */
void order_wake(struct order *order, struct order_waiter *waiter);
/* Wakes the waiters that can continue. Call it before the router's flush. */
void order_run(struct order *order, uint64_t now_ms);
bool order_has_work(const struct order *order);
/* Returns when order_run must be called even if nothing else happens, or 0. */
uint64_t order_due_ms(const struct order *order);
/* Call it about every 50 ms. */
void order_tick(struct order *order, uint64_t now_ms);
