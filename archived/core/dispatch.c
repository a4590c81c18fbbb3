/* The dispatch takes the buckets in turn, for one step each, so that no bucket's backlog holds up
 * another.
 *
 * Urgent work goes before maintenance. A bucket runs one step at a time, so that its log is read
 * from front to back, but a step that is slow lets a further one begin beside it.
 *
 * Invariants:
 * 1. Urgent work and maintenance have their own shares of the workers, and maintenance leaves one
 *    slot of each bucket free. So maintenance that hangs never stops new entries.
 * 2. A shipper learns of a new term, or is released, only while none of its steps runs.
 * 3. Later news replaces earlier news that no worker has read, but doesn't drop its cut. */
#include "archived/core/dispatch.h"

#include <stdlib.h>

/* A node that has had no news for this long no longer assumes that it leads. */
#define NEWS_MS_MAX 30000

/* The arrays with two elements are indexed by is_urgent. */
enum { MAINTENANCE, URGENT };

static bool take_of_class(struct dispatch *dispatch, bool is_urgent, int64_t now_ms,
                          struct dispatch_task *ret_task, int64_t *until_ms);
static int64_t ready_ms(const struct dispatch *dispatch, const struct dispatch_bucket *state,
                        bool is_urgent);

static unsigned count_slots(const struct dispatch_bucket *state, enum slot_use use)
{
    unsigned count = 0;
    for (unsigned i = 0; i < PLAN_SLOTS; i++)
        count += state->slots[i].use == use;
    return count;
}

static bool changes_term(const struct dispatch_bucket *state)
{
    return state->has_news && (!state->leads || state->news.point.term != state->read_term ||
                               state->news.generation != state->read_generation);
}

void dispatch_init(struct dispatch *dispatch, uint32_t bucket_count, uint64_t interval_ms)
{
    *dispatch = (struct dispatch){.buckets = calloc(bucket_count, sizeof *dispatch->buckets),
                                  .count = bucket_count,
                                  .slow_ms = (int64_t)shipper_unit_ms(interval_ms) / 5};
    ASSERT(dispatch->buckets != NULL);
    for (uint32_t i = 0; i < bucket_count; i++)
        dispatch->buckets[i].read_term = UINT64_MAX;
}

void dispatch_release(struct dispatch *dispatch)
{
    free(dispatch->buckets);
    *dispatch = (struct dispatch){0};
}

void dispatch_tell(struct dispatch *dispatch, uint32_t bucket, const struct bucket_news *news,
                   int64_t now_ms)
{
    struct dispatch_bucket *state = &dispatch->buckets[bucket];
    if (news != NULL) {
        const struct cut waiting = state->news.cut;
        const bool keeps_cut = state->has_news && state->leads && news->cut.first_idx == 0 &&
                               state->news.point.term == news->point.term;
        state->news = *news;
        state->news.cut = keeps_cut ? waiting : news->cut;
        state->news_ms = now_ms;
    }
    state->has_news |= state->leads || news != NULL;
    state->leads = news != NULL;
}

bool dispatch_has_cut(const struct dispatch *dispatch, uint32_t bucket, uint64_t idx,
                      uint64_t position)
{
    const struct rec_shipped_bucket *shipped = &dispatch->buckets[bucket].report.bucket;
    return shipped->idx >= idx && shipped->position >= position;
}

bool dispatch_take(struct dispatch *dispatch, int64_t now_ms, struct dispatch_task *ret_task,
                   int64_t *ret_until_ms)
{
    *ret_until_ms = now_ms + NEWS_MS_MAX;
    return take_of_class(dispatch, true, now_ms, ret_task, ret_until_ms) ||
           take_of_class(dispatch, false, now_ms, ret_task, ret_until_ms);
}

static bool take_of_class(struct dispatch *dispatch, bool is_urgent, int64_t now_ms,
                          struct dispatch_task *ret_task, int64_t *until_ms)
{
    if (dispatch->busy[is_urgent] >= (is_urgent ? URGENT_WORKERS : MAINTENANCE_WORKERS))
        return false;
    for (uint32_t i = 1; i <= dispatch->count; i++) {
        const uint32_t number = (dispatch->last[is_urgent] + i) % dispatch->count;
        struct dispatch_bucket *state = &dispatch->buckets[number];
        const int64_t at_ms = ready_ms(dispatch, state, is_urgent);
        if (at_ms > now_ms) {
            *until_ms = at_ms < *until_ms ? at_ms : *until_ms;
            continue;
        }
        unsigned slot = 0;
        while (slot < PLAN_SLOTS - 1 && state->slots[slot].use != SLOT_FREE)
            slot++;
        state->slots[slot] = (struct step_slot){is_urgent ? SLOT_URGENT : SLOT_MAINTENANCE, now_ms};
        dispatch->last[is_urgent] = number;
        dispatch->busy[is_urgent]++;
        *ret_task = (struct dispatch_task){.bucket = number, .slot = slot, .is_urgent = is_urgent};
        return true;
    }
    return false;
}

