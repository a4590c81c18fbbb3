/* Finds what one bucket's archive has lost, records it for the operator (plan->finding), and plans
 * uploading it again from the log.
 *
 * A listing shows a loss if it has fewer entries than the last one had, or if a new leader finds a
 * gap. Such a listing is made twice, because one in pages may miss both a merged object and the
 * objects that it replaces. plan.c then fills the gap, or ships the end again.
 *
 * An object that is listed, but that a restore can't use, is damaged. The listing tells that of
 * objects in a cold storage class, and scrub.c of the others. Its entries are uploaded as an object
 * of higher rank, which covers it, and maintenance.c then deletes it.
 *
 * Invariants:
 * 1. A damaged object counts for nothing: not for the cut at which a restore can end, and not as
 *    the cover of another.
 * 2. Entries that have gone cold are uploaded again at most once in COLD_LISTS listing periods,
 *    since the storage's lifecycle rule that has moved them will also move their new objects. */
#include "archived/core/internal.h"

#define COLD_LISTS 24

static void set_damage(struct listed *object, enum damage damage)
{
    object->damage = damage;
    object->usable_idx = damage == DAMAGE_NONE ? object->name.last : 0;
}

uint64_t repair_listed_idx(const struct listing *listing)
{
    uint64_t idx = 0;
    for (size_t i = 0; i < listing_count(listing); i++) {
        const struct listed *object = listing_at(listing, i);
        if (object->name.after <= idx && object->owner != OWNER_FOREIGN)
            idx = max_u64(idx, object->name.last);
    }
    return idx;
}

bool repair_accepts_listing(struct plan *plan, const struct listing *listing, int64_t now_ms)
{
    const size_t count = listing_count(listing);
    const uint64_t idx = repair_listed_idx(listing);
    const size_t next = listing_first_from(listing, idx + 1);
    const uint64_t known_idx = repair_listed_idx(&plan->listing);
    const bool has_loss = idx < known_idx || (plan->state == PLAN_UNLISTED && next < count);
    plan->suspects_loss = has_loss && !plan->suspects_loss;
    if (has_loss && !plan->suspects_loss)
        plan->finding = (struct finding){
            .damage = DAMAGE_MISSING,
            .is_gap = true,
            .is_total = count == 0,
            .object = {.after = idx,
                       .last = next < count ? listing_at(listing, next)->name.after : known_idx},
            .found_ms = now_ms};
    return !plan->suspects_loss;
}

void repair_carry_over(struct listed *object, const struct listed *known)
{
    object->awaits_scrub = known->awaits_scrub;
    set_damage(object, known->is_cold && !object->is_cold ? DAMAGE_NONE : known->damage);
}

void repair_on_listed(struct plan *plan, int64_t now_ms)
{
    for (size_t i = 0; i < listing_count(&plan->listing); i++) {
        struct listed *object = listing_at(&plan->listing, i);
        if (object->is_cold)
            repair_on_verdict(plan, object, DAMAGE_COLD, now_ms);
    }
}

/* A missing object that higher ones cover is no loss: its deletion may have lost its reply. */
void repair_on_verdict(struct plan *plan, struct listed *object, enum damage damage, int64_t now_ms)
{
    const bool is_needed = maintenance_uncovered_from(&plan->listing, object) < object->name.last ||
                           object == listing_latest_cut(&plan->listing, UINT64_MAX);
    if (damage != DAMAGE_NONE && damage != object->damage &&
        (damage != DAMAGE_MISSING || is_needed))
        plan->finding =
            (struct finding){.damage = damage, .object = object->name, .found_ms = now_ms};
    set_damage(object, object->is_cold ? DAMAGE_COLD : damage);
}

/* Returns the highest number of a cold object that has the entry after idx. One whose deletion is
 * refused or delayed is still there when its replacement has gone cold too. */
static uint64_t highest_cold_number(const struct listing *listing, uint64_t idx)
{
    const size_t end = listing_first_from(listing, idx + 1);
    uint64_t number = 0;
    for (size_t i = listing_first_reaching(listing, idx); i < end; i++) {
        const struct listed *object = listing_at(listing, i);
        if (object->damage == DAMAGE_COLD && object->name.last > idx)
            number = max_u64(number, object->name.number);
    }
    return number;
}

/* An empty object needs no repair: the next cycle of shipping finds its cut missing, and ships it
 * again. */
bool repair_step(struct plan *plan, struct step *step)
{
    const struct listing *listing = &plan->listing;
    for (size_t i = 0; i < listing_count(listing) && !plan->rewrites_wait; i++) {
        const struct listed *object = listing_at(listing, i);
        if (object->damage == DAMAGE_NONE || object->owner != OWNER_THIS_LOG)
            continue;
        const uint64_t after = maintenance_uncovered_from(listing, object);
        if (after >= object->name.last)
            continue;
        if (object->damage == DAMAGE_COLD &&
            highest_cold_number(listing, after) > plan->cold_number) {
            if (!step_is_due(step, plan->cold_until_ms))
                continue;
            plan->cold_number = plan->number;
            plan->cold_until_ms = step->begun_ms + (COLD_LISTS * (int64_t)plan->config.list_ms);
        }
        step->level = object->name.level;
        return step_propose(step, STEP_WRITE, after, object->name.last);
    }
    return false;
}
