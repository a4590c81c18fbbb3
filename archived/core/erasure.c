/* Proves that erased content has left the archive. Let E be the entry up to which all replicas have
 * compacted.
 *
 * 1. upkeep.c replaces each object that has content which the entries up to E erase.
 * 2. The planner lists the objects. That listing must begin after E was known, and after all
 *    uploads without a reply have ended: those of this leader, and those of earlier ones.
 * 3. It checks that the storage keeps no other generation, and no old versions without a limit.
 * 4. If each listed object is clean up to E, it writes a marker for E. An object is known to be
 *    clean by its name, by a comparison with the log, or by an earlier marker.
 * 5. When the marker is keeps_ms old, the erasures up to E are confirmed, and lower markers go.
 *
 * Invariants:
 * 1. A marker never claims more than the listing of step 2 has shown.
 * 2. The highest marker that is old enough is never deleted.
 * 3. No erasure is confirmed while a listed object may have its content, whatever markers say. */
#include "archived/core/internal.h"

/* An operator removes what a retention check finds, and then waits for the next one. They are so
 * many times in_flight_ms_max apart. */
#define RETENTION_CHECK_PERIODS 5

static uint64_t clean_idx_of_all(const struct plan *plan);
static uint64_t marked_idx(const struct plan *plan, int64_t stored_by_ms);

static size_t marker_count(const struct plan *plan)
{
    return BUF_COUNT(struct listed_marker, &plan->listing.markers);
}

static struct listed_marker *marker_at(const struct plan *plan, size_t i)
{
    return &BUF_ITEMS(struct listed_marker, &plan->listing.markers)[i];
}

/* An entry erases only what stands before it. */
uint64_t erasure_clean_idx(const struct listed *object)
{
    const struct object_name *name = &object->name;
    if (object_is_empty(name))
        return UINT64_MAX;
    return max_u64(name->after, max_u64(name->erased_idx, object->clean_idx));
}

void erasure_on_listed(struct plan *plan, const struct step *step)
{
    plan->listed_erased_idx =
        plan->listed_from_ms >= plan->in_flight_until_ms ? step->erased_idx : 0;
    if (plan->retention_check == RETENTION_CHECKED)
        plan->retention_check = RETENTION_OUTDATED;
    if (plan->listed_from_ms < plan->in_flight_until_ms && plan->state == PLAN_JOINED)
        plan->list_at_ms = plan->in_flight_until_ms;
    for (size_t k = 0; k < marker_count(plan); k++) {
        const struct listed_marker *marker = marker_at(plan, k);
        const int64_t seen_by_ms =
            marker->stored_ms - (int64_t)(marker->name.listed_ms + plan->config.in_flight_ms_max);
        for (size_t i = 0; i < listing_count(&plan->listing); i++) {
            struct listed *object = listing_at(&plan->listing, i);
            if (object->stored_ms < seen_by_ms)
                object->clean_idx = max_u64(object->clean_idx, marker->name.erased_idx);
        }
    }
}

bool erasure_step(struct plan *plan, struct step *step)
{
    const int64_t now_ms = step->begun_ms;
    const int64_t check_ms = plan->retention_checked_ms +
                             (RETENTION_CHECK_PERIODS * (int64_t)plan->config.in_flight_ms_max);
    const uint64_t clean_idx = min_u64(clean_idx_of_all(plan), plan->log.erased_idx);
    const uint64_t marked = marked_idx(plan, INT64_MAX);
    if (plan->log.erased_idx == 0 && marked == 0)
        return false;
    if (clean_idx > max_u64(marked, plan->listed_erased_idx) &&
        step_is_due(step, plan->in_flight_until_ms))
        return step_propose(step, STEP_LIST, 0, 0);
    if (plan->retention_check != RETENTION_CHECKED ||
        (plan->kept != ARCHIVE_WAIT_NONE && step_is_due(step, check_ms)))
        return step_propose(step, STEP_CHECK_RETENTION, 0, 0);
    step->marker = (struct marker_name){.erased_idx = min_u64(clean_idx, plan->listed_erased_idx),
                                        .listed_ms = (uint64_t)(now_ms - plan->listed_from_ms)};
    if (step->marker.erased_idx > marked && plan->kept == ARCHIVE_WAIT_NONE) {
        ASSERT(plan->listed_from_ms >= plan->in_flight_until_ms);
        return step_propose(step, STEP_MARK, 0, 0);
    }
    return false;
}

