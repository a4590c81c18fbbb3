/* Proves that erased content has left one bucket's archive, as a part of the planner. plan->kept is
 * what step 3 has found: nothing (NONE), another GENERATION, VERSIONING, or no answer about
 * versions (DENIED).
 *
 * Let E, plan->log.erased_idx, be the entry up to which all replicas have compacted.
 *
 * 1. maintenance.c replaces each object that has content which the entries up to E erase.
 * 2. The planner lists the objects. That listing must begin after E was known, and after all
 *    uploads without a reply have ended: those of this leader, and those of earlier ones.
 * 3. It checks that the storage keeps no other generation, and whether it keeps old versions.
 * 4. If each listed object is clean up to E, it writes a marker for E. An object is known to be
 *    clean by its name, by a comparison with the log, or by an earlier marker.
 * 5. When the marker is keeps_ms old, it scans the storage's old versions (versions.c), and waits
 *    until those that may have the content have expired. If the storage doesn't list them, a
 *    keeps_ms above 0 is believed.
 * 6. The erasures up to E are confirmed, and lower markers go.
 *
 * Invariants:
 * 1. A marker never claims more than the listing of step 2 has shown.
 * 2. The highest confirmed marker is never deleted.
 * 3. No erasure is confirmed while a listed object may have its content, whatever markers say. */
#include "archived/core/internal.h"

/* An operator removes what a retention check finds, and then waits for the next one. So checks
 * repeat after this multiple of in_flight_ms_max, the time for which a request without a reply may
 * still take effect. */
#define RETENTION_CHECK_PERIODS 5
/* A scan pauses for one period between retention checks when it is blocked, and for each time that
 * it has passed this many delete markers. */
#define DELETIONS_PER_PERIOD 1000

static bool scan_step(struct plan *plan, struct step *step);
static uint64_t confirmed_idx(const struct plan *plan, int64_t now_ms);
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

/* Whether only the storage's versions can tell when a deleted object has gone, even without
 * keeps_ms. */
static bool needs_versions(const struct plan *plan)
{
    return plan->kept == ARCHIVE_WAIT_VERSIONING || plan->kept == ARCHIVE_WAIT_DENIED;
}

static bool asks_versions(const struct plan *plan)
{
    return plan->config.keeps_ms > 0 || needs_versions(plan);
}

/* Returns true if the retention check has found something that lets no proof succeed. */
static bool is_hopeless(const struct plan *plan)
{
    return needs_versions(plan) ? plan->versions.is_refused : plan->kept != ARCHIVE_WAIT_NONE;
}

static int64_t period_ms(const struct plan *plan)
{
    return RETENTION_CHECK_PERIODS * (int64_t)plan->config.in_flight_ms_max;
}

/* Takes back what the scan of versions has proven beyond the object's clean entry, because deleting
 * the object leaves an old version with its content. */
void erasure_on_object(struct plan *plan, const struct listed *object)
{
    struct version_proof *proof = &plan->versions;
    const uint64_t clean_idx = listed_clean_idx(object);
    proof->proven_idx = min_u64(proof->proven_idx, clean_idx);
    if (clean_idx < proof->scan.idx)
        proof->scan.idx = 0;
}

/* Step 2. Uploads without a reply may land until in_flight_until_ms, so a listing that began
 * earlier proves nothing, and is repeated then. An object that was stored before a marker's own
 * listing is as clean as that marker says. */
void erasure_on_listed(struct plan *plan, const struct step *step)
{
    plan->listed_erased_idx =
        plan->listed_from_ms >= plan->in_flight_until_ms ? step->erased_idx : 0;
    if (plan->retention_check == RETENTION_CHECKED)
        plan->retention_check = RETENTION_OUTDATED;
    if (plan->listed_from_ms < plan->in_flight_until_ms && plan->state == PLAN_JOINED)
        plan->list_at_ms = plan->in_flight_until_ms;
    for (size_t i = 0; i < listing_count(&plan->listing); i++) {
        struct listed *object = listing_at(&plan->listing, i);
        for (size_t k = 0; k < marker_count(plan); k++) {
            const struct listed_marker *marker = marker_at(plan, k);
            if (marker_has_seen(marker, object, plan->config.in_flight_ms_max))
                object->clean_idx = max_u64(object->clean_idx, marker->name.erased_idx);
        }
        erasure_on_object(plan, object);
    }
}

bool erasure_step(struct plan *plan, struct step *step)
{
    const int64_t now_ms = step->begun_ms;
    const int64_t check_ms = plan->retention_checked_ms + period_ms(plan);
    const uint64_t clean_idx = min_u64(clean_idx_of_all(plan), plan->log.erased_idx);
    const uint64_t marked = marked_idx(plan, INT64_MAX);
    if (plan->log.erased_idx == 0 && marked == 0)
        return false;
    if (clean_idx > max_u64(marked, plan->listed_erased_idx) &&
        step_is_due(step, plan->in_flight_until_ms))
        return step_propose(step, STEP_LIST, 0, 0);
    if (plan->retention_check != RETENTION_CHECKED ||
        (is_hopeless(plan) && step_is_due(step, check_ms)))
        return step_propose(step, STEP_CHECK_RETENTION, 0, 0);
    step->marker = (struct marker_name){.erased_idx = min_u64(clean_idx, plan->listed_erased_idx),
                                        .listed_ms = (uint64_t)(now_ms - plan->listed_from_ms)};
    if (step->marker.erased_idx > marked && !is_hopeless(plan)) {
        ASSERT(plan->listed_from_ms >= plan->in_flight_until_ms);
        return step_propose(step, STEP_MARK, 0, 0);
    }
    return scan_step(plan, step);
}

/* A scan shows nothing of an object that is deleted after the scan has passed its name, so all
 * listed ones must be clean. */
