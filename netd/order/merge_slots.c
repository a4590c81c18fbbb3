/* A semaphore with a FIFO queue and an adaptive number of slots. A read is AWAITED, and then either
 * TAKEN or REFUSED; in both cases its waiter is woken. At each tick:
 *
 * 1. If the router has a queue of reads, the slots shrink to 3/4 of those in use, and count as
 *    *scarce* for a while. If its flow control would allow more reads, they grow by one, up to
 *    SLOTS_MAX.
 * 2. A read that has held its slot for too long loses it, but goes on.
 * 3. A read that has waited too long is refused, by the policy for load shedding
 *    (routing/impatience.c).
 *
 * There is always at least one slot, and step 2 frees each, so no read waits for ever. Slots affect
 * only when a read runs, never what it returns. */
#include "netd/order/merge_slots.h"

#define SLOTS_MAX 32U
/* Step 2 takes a slot back after TAKEN_MS_MAX, or after SCARCE_TAKEN_MS_MAX while slots are
 * scarce. */
#define TAKEN_MS_MAX        100U
#define SCARCE_TAKEN_MS_MAX 1000U
#define SCARCE_MS           2000U

static void vacate(struct merge_slots *slots, struct merge_slot *slot);
static void refuse_late(struct merge_slots *slots);
static void let_in(struct merge_slots *slots);

void merge_slots_init(struct merge_slots *slots, struct order_base *base)
{
    *slots = (struct merge_slots){.base = base, .count = SLOTS_MAX};
    TAILQ_INIT(&slots->taken);
    TAILQ_INIT(&slots->awaited);
}

bool merge_slots_are_scarce(const struct merge_slots *slots)
{
    return slots->base->now_ms < slots->scarce_until_ms;
}

void merge_slots_ask(struct merge_slots *slots, struct merge_slot *slot,
                     struct order_waiter *waiter)
{
    *slot = (struct merge_slot){
        .state = SLOT_AWAITED, .asked_ms = slots->base->now_ms, .waiter = waiter};
    TAILQ_INSERT_TAIL(&slots->awaited, slot, link);
    let_in(slots);
}

void merge_slots_leave(struct merge_slots *slots, struct merge_slot *slot, bool is_answered)
{
    const uint64_t now_ms = slots->base->now_ms;
    if (slot->waiter == NULL || slot->state == SLOT_REFUSED)
        return;
    if (is_answered)
        impatience_on_answer(&slots->impatience, now_ms - slot->taken_ms);
    else if (!TAILQ_EMPTY(&slots->awaited))
        impatience_on_given_up(&slots->impatience, now_ms - slot->asked_ms);
    vacate(slots, slot);
    let_in(slots);
}

void merge_slots_tick(struct merge_slots *slots)
{
    const uint64_t now_ms = slots->base->now_ms;
    if (router_get_waits(slots->base->router).reads_ms > 0) {
        slots->scarce_until_ms = now_ms + SCARCE_MS;
        slots->count = (uint32_t)max_u64(min_u64(slots->count, slots->taken_count) * 3 / 4, 1);
    } else if (!router_lacks_credit(slots->base->router)) {
        slots->count += slots->count < SLOTS_MAX;
    }
    if (merge_slots_are_scarce(slots) && !TAILQ_EMPTY(&slots->awaited))
        slots->scarce_until_ms = now_ms + SCARCE_MS;
    const uint64_t ms_max = merge_slots_are_scarce(slots) ? SCARCE_TAKEN_MS_MAX : TAKEN_MS_MAX;
    for (struct merge_slot *slot;
         (slot = TAILQ_FIRST(&slots->taken)) != NULL && now_ms >= slot->taken_ms + ms_max;)
        vacate(slots, slot);
    impatience_tick(&slots->impatience, false, now_ms);
    refuse_late(slots);
    let_in(slots);
}

uint64_t merge_slots_wait_ms(const struct merge_slots *slots)
{
    const struct merge_slot *first = TAILQ_FIRST(&slots->awaited);
    return first != NULL ? slots->base->now_ms - first->asked_ms : 0;
}

static void vacate(struct merge_slots *slots, struct merge_slot *slot)
{
    if (slot->state == SLOT_AWAITED)
        TAILQ_REMOVE(&slots->awaited, slot, link);
    if (slot->state == SLOT_TAKEN) {
        TAILQ_REMOVE(&slots->taken, slot, link);
        slots->taken_count--;
    }
    slot->state = SLOT_NONE;
}

static void refuse_late(struct merge_slots *slots)
{
    const uint64_t timeout_ms = slots->base->timeout_ms;
    for (uint64_t waited_ms; (waited_ms = merge_slots_wait_ms(slots)) > 0;) {
        const uint64_t left_ms = timeout_ms - min_u64(waited_ms, timeout_ms);
        if (impatience_judge(&slots->impatience, waited_ms, left_ms) == WAIT_GOES_ON)
            return;
        struct merge_slot *slot = TAILQ_FIRST(&slots->awaited);
        vacate(slots, slot);
        slot->state = SLOT_REFUSED;
        order_waiter_join(slot->waiter, &slots->base->ready);
    }
}

static void let_in(struct merge_slots *slots)
{
    for (struct merge_slot *slot;
         slots->taken_count < slots->count && (slot = TAILQ_FIRST(&slots->awaited)) != NULL;) {
        TAILQ_REMOVE(&slots->awaited, slot, link);
        TAILQ_INSERT_TAIL(&slots->taken, slot, link);
        slots->taken_count++;
        slot->state = SLOT_TAKEN;
        slot->taken_ms = slots->base->now_ms;
        order_waiter_join(slot->waiter, &slots->base->ready);
    }
}
