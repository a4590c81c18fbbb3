/* Limits for clients that haven't logged in. */
#include "netd/clients/strangers.h"

#include <xxhash.h>

#include "common/assert.h"

/* The longest turn that counts in full. */
#define TURN_MS_MAX 100u
#define MINUTE_MS   60000u

void strangers_init(struct strangers *strangers, uint64_t clients_max, uint64_t hash_seed,
                    uint64_t now_ms)
{
    *strangers = (struct strangers){
        .count_max = max_u64(clients_max / 2, 1),
        .lingerers_max = max_u64(clients_max / 10, 1),
        .hash_seed = hash_seed,
        .ticked_ms = now_ms,
        .clock_ms = MINUTE_MS,
    };
    TAILQ_INIT(&strangers->fresh);
    TAILQ_INIT(&strangers->lingerers);
    TAILQ_INIT(&strangers->refusals);
    for (unsigned i = 0; i < STRANGER_SLOTS; i++)
        TAILQ_INIT(&strangers->slots[i].lingerers);
}

void stranger_init(const struct strangers *strangers, struct stranger *stranger,
                   struct span machine)
{
    uint64_t hash = XXH3_64bits_withSeed(machine.ptr, machine.len, strangers->hash_seed);
    *stranger = (struct stranger){.slot = (uint32_t)(hash % STRANGER_SLOTS)};
}

void strangers_add(struct strangers *strangers, struct stranger *stranger)
{
    ASSERT(!stranger->counted);
    stranger->counted = true;
    stranger->lingers = false;
    stranger->since_ms = strangers->clock_ms;
    TAILQ_INSERT_TAIL(&strangers->fresh, stranger, by_age);
    strangers->count++;
}

void strangers_admit(struct strangers *strangers, struct stranger *stranger)
{
    if (!stranger->counted)
        return;
    stranger->counted = false;
    strangers->count--;
    if (!stranger->lingers) {
        TAILQ_REMOVE(&strangers->fresh, stranger, by_age);
        return;
    }
    struct stranger_slot *slot = &strangers->slots[stranger->slot];
    TAILQ_REMOVE(&strangers->lingerers, stranger, by_age);
    TAILQ_REMOVE(&slot->lingerers, stranger, by_slot);
    strangers->lingerer_count--;
    slot->count--;
}

void strangers_renew(struct strangers *strangers, struct stranger *stranger)
{
    if (!stranger->counted)
        return;
    strangers_admit(strangers, stranger);
    strangers_add(strangers, stranger);
}

void strangers_remove(struct strangers *strangers, struct stranger *stranger)
{
    strangers_admit(strangers, stranger);
    if (stranger->waits)
        TAILQ_REMOVE(&strangers->refusals, stranger, by_refusal);
    stranger->waits = false;
}

void strangers_tick(struct strangers *strangers, uint64_t now_ms)
{
    strangers->clock_ms += min_u64(now_ms - strangers->ticked_ms, TURN_MS_MAX);
    strangers->ticked_ms = now_ms;
}

static uint64_t age_of(const struct strangers *strangers, const struct stranger *stranger)
{
    return strangers->clock_ms - stranger->since_ms;
}

struct stranger *strangers_surplus(struct strangers *strangers)
{
    struct stranger *next;
    while ((next = TAILQ_FIRST(&strangers->fresh)) != NULL &&
           age_of(strangers, next) >= LINGER_MS) {
        struct stranger_slot *slot = &strangers->slots[next->slot];
        TAILQ_REMOVE(&strangers->fresh, next, by_age);
        TAILQ_INSERT_TAIL(&strangers->lingerers, next, by_age);
        TAILQ_INSERT_TAIL(&slot->lingerers, next, by_slot);
        next->lingers = true;
        strangers->lingerer_count++;
        if (++slot->count > LINGERERS_OF_ADDRESS_MAX)
            return TAILQ_FIRST(&slot->lingerers);
    }
    struct stranger *oldest = TAILQ_FIRST(&strangers->lingerers);
    if (oldest == NULL)
        oldest = next;
    bool surplus = strangers->count > strangers->count_max ||
                   strangers->lingerer_count > strangers->lingerers_max ||
                   (oldest != NULL && age_of(strangers, oldest) >= STRANGER_MS);
    return surplus ? oldest : NULL;
}

enum surplus stranger_surplus(const struct strangers *strangers, const struct stranger *stranger)
{
    if (age_of(strangers, stranger) >= STRANGER_MS)
        return SURPLUS_LATE;
    bool crowded = strangers->slots[stranger->slot].count > LINGERERS_OF_ADDRESS_MAX;
    return crowded ? SURPLUS_OF_ADDRESS : SURPLUS_OF_ALL;
}

bool strangers_wrong_password(struct strangers *strangers, struct stranger *stranger)
{
    struct stranger_slot *slot = &strangers->slots[stranger->slot];
    ASSERT(!stranger->waits);
    if (strangers->clock_ms - slot->wrong_since_ms >= MINUTE_MS) {
        slot->wrong_since_ms = strangers->clock_ms;
        slot->wrong = 0;
    }
    if (++slot->wrong <= WRONG_PASSWORDS_MAX)
        return false;
    stranger->waits = true;
    stranger->refuse_at_ms = strangers->clock_ms + REFUSAL_MS;
    TAILQ_INSERT_TAIL(&strangers->refusals, stranger, by_refusal);
    return true;
}

struct stranger *strangers_refusal_due(struct strangers *strangers)
{
    struct stranger *next = TAILQ_FIRST(&strangers->refusals);
    if (next == NULL || next->refuse_at_ms > strangers->clock_ms)
        return NULL;
    TAILQ_REMOVE(&strangers->refusals, next, by_refusal);
    next->waits = false;
    return next;
}
