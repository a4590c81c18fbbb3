/* Keeps archiving work that fails or is slow from holding up the rest of its bucket. work_step
 * decides whether the step that a kind of work proposes may begin.
 *
 * Each kind of work has a backoff of its own. Deletions and rewrites consist of many pieces, of
 * which the storage or the disk may refuse only some. A piece that fails marks its objects with the
 * time of the failure, and the other pieces go on after a short pause. The marked pieces are
 * retried in turn, each at its usual place in the order, ahead of any backlog after it. Only these
 * retries back off.
 *
 * Invariants of the steps that run side by side:
 * 1. Only deletions and rewrites run beside their own kind, and never for the same entries.
 * 2. An upload beside a listing knows all erasures that the listing does. A listing waits for no
 *    other upload, because with a slow storage there is always one.
 * 3. No step of the proof of erasures (WORK_PROVE) runs beside a listing.
 *
 * A step knows the erasures up to its erased_idx. A *rewrite* compares, merges or replaces
 * objects. */
#include "archived/core/internal.h"

#define PAUSES_PER_INTERVAL 5U
#define PAUSE_INTERVALS_MAX 12U
/* Maintenance that fails slowly takes at most 1 / SLOW_FAILURE_SHARE of a worker's time. It rests
 * at most list_ms, or a network share that hung for a day would delay erasures for four more. */
#define SLOW_FAILURE_SHARE 5

static bool propose_retry(struct plan *plan, struct step *step, work_propose_fn *propose);
static int64_t oldest_failure_ms(const struct plan *plan, enum work work);
static bool collides(const struct plan *plan, const struct step *step);
static int64_t pause_ms(const struct plan *plan, const struct step *step,
                        const struct step_result *result, int64_t now_ms);

static bool has_pieces(enum work work)
{
    return work == WORK_DELETE || work == WORK_REWRITE;
}

static int64_t *failed_ms_of(struct listed *object, enum work work)
{
    return work == WORK_DELETE ? &object->delete_failed_ms : &object->rewrite_failed_ms;
}

static bool is_running(const struct plan *plan, enum work work)
{
    for (unsigned i = 0; i < PLAN_SLOTS; i++) {
        if (plan->running[i].kind != STEP_WAIT && plan->running[i].work == work)
            return true;
    }
    return false;
}

static bool is_retrying(const struct plan *plan, enum work work)
{
    for (unsigned i = 0; i < PLAN_SLOTS; i++) {
        if (plan->running[i].is_retry && plan->running[i].work == work)
            return true;
    }
    return false;
}

static bool concerns(const struct step *step, const struct listed *object)
{
    if (step->work == WORK_DELETE)
        return memcmp(&step->object, &object->name, sizeof object->name) == 0;
    return object->name.after < step->last && step->after < object->name.last;
}

static bool concerns_marked(const struct plan *plan, const struct step *step, int64_t failed_ms)
{
    for (size_t i = 0; i < listing_count(&plan->listing); i++) {
        struct listed *object = listing_at(&plan->listing, i);
        if (*failed_ms_of(object, step->work) == failed_ms && concerns(step, object))
            return true;
    }
    return false;
}

static void unmark(struct plan *plan, enum work work, int64_t failed_ms)
{
    for (size_t i = 0; i < listing_count(&plan->listing); i++) {
        struct listed *object = listing_at(&plan->listing, i);
        if (*failed_ms_of(object, work) == failed_ms)
            *failed_ms_of(object, work) = 0;
    }
}

bool work_step(struct plan *plan, struct step *step, enum work work, work_propose_fn *propose)
{
    struct backoff *backoff = &plan->backoffs[work];
    struct step proposed = *step;
    proposed.work = work;
    if ((is_running(plan, work) && !has_pieces(work)) || !step_is_due(step, backoff->resume_ms))
        return false;
    const bool has_step = propose_retry(plan, &proposed, propose) || propose(plan, &proposed);
    if (has_step && !collides(plan, &proposed)) {
        *step = plan->running[step->slot] = proposed;
        return true;
    }
    step->until_ms = proposed.until_ms;
    if (!has_step && backoff->failing_since_ms != 0 && !is_running(plan, work) &&
        oldest_failure_ms(plan, work) == 0)
        *backoff = (struct backoff){0}; /* The failed work is done, or no longer needed. */
    return false;
}

/* Offers the piece that has waited longest. It keeps its marks if another piece comes before it. */
static bool propose_retry(struct plan *plan, struct step *step, work_propose_fn *propose)
{
    struct backoff *backoff = &plan->backoffs[step->work];
    while (has_pieces(step->work) && backoff->failing_since_ms != 0) {
        const int64_t failed_ms = oldest_failure_ms(plan, step->work);
        if (failed_ms == 0 || !step_is_due(step, backoff->retry_ms) ||
            is_retrying(plan, step->work))
            return false;
        backoff->offered_ms = failed_ms;
        const bool has_step = propose(plan, step);
        backoff->offered_ms = 0;
        step->is_retry = has_step && concerns_marked(plan, step, failed_ms);
        if (step->is_retry || !has_step)
            unmark(plan, step->work, failed_ms);
        if (has_step)
            return true;
    }
    return false;
}

