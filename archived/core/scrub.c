/* Plans reading one bucket's archived objects back, because a storage says nothing when it loses or
 * corrupts one. The scrub hands its verdicts to repair.c. An interval is the time between uploads.
 * The budget, bytes_per_s, is divided evenly among the buckets. Two readers take turns, each at its
 * own pace:
 *
 * 1. The probe reads one object every PROBE_INTERVALS: the newest that was stored before the last
 *    probe. So it notices a storage that corrupts uploads, and one that has been emptied.
 * 2. A pass begins with a listing, and reads each listed object, at most one per interval. It
 *    starts at a random entry, so that frequent changes of leader leave no object out for good.
 *
 * Invariants:
 * 1. The scrub writes nothing, and lists only to begin a pass or after an object was missing.
 * 2. A read of n bytes is followed by a pause in which its reader's share of the budget allows
 *    n. */
#include "archived/core/internal.h"

#define PROBE_INTERVALS 12U
/* The readers share the bucket's budget in eighths. The last eighth is for a peer (peer.c). */
#define PASS_EIGHTHS  6U
#define PROBE_EIGHTHS 1U

static const struct listed *choose_for_suspect(struct plan *plan);
static const struct listed *choose_for_pass(struct plan *plan);
static const struct listed *find_newest(const struct listing *listing, uint64_t number_max,
                                        const struct listed *except);

static bool is_suspect(const struct scrub *scrub, const struct object_name *name)
{
    return scrub->suspicion != SUSPICION_NONE && memcmp(&scrub->suspect, name, sizeof *name) == 0;
}

static bool propose_fetch(struct step *step, const struct listed *object, enum scrub_reader reader)
{
    if (object == NULL)
        return false;
    step->object = object->name;
    step->reader = reader;
    return step_propose(step, STEP_FETCH, object->name.after, object->name.last);
}

int64_t scrub_pause_ms(const struct scrub_config *config, unsigned eighths, uint64_t bytes,
                       uint64_t intervals_min)
{
    /* 8000 is 8 eighths times 1000 ms per second. */
    const uint64_t bytes_ms = bytes * 8000 * config->bucket_count / (eighths * config->bytes_per_s);
    return (int64_t)max_u64(bytes_ms, intervals_min * config->interval_ms);
}

void scrub_on_listed(struct plan *plan, const struct step *step)
{
    struct scrub *scrub = &plan->scrub;
    const struct listing *listing = &plan->listing;
    const size_t count = listing_count(listing);
    if (scrub->pass_ms == 0 && step->begun_ms >= scrub->next_pass_ms) {
        scrub->pass_ms = step->begun_ms;
        scrub->next_pass_ms = plan->listed_ms + (int64_t)plan->config.scrub.pass_ms;
        scrub->from_idx =
            count > 0 ? listing_at(listing, (uint64_t)step->begun_ms % count)->name.after : 0;
        for (size_t i = 0; i < count; i++)
            listing_at(listing, i)->awaits_scrub = true;
    }
}

int64_t scrub_list_at_ms(const struct plan *plan)
{
    const bool rests = plan->scrub.pass_ms == 0 && plan->config.scrub.bytes_per_s > 0;
    return rests ? plan->scrub.next_pass_ms : INT64_MAX;
}

/* A read that fails doesn't move its reader's time, so it is tried again after the backoff. */
bool scrub_step(struct plan *plan, struct step *step)
{
    struct scrub *scrub = &plan->scrub;
    if (plan->config.scrub.bytes_per_s == 0)
        return false;
    if (propose_fetch(step, choose_for_suspect(plan), READER_SUSPICION))
        return true;
    if (step_is_due(step, scrub->due_ms[READER_PROBE])) {
        const struct listed *older = find_newest(&plan->listing, scrub->probe_number, NULL);
        if (propose_fetch(step, older != NULL ? older : scrub_newest(plan), READER_PROBE))
            return true;
    }
    const struct listed *next = choose_for_pass(plan);
    return next != NULL && step_is_due(step, scrub->due_ms[READER_PASS]) &&
           propose_fetch(step, next, READER_PASS);
}

