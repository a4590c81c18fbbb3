/* Merge slots ("places") limit how many ordered reads merge at a time. The others wait, first come
 * first served. The module is pure.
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
struct place {
    TAILQ_ENTRY(place) link;
    enum { PLACE_NONE, PLACE_AWAITED, PLACE_TAKEN, PLACE_REFUSED } state;
    uint64_t asked_ms, taken_ms;
    struct order_waiter *waiter;
};

/* The struct must not move in memory. */
struct places {
    struct order_base *base;
    TAILQ_HEAD(, place) taken, awaited; /* The oldest is first. */
    uint32_t taken_count, count;
    /* Slots count as scarce until then, because the router had a queue. */
    uint64_t scarce_until_ms;
    struct impatience impatience;
};

void places_init(struct places *places, struct order_base *base);
/* Returns true if even short reads need a slot. */
bool places_are_scarce(const struct places *places);
/* Queues for a slot. The waiter is woken when it has one, or is refused. */
void places_ask(struct places *places, struct place *place, struct order_waiter *waiter);
/* Gives the slot up, in any state. is_answered is false if the client has given up. */
void places_leave(struct places *places, struct place *place, bool is_answered);
void places_tick(struct places *places);
/* Returns how long the oldest queued read has waited. */
uint64_t places_wait_ms(const struct places *places);
