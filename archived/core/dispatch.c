/* Workers take the buckets in turn, for one step each, so that no bucket's backlog holds up
 * another. A bucket with news or urgent work goes before all upkeep.
 *
 * Invariants:
 * 1. At most one worker has a bucket.
 * 2. At most UPKEEP_WORKERS do upkeep, so the others are left for new entries.
 * 3. Later news replaces earlier news that no worker has taken, but doesn't drop its cut. */
#include "archived/core/dispatch.h"

#include <stdlib.h>

#define UPKEEP_WORKERS 2U
/* Without news for so long, a node no longer assumes that it leads. */
#define NEWS_MS_MAX 30000

static struct dispatch_slot *find_slot(const struct dispatch *dispatch, int64_t now_ms,
                                       int64_t *ret_until_ms);

void dispatch_init(struct dispatch *dispatch, uint32_t bucket_count)
{
    *dispatch = (struct dispatch){.slots = calloc(bucket_count, sizeof *dispatch->slots),
                                  .count = bucket_count};
    ASSERT(dispatch->slots != NULL);
}

void dispatch_release(struct dispatch *dispatch)
{
    free(dispatch->slots);
    *dispatch = (struct dispatch){0};
}

void dispatch_tell(struct dispatch *dispatch, uint32_t bucket, const struct bucket_news *news,
                   int64_t now_ms)
{
    struct dispatch_slot *slot = &dispatch->slots[bucket];
    if (news != NULL) {
        const struct cut waiting = slot->news.cut;
        const bool keeps_cut = slot->has_news && slot->leads && news->cut.first_idx == 0 &&
                               slot->news.point.term == news->point.term;
        slot->news = *news;
        slot->news.cut = keeps_cut ? waiting : news->cut;
        slot->news_ms = now_ms;
    }
    slot->has_news |= slot->leads || news != NULL;
    slot->leads = news != NULL;
}

bool dispatch_has_cut(const struct dispatch *dispatch, uint32_t bucket, uint64_t idx,
                      uint64_t position)
{
    const struct rec_shipped_bucket *shipped = &dispatch->slots[bucket].report.bucket;
    return shipped->idx >= idx && shipped->position >= position;
}

bool dispatch_is_shipping(const struct dispatch *dispatch)
{
    for (uint32_t i = 0; i < dispatch->count; i++) {
        const struct dispatch_slot *slot = &dispatch->slots[i];
        if (slot->leads && slot->report.error[0] == '\0' && (slot->has_news || slot->is_urgent))
            return true;
    }
    return false;
}

bool dispatch_take(struct dispatch *dispatch, int64_t now_ms, struct dispatch_task *ret_task,
                   int64_t *ret_until_ms)
{
    struct dispatch_slot *slot = find_slot(dispatch, now_ms, ret_until_ms);
    if (slot == NULL)
        return false;
    dispatch->last = (uint32_t)(slot - dispatch->slots);
    *ret_task = (struct dispatch_task){.bucket = dispatch->last,
                                       .leads = slot->leads,
                                       .has_news = slot->has_news,
                                       .news = slot->news,
                                       .is_upkeep = !slot->has_news && !slot->is_urgent};
    dispatch->upkeeping += ret_task->is_upkeep;
    slot->is_busy = true;
    slot->is_urgent |= slot->has_news;
    slot->has_news = false;
    return true;
}

static struct dispatch_slot *find_slot(const struct dispatch *dispatch, int64_t now_ms,
                                       int64_t *ret_until_ms)
{
    struct dispatch_slot *upkeep = NULL;
    *ret_until_ms = now_ms + NEWS_MS_MAX;
    for (uint32_t i = 1; i <= dispatch->count; i++) {
        struct dispatch_slot *slot = &dispatch->slots[(dispatch->last + i) % dispatch->count];
        if (slot->is_busy || (!slot->leads && !slot->has_news))
            continue;
        if (slot->has_news || slot->is_urgent)
            return slot;
        if (slot->ready_ms <= now_ms && upkeep == NULL && dispatch->upkeeping < UPKEEP_WORKERS)
            upkeep = slot;
        if (slot->ready_ms > now_ms && slot->ready_ms < *ret_until_ms)
            *ret_until_ms = slot->ready_ms;
    }
    return upkeep;
}

bool dispatch_leads(const struct dispatch *dispatch, uint32_t bucket, uint64_t term, int64_t now_ms)
{
    const struct dispatch_slot *slot = &dispatch->slots[bucket];
    return slot->leads && slot->news.point.term == term && now_ms - slot->news_ms < NEWS_MS_MAX;
}

bool dispatch_finish(struct dispatch *dispatch, const struct dispatch_task *task,
                     const struct step *step, const struct shipper_report *report)
{
    struct dispatch_slot *slot = &dispatch->slots[task->bucket];
    const bool has_changed =
        memcmp(&slot->report.bucket, &report->bucket, sizeof report->bucket) != 0 ||
        strcmp(slot->report.error, report->error) != 0;
    ASSERT(slot->is_busy);
    dispatch->upkeeping -= task->is_upkeep;
    slot->is_busy = false;
    slot->is_urgent = step->is_urgent && step->kind != STEP_WAIT;
    slot->ready_ms = step->kind == STEP_WAIT ? step->until_ms : 0;
    slot->report = *report;
    return has_changed;
}

void dispatch_check_invariants(const struct dispatch *dispatch)
{
    unsigned busy = 0;
    for (uint32_t i = 0; i < dispatch->count; i++) {
        const struct dispatch_slot *slot = &dispatch->slots[i];
        busy += slot->is_busy;
        ASSERT(!slot->leads || slot->news.point.idx != 0);
    }
    ASSERT(busy <= DISPATCH_WORKERS && dispatch->upkeeping <= min_u64(busy, UPKEEP_WORKERS));
}
