/* Merge slots ("places"): only so many reads merge at a time. The others wait, first come first
 * served. Pure.
 *
 * Long reads share their memory, and with too small a share a read asks for tiny chunks and reads
 * its events twice. And a merge asks its buckets several times: if it had to queue in the router
 * for each, one refusal would waste all the other answers. So while the router has a queue, all
 * reads wait here instead, and are refused here.
 *
 * A read that takes long gives up its place and goes on, so that a slow one holds nobody up. */
#pragma once

#include "netd/order/base.h"
#include "netd/routing/impatience.h"

/* Zeroed at first. */
struct place {
    TAILQ_ENTRY(place) link;
    enum { PLACE_NONE, PLACE_AWAITED, PLACE_TAKEN, PLACE_REFUSED } state;
    uint64_t asked_ms, taken_ms;
    struct order_waiter *waiter;
};

/* It must not move. */
struct places {
    struct order_base *base;
    TAILQ_HEAD(, place) taken, awaited; /* the oldest first */
    uint32_t taken_count, count;
    uint64_t scarce_until_ms; /* the router has had a queue not long ago */
    struct impatience impatience;
};

void places_init(struct places *places, struct order_base *base);
/* Short reads need one, too. */
bool places_are_scarce(const struct places *places);
/* The waiter is woken when it has one, or is refused. */
void places_ask(struct places *places, struct place *place, struct order_waiter *waiter);
/* In any state. is_answered: else its client has given up. */
void places_leave(struct places *places, struct place *place, bool is_answered);
void places_tick(struct places *places);
/* Of the read that has waited longest. */
uint64_t places_wait_ms(const struct places *places);
