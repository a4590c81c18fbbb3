/* Feeds a plan with the news of the rounds, and retries its failed steps with exponential backoff.
 * Urgent steps and upkeep have a backoff each. */
#include "archived/core/shipper.h"

#include <stdio.h>

#define OBJECT_BYTES (16U << 20)
#define MERGE_COUNT  100U
/* Other times follow archive.interval_ms, up to what they are at its default. */
#define INTERVAL_MS_MAX     5000U
#define LIST_INTERVALS      720U
#define IN_FLIGHT_INTERVALS 12U
#define PAUSES_PER_INTERVAL 5U
/* A segment may have been replaced since the bucket's report. These pauses outlast the next one. */
#define READ_FAILURES_QUIET 4U

static bool begins_term(const struct bucket_shipper *shipper, const struct bucket_news *news);
static void on_failed(struct bucket_shipper *shipper, const struct step *step,
                      const struct step_result *result, int64_t now_ms);

void shipper_init(struct bucket_shipper *shipper, const struct shipper_config *config)
{
    const uint64_t unit_ms = min_u64(config->interval_ms, INTERVAL_MS_MAX);
    *shipper =
        (struct bucket_shipper){.bucket = config->bucket,
                                .unit_ms = unit_ms,
                                .plan.config = {.object_bytes = OBJECT_BYTES,
                                                .merge_count = MERGE_COUNT,
                                                .list_ms = LIST_INTERVALS * unit_ms,
                                                .in_flight_ms_max = IN_FLIGHT_INTERVALS * unit_ms,
                                                .undo_ms = config->undo_ms,
                                                .keeps_ms = config->keeps_ms,
                                                .key_id = config->key_id}};
}

void shipper_release(struct bucket_shipper *shipper)
{
    plan_release(&shipper->plan);
}

bool shipper_suspects_rewrites(const struct bucket_shipper *shipper, const struct bucket_news *news)
{
    return begins_term(shipper, news) || news->point.rewrites != shipper->news.point.rewrites ||
           news->erased_idx > shipper->news.erased_idx;
}

void shipper_on_news(struct bucket_shipper *shipper, const struct bucket_news *news,
                     uint64_t rewritten_idx, int64_t now_ms)
{
    struct plan *plan = &shipper->plan;
    ASSERT(news->point.idx != 0 && news->erased_idx <= news->point.erased_idx);
    if (begins_term(shipper, news))
        plan_on_lead(plan, now_ms);
    plan_on_log(plan, &(struct log_facts){.commit_idx = news->point.idx,
                                          .confirmed_ms = (int64_t)news->point.confirmed_ms,
                                          .erased_idx = news->erased_idx,
                                          .rewritten_idx = rewritten_idx});
    if (news->cut.first_idx != 0)
        plan_on_cut(plan, &news->cut);
    shipper->news = *news;
}

static bool begins_term(const struct bucket_shipper *shipper, const struct bucket_news *news)
{
    const struct bucket_news *old = &shipper->news;
    return old->point.idx == 0 || news->point.term != old->point.term ||
           news->generation != old->generation;
}

void shipper_on_step(struct bucket_shipper *shipper, const struct step *step,
                     const struct step_result *result, int64_t now_ms)
{
    const struct plan *plan = &shipper->plan;
    const bool pauses = plan->urgent_at_ms > step->begun_ms || plan->upkeep_at_ms > step->begun_ms;
    if (result->err != ERR_OK) {
        on_failed(shipper, step, result, now_ms);
    } else if (!pauses && (step->kind == STEP_WAIT || step->kind == shipper->failed)) {
        shipper->error[0] = '\0';
        shipper->failures[step->is_urgent] = 0;
    } else if (step->is_urgent && step->kind != STEP_WAIT) {
        shipper->failures[true] = 0;
    }
}

/* Pauses double from a fifth of an interval to twelve of them, less up to half at random. What
 * needs an operator gets the longest at once. */
static void on_failed(struct bucket_shipper *shipper, const struct step *step,
                      const struct step_result *result, int64_t now_ms)
{
    const unsigned failures = shipper->failures[step->is_urgent]++;
    const uint64_t doubled = (shipper->unit_ms / PAUSES_PER_INTERVAL) << min_u64(failures, 10);
    const uint64_t pause_ms = min_u64(result->err == ERR_IO ? UINT64_MAX : doubled,
                                      IN_FLIGHT_INTERVALS * shipper->unit_ms);
    struct step failed = *step;
    if (result->err == ERR_READ) /* no request was made */
        failed.kind = STEP_WAIT;
    plan_on_failed(&shipper->plan, &failed, now_ms, pause_ms - (result->random % (pause_ms / 2)));
    if (result->err == ERR_READ && failures < READ_FAILURES_QUIET)
        return;
    shipper->failed = step->kind;
    (void)snprintf(shipper->error, sizeof shipper->error, "%s", result->error);
}

struct shipper_report shipper_report(const struct bucket_shipper *shipper, int64_t now_ms)
{
    const struct plan_status status = plan_status(&shipper->plan, now_ms);
    struct shipper_report report = {.bucket = {.bucket = shipper->bucket,
                                               .term = shipper->news.point.term,
                                               .state = status.state,
                                               .idx = status.idx,
                                               .position = status.position,
                                               .current_ms = (uint64_t)status.current_ms,
                                               .erased_idx = status.erased_idx,
                                               .waits = status.waits},
                                    .stored_bytes = status.stored_bytes};
    memcpy(report.error, shipper->error, sizeof report.error);
    return report;
}
