/* Limits how many reads in the global order merge the buckets' logs at a time, because each needs
 * memory and several requests to every bucket. It is a semaphore with a FIFO queue and an adaptive
 * number of slots ("places"). A read is AWAITED, and then either TAKEN or REFUSED; in both cases
 * its waiter is woken. At each tick:
 *
 * 1. If the router has a queue of reads, the slots shrink to 3/4 of those in use, and count as
 *    *scarce* for a while. If its flow control would allow more reads, they grow by one, up to
 *    PLACES_MAX.
 * 2. A read that has held its slot for too long loses it, but goes on.
 * 3. A read that has waited too long is refused, by the policy for load shedding
 *    (routing/impatience.c).
 *
 * There is always at least one slot, and step 2 frees each, so no read waits for ever. Slots affect
 * only when a read runs, never what it returns. */
#include "netd/order/places.h"

#define PLACES_MAX 32U
/* Step 2 takes a slot back after TAKEN_MS_MAX, or after SCARCE_TAKEN_MS_MAX while slots are
 * scarce. */
#define TAKEN_MS_MAX        100U
#define SCARCE_TAKEN_MS_MAX 1000U
#define SCARCE_MS           2000U

static void vacate(struct places *places, struct place *place);
static void refuse_late(struct places *places);
static void let_in(struct places *places);

void places_init(struct places *places, struct order_base *base)
{
    *places = (struct places){.base = base, .count = PLACES_MAX};
    TAILQ_INIT(&places->taken);
    TAILQ_INIT(&places->awaited);
}

bool places_are_scarce(const struct places *places)
{
    return places->base->now_ms < places->scarce_until_ms;
}

void places_ask(struct places *places, struct place *place, struct order_waiter *waiter)
{
    *place =
        (struct place){.state = PLACE_AWAITED, .asked_ms = places->base->now_ms, .waiter = waiter};
    TAILQ_INSERT_TAIL(&places->awaited, place, link);
    let_in(places);
}

void places_leave(struct places *places, struct place *place, bool is_answered)
{
    const uint64_t now_ms = places->base->now_ms;
    if (place->waiter == NULL || place->state == PLACE_REFUSED)
        return;
    if (is_answered)
        impatience_on_answer(&places->impatience, now_ms - place->taken_ms);
    else if (!TAILQ_EMPTY(&places->awaited))
        impatience_on_given_up(&places->impatience, now_ms - place->asked_ms);
    vacate(places, place);
    let_in(places);
}

void places_tick(struct places *places)
{
    const uint64_t now_ms = places->base->now_ms;
    if (router_get_waits(places->base->router).reads_ms > 0) {
        places->scarce_until_ms = now_ms + SCARCE_MS;
        places->count = (uint32_t)max_u64(min_u64(places->count, places->taken_count) * 3 / 4, 1);
    } else if (!router_lacks_credit(places->base->router)) {
        places->count += places->count < PLACES_MAX;
    }
    if (places_are_scarce(places) && !TAILQ_EMPTY(&places->awaited))
        places->scarce_until_ms = now_ms + SCARCE_MS;
    const uint64_t ms_max = places_are_scarce(places) ? SCARCE_TAKEN_MS_MAX : TAKEN_MS_MAX;
    for (struct place *place;
         (place = TAILQ_FIRST(&places->taken)) != NULL && now_ms >= place->taken_ms + ms_max;)
        vacate(places, place);
    impatience_tick(&places->impatience, false, now_ms);
    refuse_late(places);
    let_in(places);
}

uint64_t places_wait_ms(const struct places *places)
{
    const struct place *first = TAILQ_FIRST(&places->awaited);
    return first != NULL ? places->base->now_ms - first->asked_ms : 0;
}

static void vacate(struct places *places, struct place *place)
{
    if (place->state == PLACE_AWAITED)
        TAILQ_REMOVE(&places->awaited, place, link);
    if (place->state == PLACE_TAKEN) {
        TAILQ_REMOVE(&places->taken, place, link);
        places->taken_count--;
    }
    place->state = PLACE_NONE;
}

static void refuse_late(struct places *places)
{
    const uint64_t timeout_ms = places->base->timeout_ms;
    for (uint64_t waited_ms; (waited_ms = places_wait_ms(places)) > 0;) {
        const uint64_t left_ms = timeout_ms - min_u64(waited_ms, timeout_ms);
        if (impatience_judge(&places->impatience, waited_ms, left_ms) == WAIT_GOES_ON)
            return;
        struct place *place = TAILQ_FIRST(&places->awaited);
        vacate(places, place);
        place->state = PLACE_REFUSED;
        order_waiter_join(place->waiter, &places->base->ready);
    }
}

static void let_in(struct places *places)
{
    for (struct place *place;
         places->taken_count < places->count && (place = TAILQ_FIRST(&places->awaited)) != NULL;) {
        TAILQ_REMOVE(&places->awaited, place, link);
        TAILQ_INSERT_TAIL(&places->taken, place, link);
        places->taken_count++;
        place->state = PLACE_TAKEN;
        place->taken_ms = places->base->now_ms;
        order_waiter_join(place->waiter, &places->base->ready);
    }
}