/* Returns when the bucket can begin such a task, or INT64_MAX if it waits for news or for the end
 * of a step. */
static int64_t ready_ms(const struct dispatch *dispatch, const struct dispatch_bucket *state,
                        bool is_urgent)
{
    const unsigned free_slots = count_slots(state, SLOT_FREE);
    if (changes_term(state))
        return is_urgent && free_slots == PLAN_SLOTS ? 0 : INT64_MAX;
    if (!state->leads || free_slots == 0 ||
        (!is_urgent && count_slots(state, SLOT_MAINTENANCE) == PLAN_SLOTS - 1))
        return INT64_MAX;
    int64_t at_ms = is_urgent && state->has_news ? 0 : state->ready_ms[is_urgent];
    for (unsigned i = 0; i < PLAN_SLOTS; i++) {
        const int64_t slow_at_ms = state->slots[i].taken_ms + dispatch->slow_ms;
        if (state->slots[i].use != SLOT_FREE && slow_at_ms > at_ms)
            at_ms = slow_at_ms;
    }
    return at_ms;
}

/* Empties the mailbox. MAIL_PASS tells the worker to do nothing, because another step still runs in
 * the old term (invariant 2). MAIL_RELEASE says that the node no longer leads the bucket. */
enum dispatch_mail dispatch_read(struct dispatch *dispatch, const struct dispatch_task *task,
                                 struct bucket_news *ret_news)
{
    struct dispatch_bucket *state = &dispatch->buckets[task->bucket];
    if (changes_term(state) && count_slots(state, SLOT_FREE) < PLAN_SLOTS - 1)
        return MAIL_PASS;
    if (!state->has_news)
        return MAIL_NONE;
    state->has_news = false;
    state->read_term = state->leads ? state->news.point.term : UINT64_MAX;
    state->read_generation = state->news.generation;
    state->ready_ms[MAINTENANCE] = state->ready_ms[URGENT] = 0;
    *ret_news = state->news;
    return state->leads ? MAIL_NEWS : MAIL_RELEASE;
}

bool dispatch_leads(const struct dispatch *dispatch, uint32_t bucket, uint64_t term, int64_t now_ms)
{
    const struct dispatch_bucket *state = &dispatch->buckets[bucket];
    return state->leads && state->news.point.term == term && now_ms - state->news_ms < NEWS_MS_MAX;
}

/* Any finished step may make work of either class possible. An urgent task that ends in STEP_WAIT
 * may still have judged objects, which maintenance waits for, so maintenance is always woken. */
bool dispatch_finish(struct dispatch *dispatch, const struct dispatch_task *task,
                     const struct step *step, const struct shipper_report *report)
{
    struct dispatch_bucket *state = &dispatch->buckets[task->bucket];
    const bool has_changed =
        memcmp(&state->report.bucket, &report->bucket, sizeof report->bucket) != 0 ||
        strcmp(state->report.error, report->error) != 0;
    ASSERT(state->slots[task->slot].use != SLOT_FREE);
    state->slots[task->slot].use = SLOT_FREE;
    dispatch->busy[task->is_urgent]--;
    state->ready_ms[MAINTENANCE] = 0;
    if (step->kind == STEP_WAIT)
        state->ready_ms[task->is_urgent] = step->until_ms;
    else
        state->ready_ms[URGENT] = 0;
    state->report = *report;
    return has_changed;
}

void dispatch_check_invariants(const struct dispatch *dispatch)
{
    unsigned urgent = 0;
    unsigned maintenance = 0;
    for (uint32_t i = 0; i < dispatch->count; i++) {
        const struct dispatch_bucket *state = &dispatch->buckets[i];
        urgent += count_slots(state, SLOT_URGENT);
        maintenance += count_slots(state, SLOT_MAINTENANCE);
        ASSERT(count_slots(state, SLOT_MAINTENANCE) < PLAN_SLOTS);
        ASSERT(!state->leads || state->news.point.idx != 0);
    }
    ASSERT(urgent == dispatch->busy[URGENT] && urgent <= URGENT_WORKERS);
    ASSERT(maintenance == dispatch->busy[MAINTENANCE] && maintenance <= MAINTENANCE_WORKERS);
}
