/* Lets only so many long reads merge at a time. They share their memory, and with too small a share
 * a read asks for tiny chunks and reads its events twice. The others wait, first come first served.
 *
 * A read that takes long gives up its place and goes on, so that a slow one holds nobody up. Pure.
 */
#pragma once

#include "netd/order/base.h"

/* Zeroed at first. */
struct place {
    TAILQ_ENTRY(place) link;
    enum { PLACE_NONE, PLACE_AWAITED, PLACE_TAKEN } state;
    uint64_t since_ms;
    struct order_waiter *waiter;
};

/* It must not move. */
struct places {
    struct order_base *base;
    TAILQ_HEAD(, place) taken, awaited; /* the oldest first */
    uint32_t taken_count;
};

void places_init(struct places *places, struct order_base *base);
/* The waiter is woken when it has one. */
void places_ask(struct places *places, struct place *place, struct order_waiter *waiter);
/* In any state. */
void places_leave(struct places *places, struct place *place);
void places_tick(struct places *places);
/* Of the read that has waited longest. */
uint64_t places_wait_ms(const struct places *places);