/* Returns the time of the oldest mark of this work, or 0 if no object has one. */
static int64_t oldest_failure_ms(const struct plan *plan, enum work work)
{
    int64_t oldest_ms = 0;
    for (size_t i = 0; i < listing_count(&plan->listing) && has_pieces(work); i++) {
        const int64_t failed_ms = *failed_ms_of(listing_at(&plan->listing, i), work);
        if (failed_ms != 0 && (oldest_ms == 0 || failed_ms < oldest_ms))
            oldest_ms = failed_ms;
    }
    return oldest_ms;
}

static bool collides(const struct plan *plan, const struct step *step)
{
    for (unsigned i = 0; i < PLAN_SLOTS; i++) {
        const struct step *other = &plan->running[i];
        if (other->kind == STEP_LIST && (step->kind == STEP_LIST || step->work == WORK_PROVE))
            return true;
        const bool is_older_upload =
            other->kind == STEP_WRITE && other->erased_idx < step->erased_idx;
        if (step->kind == STEP_LIST && (is_older_upload || other->work == WORK_PROVE))
            return true;
    }
    return false;
}

bool work_may_take(const struct plan *plan, enum work work, const struct listed *object)
{
    for (unsigned i = 0; i < PLAN_SLOTS; i++) {
        if (plan->running[i].work == work && concerns(&plan->running[i], object))
            return false;
    }
    const int64_t failed_ms =
        work == WORK_DELETE ? object->delete_failed_ms : object->rewrite_failed_ms;
    return failed_ms == 0 || failed_ms == plan->backoffs[work].offered_ms;
}

void work_on_ended(struct plan *plan, const struct step *step, const struct step_result *result,
                   int64_t now_ms)
{
    struct backoff *backoff = &plan->backoffs[step->work];
    ASSERT(plan->running[step->slot].kind == step->kind);
    plan->running[step->slot] = (struct step){0};
    if (result->err == ERR_OK) {
        if (backoff->failing_since_ms == 0)
            return;
        if (oldest_failure_ms(plan, step->work) == 0 && !is_retrying(plan, step->work))
            *backoff = (struct backoff){0};
        else if (step->is_retry)
            backoff->failures = 0;
        return;
    }
    if (backoff->failing_since_ms == 0)
        backoff->failing_since_ms = now_ms;
    const int64_t again_ms = now_ms + pause_ms(plan, step, result, now_ms);
    if (!has_pieces(step->work)) {
        backoff->resume_ms = again_ms;
        backoff->failures++;
        return;
    }
    if (!step->is_retry)
        backoff->resume_ms = now_ms + (int64_t)(plan->config.interval_ms / PAUSES_PER_INTERVAL);
    if (step->is_retry || backoff->failures == 0) {
        backoff->retry_ms = again_ms;
        backoff->failures++;
    }
    for (size_t i = 0; i < listing_count(&plan->listing); i++) {
        if (concerns(step, listing_at(&plan->listing, i)))
            *failed_ms_of(listing_at(&plan->listing, i), step->work) = now_ms;
    }
}

/* Pauses double from a fifth of an interval (archive.interval_ms) to twelve intervals, less up to
 * half at random. ERR_IO needs an operator, and gets the longest at once. */
static int64_t pause_ms(const struct plan *plan, const struct step *step,
                        const struct step_result *result, int64_t now_ms)
{
    const uint64_t interval_ms = plan->config.interval_ms;
    const unsigned failures = plan->backoffs[step->work].failures;
    const uint64_t doubled_ms = (interval_ms / PAUSES_PER_INTERVAL) << min_u64(failures, 10);
    const uint64_t full_ms =
        min_u64(result->err == ERR_IO ? UINT64_MAX : doubled_ms, PAUSE_INTERVALS_MAX * interval_ms);
    const int64_t taken_ms = step->is_urgent ? 0 : now_ms - step->begun_ms;
    const uint64_t rest_ms =
        min_u64((SLOW_FAILURE_SHARE - 1) * (uint64_t)taken_ms, plan->config.list_ms);
    return (int64_t)(full_ms - (result->random % (full_ms / 2)) + rest_ms);
}

void plan_retry_by(struct plan *plan, int64_t at_ms)
{
    for (enum work work = WORK_SHIP; work <= WORK_FILL; work++) {
        if (plan->backoffs[work].resume_ms > at_ms)
            plan->backoffs[work].resume_ms = at_ms;
    }
}

void work_check_invariants(const struct plan *plan)
{
    for (unsigned i = 0; i < PLAN_SLOTS; i++) {
        const struct step *one = &plan->running[i];
        for (unsigned k = 0; k < PLAN_SLOTS && one->kind != STEP_WAIT; k++) {
            const struct step *other = &plan->running[k];
            if (k == i || other->kind == STEP_WAIT)
                continue;
            ASSERT(one->work != other->work || has_pieces(one->work));
            ASSERT(one->kind != STEP_LIST || other->work != WORK_PROVE);
            ASSERT(one->kind != STEP_LIST || other->kind != STEP_WRITE ||
                   other->erased_idx >= one->erased_idx);
        }
    }
}