/* The highest needless marker goes first, so one that can't be deleted doesn't keep later ones. */
bool erasure_unmark_step(struct plan *plan, struct step *step)
{
    const int64_t keeps_ms = (int64_t)plan->config.keeps_ms;
    const uint64_t confirmed = marked_idx(plan, step->begun_ms - keeps_ms);
    step->marker = (struct marker_name){0};
    for (size_t k = 0; k < marker_count(plan); k++) {
        const struct listed_marker *marker = marker_at(plan, k);
        (void)step_is_due(step, marker->stored_ms + keeps_ms);
        if (marker->name.erased_idx < confirmed &&
            marker->name.erased_idx > step->marker.erased_idx)
            step->marker = marker->name;
    }
    return step->marker.erased_idx != 0 && step_propose(step, STEP_UNMARK, 0, 0);
}

void plan_on_retention_checked(struct plan *plan, enum archive_wait kept, int64_t now_ms)
{
    plan->kept = kept;
    plan->retention_check = RETENTION_CHECKED;
    plan->retention_checked_ms = now_ms;
}

void plan_on_marked(struct plan *plan, const struct step *step, int64_t now_ms)
{
    const struct listed_marker marker = {step->marker, now_ms};
    BUF_PUSH(struct listed_marker, &plan->listing.markers, marker);
}

void plan_on_unmarked(struct plan *plan, const struct step *step)
{
    for (size_t k = marker_count(plan); k-- > 0;) {
        if (memcmp(&marker_at(plan, k)->name, &step->marker, sizeof step->marker) != 0)
            continue;
        *marker_at(plan, k) = *marker_at(plan, marker_count(plan) - 1);
        plan->listing.markers.len -= sizeof(struct listed_marker);
    }
}

void erasure_status(const struct plan *plan, int64_t now_ms, struct plan_status *status)
{
    const uint64_t confirmed = marked_idx(plan, now_ms - (int64_t)plan->config.keeps_ms);
    if (status->state != ARCHIVE_SHIPS) {
        status->waits = ARCHIVE_WAIT_DIVERGED;
        return;
    }
    if (plan->kept != ARCHIVE_WAIT_NONE) {
        status->waits = plan->kept;
        return;
    }
    if (plan->retention_check != RETENTION_UNCHECKED)
        status->erased_idx = min_u64(confirmed, clean_idx_of_all(plan));
    if (marked_idx(plan, INT64_MAX) > confirmed)
        status->waits = ARCHIVE_WAIT_STORAGE;
    for (size_t i = 0; i < listing_count(&plan->listing); i++) {
        const struct listed *object = listing_at(&plan->listing, i);
        if (object->content == CONTENT_DIFFERS && erasure_clean_idx(object) < plan->log.erased_idx)
            status->waits = ARCHIVE_WAIT_UNDO;
    }
}

/* Nothing is known of foreign objects. */
static uint64_t clean_idx_of_all(const struct plan *plan)
{
    uint64_t idx = UINT64_MAX;
    for (size_t i = 0; i < listing_count(&plan->listing); i++) {
        const struct listed *object = listing_at(&plan->listing, i);
        idx = min_u64(idx, object->lineage == LINEAGE_FOREIGN ? 0 : erasure_clean_idx(object));
    }
    return idx;
}

static uint64_t marked_idx(const struct plan *plan, int64_t stored_by_ms)
{
    uint64_t idx = 0;
    for (size_t k = 0; k < marker_count(plan); k++) {
        if (marker_at(plan, k)->stored_ms <= stored_by_ms)
            idx = max_u64(idx, marker_at(plan, k)->name.erased_idx);
    }
    return idx;
}
