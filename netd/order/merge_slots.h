/* Merge slots limit how many ordered reads merge at a time. The others wait, first come first
 * served. The module is pure.
 *
 * Long reads share their memory, and with too small a share a read asks for tiny chunks and reads
 * its events twice. A merge also asks its buckets several times: if it had to queue in the router
 * for each, one refusal would waste all the other replies. So while the router has a queue, all
 * reads wait here instead, and are refused here.
 *
 * A read that takes long gives up its slot and goes on, so that a slow one holds nobody up. */
#pragma once

#include "netd/order/base.h"
#include "netd/routing/impatience.h"

/* One read's slot. It begins zeroed. */
struct merge_slot {
    TAILQ_ENTRY(merge_slot) link;
    enum { SLOT_NONE, SLOT_AWAITED, SLOT_TAKEN, SLOT_REFUSED } state;
    uint64_t asked_ms, taken_ms;
    struct order_waiter *waiter;
};

/* The struct must not move in memory. */
struct merge_slots {
    struct order_base *base;
    TAILQ_HEAD(, merge_slot) taken, awaited; /* The oldest is first. */
    uint32_t taken_count, count;
    /* Slots count as scarce until then, because the router had a queue. */
    uint64_t scarce_until_ms;
    struct impatience impatience;
};

void merge_slots_init(struct merge_slots *slots, struct order_base *base);
/* Returns true if even short reads need a slot. */
bool merge_slots_are_scarce(const struct merge_slots *slots);
/* Queues for a slot. The waiter is woken when it has one, or is refused. */
void merge_slots_ask(struct merge_slots *slots, struct merge_slot *slot,
                     struct order_waiter *waiter);
/* Gives the slot up, in any state. is_answered is false if the client has given up. */
void merge_slots_leave(struct merge_slots *slots, struct merge_slot *slot, bool is_answered);
void merge_slots_tick(struct merge_slots *slots);
/* Returns how long the oldest queued read has waited. */
uint64_t merge_slots_wait_ms(const struct merge_slots *slots);