static bool scan_step(struct plan *plan, struct step *step)
{
    struct version_proof *proof = &plan->versions;
    if (!asks_versions(plan) || plan->kept == ARCHIVE_WAIT_GENERATION)
        return false;
    const uint64_t aged_idx = marked_idx(plan, step->begun_ms - (int64_t)plan->config.keeps_ms);
    const uint64_t idx = min_u64(aged_idx, clean_idx_of_all(plan));
    if (proof->scan.idx == 0 && idx > proof->proven_idx)
        proof->scan = (struct version_scan){.idx = idx};
    return proof->scan.idx != 0 && step_is_due(step, proof->resume_ms) &&
           step_propose(step, STEP_LIST_VERSIONS, 0, 0);
}

void plan_on_versions(struct plan *plan, struct version_page *page, const char *folder,
                      int64_t now_ms)
{
    struct version_proof *proof = &plan->versions;
    const struct version_rules rules = {folder, &plan->listing, plan->config.in_flight_ms_max,
                                        proof->proven_idx};
    /* A refusal doesn't make a version go that the scan has seen. */
    enum scan_state state = needs_versions(plan) || proof->is_blocked ? SCAN_BLOCKED : SCAN_DONE;
    uint64_t deletions = 0;
    if (proof->scan.idx == 0) /* The scan was given up meanwhile. */
        return;
    if (!page->is_refused)
        state = version_scan_take(&proof->scan, page, &rules, &deletions);
    proof->is_refused = page->is_refused;
    proof->is_blocked = state == SCAN_BLOCKED;
    proof->resume_ms = now_ms + (period_ms(plan) * (int64_t)deletions / DELETIONS_PER_PERIOD);
    if (state == SCAN_BLOCKED)
        proof->resume_ms = now_ms + period_ms(plan);
    if (state == SCAN_DONE) {
        proof->proven_idx = proof->scan.idx;
        proof->scan.idx = 0;
    }
}

/* The highest needless marker goes first, so one that can't be deleted doesn't keep later ones. */
bool erasure_unmark_step(struct plan *plan, struct step *step)
{
    const int64_t keeps_ms = (int64_t)plan->config.keeps_ms;
    const uint64_t confirmed = confirmed_idx(plan, step->begun_ms);
    uint64_t kept_idx = 0;
    for (size_t k = 0; k < marker_count(plan); k++) {
        if (marker_at(plan, k)->name.erased_idx <= confirmed)
            kept_idx = max_u64(kept_idx, marker_at(plan, k)->name.erased_idx);
    }
    step->marker = (struct marker_name){0};
    for (size_t k = 0; k < marker_count(plan); k++) {
        const struct listed_marker *marker = marker_at(plan, k);
        (void)step_is_due(step, marker->stored_ms + keeps_ms);
        if (marker->name.erased_idx < kept_idx && marker->name.erased_idx > step->marker.erased_idx)
            step->marker = marker->name;
    }
    return step->marker.erased_idx != 0 && step_propose(step, STEP_UNMARK, 0, 0);
}

void plan_on_retention_checked(struct plan *plan, enum archive_wait kept, int64_t now_ms)
{
    plan->kept = kept;
    if (kept == ARCHIVE_WAIT_GENERATION) /* Removing that generation will leave old versions. */
        plan->versions = (struct version_proof){0};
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
    const uint64_t confirmed = confirmed_idx(plan, now_ms);
    if (status->state != ARCHIVE_SHIPS) {
        status->waits = ARCHIVE_WAIT_DIVERGED;
        return;
    }
    if (is_hopeless(plan)) {
        status->waits = plan->kept;
        return;
    }
    if (plan->retention_check != RETENTION_UNCHECKED)
        status->erased_idx = min_u64(confirmed, clean_idx_of_all(plan));
    if (marked_idx(plan, INT64_MAX) > marked_idx(plan, now_ms - (int64_t)plan->config.keeps_ms))
        status->waits = ARCHIVE_WAIT_STORAGE;
    if (plan->versions.is_blocked && plan->versions.scan.idx != 0)
        status->waits = ARCHIVE_WAIT_EXPIRY;
    for (size_t i = 0; i < listing_count(&plan->listing); i++) {
        const struct listed *object = listing_at(&plan->listing, i);
        if (object->content == CONTENT_DIFFERS && listed_clean_idx(object) < plan->log.erased_idx)
            status->waits = ARCHIVE_WAIT_UNDO;
    }
}

static uint64_t confirmed_idx(const struct plan *plan, int64_t now_ms)
{
    const uint64_t aged_idx = marked_idx(plan, now_ms - (int64_t)plan->config.keeps_ms);
    return asks_versions(plan) ? min_u64(aged_idx, plan->versions.proven_idx) : aged_idx;
}

/* Returns the entry up to which all listed objects are clean. A foreign object makes that 0,
 * because nothing is known of it. */
static uint64_t clean_idx_of_all(const struct plan *plan)
{
    uint64_t idx = UINT64_MAX;
    for (size_t i = 0; i < listing_count(&plan->listing); i++) {
        const struct listed *object = listing_at(&plan->listing, i);
        idx = min_u64(idx, object->owner == OWNER_FOREIGN ? 0 : listed_clean_idx(object));
    }
    return idx;
}

/* Returns the entry of the highest marker that was stored by this time, or 0. */
static uint64_t marked_idx(const struct plan *plan, int64_t stored_by_ms)
{
    uint64_t idx = 0;
    for (size_t k = 0; k < marker_count(plan); k++) {
        if (marker_at(plan, k)->stored_ms <= stored_by_ms)
            idx = max_u64(idx, marker_at(plan, k)->name.erased_idx);
    }
    return idx;
}