static const struct listed *choose_for_suspect(struct plan *plan)
{
    struct scrub *scrub = &plan->scrub;
    const struct listed *suspect = listing_find(&plan->listing, &scrub->suspect);
    if (scrub->suspicion == SUSPICION_NONE || suspect == NULL) {
        scrub->suspicion = SUSPICION_NONE;
        return NULL;
    }
    const struct listed *other = find_newest(&plan->listing, UINT64_MAX, suspect);
    return scrub->suspicion == SUSPICION_REFUSED && other != NULL ? other : suspect;
}

/* Ends the pass if no object is left. A listing tells enough about a cold object. */
static const struct listed *choose_for_pass(struct plan *plan)
{
    struct scrub *scrub = &plan->scrub;
    const struct listing *listing = &plan->listing;
    const size_t count = listing_count(listing);
    const size_t first = listing_first_from(listing, scrub->from_idx);
    if (scrub->pass_ms == 0)
        return NULL;
    for (size_t i = 0; i < count; i++) {
        const struct listed *object = listing_at(listing, (first + i) % count);
        if (object->awaits_scrub && object->owner == OWNER_THIS_LOG && !object->is_cold)
            return object;
    }
    scrub->scrubbed_ms = scrub->pass_ms;
    scrub->pass_ms = 0;
    return NULL;
}

const struct listed *scrub_newest(const struct plan *plan)
{
    return find_newest(&plan->listing, UINT64_MAX, NULL);
}

static const struct listed *find_newest(const struct listing *listing, uint64_t number_max,
                                        const struct listed *except)
{
    const struct listed *newest = NULL;
    for (size_t i = 0; i < listing_count(listing); i++) {
        const struct listed *object = listing_at(listing, i);
        if (object != except && object->owner == OWNER_THIS_LOG && object->damage == DAMAGE_NONE &&
            object->name.number <= number_max &&
            (newest == NULL || object_outranks(&object->name, &newest->name)))
            newest = object;
    }
    return newest;
}

void plan_on_fetched(struct plan *plan, const struct step *step, enum damage damage, uint64_t bytes,
                     int64_t now_ms)
{
    struct scrub *scrub = &plan->scrub;
    const struct scrub_config *config = &plan->config.scrub;
    struct listed *object = listing_find(&plan->listing, &step->object);
    if (step->reader == READER_PROBE) {
        scrub->due_ms[READER_PROBE] =
            now_ms + scrub_pause_ms(config, PROBE_EIGHTHS, bytes, PROBE_INTERVALS);
        scrub->probe_number = plan->number;
    } else {
        scrub->due_ms[READER_PASS] = now_ms + scrub_pause_ms(config, PASS_EIGHTHS, bytes, 1);
    }
    if (is_suspect(scrub, &step->object))
        scrub->suspicion = SUSPICION_NONE;
    else if (scrub->suspicion == SUSPICION_REFUSED)
        scrub->suspicion = SUSPICION_ALONE;
    if (object == NULL)
        return;
    if (damage == DAMAGE_MISSING && object->damage != DAMAGE_MISSING &&
        maintenance_uncovered_from(&plan->listing, object) < object->name.last)
        plan->list_at_ms = now_ms; /* others may be missing too */
    /* A former leader may have merged it, which only a later listing shows. */
    if (damage == DAMAGE_MISSING && plan->listed_from_ms < plan->in_flight_until_ms) {
        plan->list_at_ms = now_ms;
        return;
    }
    object->awaits_scrub = false;
    repair_on_verdict(plan, object, damage, now_ms);
}

void scrub_on_refused(struct plan *plan, const struct step *step, int64_t now_ms)
{
    struct scrub *scrub = &plan->scrub;
    if (scrub->suspicion == SUSPICION_NONE) {
        scrub->suspicion = SUSPICION_REFUSED;
        scrub->suspect = step->object;
    } else if (scrub->suspicion == SUSPICION_ALONE && is_suspect(scrub, &step->object)) {
        plan_on_fetched(plan, step, DAMAGE_UNREADABLE, 0, now_ms);
    }
}
