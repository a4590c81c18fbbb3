/* Drives the modules of this folder. They move waiters to the list base.ready, and order_run wakes
 * those, in turn with the live hub's merges, until neither has anything left to do.
 *
 * The file also keeps up to ORDER_PAUSED_MAX scans between a client's pages. A paused scan is only
 * a cache: it is reused if it would give the same events as a new one, and a tick frees it once it
 * is no longer fresh. */
#include "netd/order/order.h"

void order_init(struct order *order, struct router *router, const struct config *config,
                uint64_t now_ms)
{
    *order = (struct order){.base = {.router = router,
                                     .bucket_count = config->bucket.count,
                                     .timeout_ms = config->network.request_timeout_ms,
                                     .now_ms = now_ms}};
    merge_slots_init(&order->slots, &order->base);
    gaps_init(&order->gaps, now_ms);
    order->promises = promises_new(&order->base);
    order->live = live_new(&order->base, order->promises);
}

void order_release(struct order *order)
{
    for (unsigned i = 0; i < ORDER_PAUSED_MAX; i++)
        merged_scan_free(order->paused[i]);
    live_free(order->live);
    promises_free(order->promises);
    gaps_release(&order->gaps);
}

struct merged_scan *order_open_scan(struct order *order, struct order_range range,
                                    struct span filter, uint64_t omit, enum consistency consistency,
                                    struct order_waiter *waiter)
{
    for (unsigned i = 0; i < ORDER_PAUSED_MAX; i++) {
        struct merged_scan *scan = order->paused[i];
        if (scan != NULL && merged_scan_resume(scan, range, filter, omit, consistency, waiter)) {
            order->paused[i] = NULL;
            return scan;
        }
    }
    return merged_scan_new(&order->base, order->promises, range, filter, omit, consistency, waiter);
}

/* No other scan is evicted for this one: with many clients, each would read ahead in vain. */
void order_pause_scan(struct order *order, struct merged_scan *scan)
{
    unsigned i = 0;
    while (i < ORDER_PAUSED_MAX && order->paused[i] != NULL)
        i++;
    if (i < ORDER_PAUSED_MAX && merged_scan_pause(scan))
        order->paused[i] = scan;
    else
        merged_scan_free(scan);
}

void order_wake(struct order *order, struct order_waiter *waiter)
{
    order_waiter_join(waiter, &order->base.ready);
}

void order_run(struct order *order, uint64_t now_ms)
{
    order->base.now_ms = now_ms;
    for (live_run(order->live); order_has_work(order); live_run(order->live)) {
        for (struct order_waiter *waiter; (waiter = LIST_FIRST(&order->base.ready)) != NULL;) {
            order_waiter_leave(waiter);
            waiter->wake(waiter->ctx);
        }
    }
}

bool order_has_work(const struct order *order)
{
    return !LIST_EMPTY(&order->base.ready);
}

uint64_t order_due_ms(const struct order *order)
{
    return live_due_ms(order->live);
}

void order_tick(struct order *order, uint64_t now_ms)
{
    order->base.now_ms = now_ms;
    live_tick(order->live);
    merge_slots_tick(&order->slots);
    for (unsigned i = 0; i < ORDER_PAUSED_MAX; i++) {
        if (order->paused[i] == NULL || merged_scan_is_fresh(order->paused[i]))
            continue;
        merged_scan_free(order->paused[i]);
        order->paused[i] = NULL;
    }
    order_waiters_move(&order->ticking, &order->base.ready, NULL);
}
