/* A shipper takes each piece of news about its bucket (dispatch.h), and:
 *
 * 1. drops the listing if the generation has changed;
 * 2. restarts the plan if the term or the generation is new;
 * 3. passes on the facts of the log, and the cut if there is one;
 * 4. shortens the backoff if a stopping node waits for this bucket.
 *
 * It keeps the last error of each kind of work, and reports that of the first kind that still
 * fails. A failed read of the log is reported only after READ_FAILURES_QUIET earlier failures.
 *
 * Invariant: the plan is never told of an erasure that this replica hasn't compacted. */
#include "archived/core/shipper.h"

#include <inttypes.h>
#include <stdio.h>

#include "common/generation.h"

#define OBJECT_BYTES (16U << 20)
#define MERGE_COUNT  100U
/* The periods below are multiples of archive.interval_ms, but grow no further than at its default.
 * There, listings are an hour apart, and a request may take effect for a minute. */
#define INTERVAL_MS_MAX     5000U
#define LIST_INTERVALS      720U
#define IN_FLIGHT_INTERVALS 12U
/* Damage has a cause that an operator must look for, even if it was repaired at once. */
#define DAMAGE_SHOWN_MS 3600000U
/* The longest pause of an upload that a stop waits for. */
#define AWAITED_PAUSE_MS 200
/* A segment may have been replaced since the bucket's report. The pauses after this many failures
 * last until the next report. */
#define READ_FAILURES_QUIET 4U

static bool begins_term(const struct bucket_shipper *shipper, const struct bucket_news *news);
static void print_damage(const struct bucket_shipper *shipper, bool is_repaired,
                         char text[static SHIPPER_ERROR_SIZE]);

uint64_t shipper_unit_ms(uint64_t interval_ms)
{
    return min_u64(interval_ms, INTERVAL_MS_MAX);
}

void shipper_init(struct bucket_shipper *shipper, const struct shipper_config *config)
{
    const uint64_t unit_ms = shipper_unit_ms(config->interval_ms);
    *shipper =
        (struct bucket_shipper){.bucket = config->bucket,
                                .plan.config = {.object_bytes = OBJECT_BYTES,
                                                .merge_count = MERGE_COUNT,
                                                .list_ms = LIST_INTERVALS * unit_ms,
                                                .in_flight_ms_max = IN_FLIGHT_INTERVALS * unit_ms,
                                                .interval_ms = unit_ms,
                                                .undo_ms = config->undo_ms,
                                                .keeps_ms = config->keeps_ms,
                                                .key_id = config->key_id,
                                                .old_key_ids = config->old_key_ids,
                                                .scrub = config->scrub}};
    if (config->scrub.pass_ms == 0)
        shipper->plan.config.scrub.pass_ms = LIST_INTERVALS * unit_ms;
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
    if (shipper->news.point.idx != 0 && news->generation != shipper->news.generation)
        listing_release(&plan->listing);
    if (begins_term(shipper, news))
        plan_on_lead(plan, now_ms);
    plan_on_log(plan, &(struct log_facts){.commit_idx = news->point.idx,
                                          .confirmed_ms = (int64_t)news->point.confirmed_ms,
                                          .erased_idx = news->erased_idx,
                                          .rewritten_idx = rewritten_idx});
    if (news->cut.first_idx != 0)
        plan_on_cut(plan, &news->cut);
    if (news->is_awaited)
        plan_retry_by(plan, now_ms + AWAITED_PAUSE_MS);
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
    const struct backoff *backoff = &shipper->plan.backoffs[step->work];
    if (step->kind == STEP_WAIT)
        return;
    if (backoff->failing_since_ms == 0)
        shipper->errors[step->work][0] = '\0';
    if (result->err != ERR_OK &&
        (result->err != ERR_READ || backoff->failures >= READ_FAILURES_QUIET))
        (void)snprintf(shipper->errors[step->work], SHIPPER_ERROR_SIZE, "%s", result->error);
    plan_on_ended(&shipper->plan, step, result, now_ms);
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
    const struct plan *plan = &shipper->plan;
    report.bucket.is_unreadable = plan->backoffs[WORK_SCRUB].failing_since_ms != 0;
    report.scrubbed_ms = plan->scrub.scrubbed_ms;
    if (status.newest != NULL)
        report.sample = status.newest->name;
    if (plan->finding.damage != DAMAGE_NONE && plan->state == PLAN_JOINED) {
        const bool is_repaired = !status.is_damaged && status.idx >= plan->finding.object.last;
        print_damage(shipper, is_repaired, report.damage);
        report.damage_until_ms =
            (is_repaired ? plan->finding.found_ms : now_ms) + (int64_t)DAMAGE_SHOWN_MS;
    }
    for (enum work work = WORKS; work-- > 0;) {
        if (plan->backoffs[work].failing_since_ms != 0 && shipper->errors[work][0] != '\0')
            memcpy(report.error, shipper->errors[work], sizeof report.error);
    }
    return report;
}

static void print_damage(const struct bucket_shipper *shipper, bool is_repaired,
                         char text[static SHIPPER_ERROR_SIZE])
{
    static const char *const states[] = {
        [DAMAGE_MISSING] = "missing",
        [DAMAGE_CORRUPT] = "corrupt",
        [DAMAGE_COLD] = "in cold storage; remove the rule that moves objects to that class",
        [DAMAGE_UNREADABLE] = "refused by the storage",
        [DAMAGE_OTHER_KEY] = "under another key"};
    const struct finding *finding = &shipper->plan.finding;
    const char *repair =
        is_repaired ? "The entries were uploaded again" : "The entries will be uploaded again";
    char name[OBJECT_NAME_SIZE];
    object_name_print(&finding->object, name);
    if (finding->is_total)
        (void)snprintf(text, SHIPPER_ERROR_SIZE,
                       "bucket %" PRIu32 ": all its objects were missing: the generation was "
                       "removed, or a share isn't mounted. %s",
                       shipper->bucket, repair);
    else if (finding->is_gap)
        (void)snprintf(text, SHIPPER_ERROR_SIZE,
                       "bucket %" PRIu32 ": the objects with the entries %" PRIu64 " to %" PRIu64
                       " were missing; find out what deletes them. %s",
                       shipper->bucket, finding->object.after + 1, finding->object.last, repair);
    else
        (void)snprintf(text, SHIPPER_ERROR_SIZE, "the object %s/%05" PRIu32 "/%s was %s. %s",
                       generation_name(shipper->news.generation).text, shipper->bucket, name,
                       states[finding->damage], repair);
}
