/* See places.h. */
#include "netd/order/places.h"

#define PLACES_MAX   32U
#define TAKEN_MS_MAX 100U

static void let_in(struct places *places);

void places_init(struct places *places, struct order_base *base)
{
    *places = (struct places){.base = base};
    TAILQ_INIT(&places->taken);
    TAILQ_INIT(&places->awaited);
}

void places_ask(struct places *places, struct place *place, struct order_waiter *waiter)
{
    *place =
        (struct place){.state = PLACE_AWAITED, .since_ms = places->base->now_ms, .waiter = waiter};
    TAILQ_INSERT_TAIL(&places->awaited, place, link);
    let_in(places);
}

void places_leave(struct places *places, struct place *place)
{
    if (place->state == PLACE_AWAITED)
        TAILQ_REMOVE(&places->awaited, place, link);
    if (place->state == PLACE_TAKEN) {
        TAILQ_REMOVE(&places->taken, place, link);
        places->taken_count--;
        let_in(places);
    }
    place->state = PLACE_NONE;
}

void places_tick(struct places *places)
{
    for (struct place *place; (place = TAILQ_FIRST(&places->taken)) != NULL &&
                              places->base->now_ms >= place->since_ms + TAKEN_MS_MAX;)
        places_leave(places, place);
}

uint64_t places_wait_ms(const struct places *places)
{
    const struct place *first = TAILQ_FIRST(&places->awaited);
    return first != NULL ? places->base->now_ms - first->since_ms : 0;
}

static void let_in(struct places *places)
{
    struct place *place = TAILQ_FIRST(&places->awaited);
    if (place == NULL || places->taken_count == PLACES_MAX)
        return;
    TAILQ_REMOVE(&places->awaited, place, link);
    TAILQ_INSERT_TAIL(&places->taken, place, link);
    places->taken_count++;
    place->state = PLACE_TAKEN;
    place->since_ms = places->base->now_ms;
    order_waiter_join(place->waiter, &places->base->ready);
}
