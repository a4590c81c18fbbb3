/* Tests a bucket's *shipper*, which wraps the planner that uploads the bucket's log to the archive
 * in object storage. A bucket is a Raft group. The tests show how it reacts to *news* (the leader's
 * term, committed index and cut, and the store's generation), and which errors and damage it
 * reports to operators.
 *
 * A cut is the entry up to which to upload, and a generation is the store's folder in the archive.
 * The planner has kinds of work, of which WORK_SHIP (uploading) is more urgent than WORK_SCRUB
 * (reading back). ERR_READ means that the log couldn't be read, ERR_IO that the storage refuses,
 * and ERR_AGAIN a passing error. The planner starts as PLAN_UNLISTED, and is PLAN_JOINED once it
 * has accepted the archive. */
#include "archived/core/shipper.h"

#include "common/generation.h"
#include "tests/unit/run.h"

enum { NOW_MS = 1000, HOUR_MS = 3600000 };

static const struct bucket_news first_news = {.generation = GENERATION_INITIAL,
                                              .point = {.term = 2, .idx = 50, .erased_idx = 9}};

/* Starts a shipper for bucket 3 that has accepted the archive as its own. The archive has one
 * object with the first 20 entries, which the shipper knew from its cache. */
static void begin(struct bucket_shipper *shipper)
{
    const struct listed cached = {.name = {.last = 20, .number = 1}, .bytes = 70, .usable_idx = 20};
    shipper_init(shipper, &(struct shipper_config){.bucket = 3, .interval_ms = 60000});
    listing_insert(&shipper->plan.listing, &cached);
    shipper_on_news(shipper, &first_news, 0, NOW_MS);
    ck_assert_uint_eq(listing_count(&shipper->plan.listing), 1);
    listing_at(&shipper->plan.listing, 0)->owner = OWNER_THIS_LOG;
    shipper->plan.state = PLAN_JOINED;
}

/* Ends a step of this work with this result, and asserts the error that is then reported. */
static void assert_error_after(struct bucket_shipper *shipper, enum work work, enum err err,
                               const char *error, const char *expected)
{
    const struct step step = {.kind = STEP_LIST, .work = work, .begun_ms = NOW_MS};
    shipper->plan.running[0] = step;
    shipper_on_step(shipper, &step, &(struct step_result){.err = err, .error = error}, NOW_MS);
    shipper_on_step(shipper, &(struct step){.kind = STEP_WAIT}, &(struct step_result){0}, NOW_MS);
    const struct shipper_report report = shipper_report(shipper, NOW_MS);
    ck_assert_str_eq(report.error, expected);
}

/* Listings are 720 intervals apart, and an unanswered request may take effect for 12. An interval
 * counts as at most 5 s here. */
START_TEST(periods_follow_the_interval_up_to_its_default)
{
    struct bucket_shipper shipper;
    const struct plan_config *config = &shipper.plan.config;
    shipper_init(&shipper, &(struct shipper_config){.interval_ms = 60000});
    ck_assert(config->list_ms == HOUR_MS && config->scrub.pass_ms == HOUR_MS);
    shipper_init(&shipper, &(struct shipper_config){.interval_ms = 500, .scrub.pass_ms = 7});
    ck_assert(config->in_flight_ms_max == 6000 && config->scrub.pass_ms == 7);
}
END_TEST

/* A rewrite is a compaction of the log, after which objects must be compared with it again.
 * `rewrites` counts them, and erased_idx is how far all replicas have compacted erased content. */
START_TEST(a_new_term_restarts_the_plan_and_a_new_generation_drops_its_listing)
{
    struct bucket_shipper shipper;
    struct bucket_news news;
    const struct {
        uint64_t *raised;
        bool suspects_rewrites, restarts;
        size_t objects;
    } rows[] = {{&news.point.idx, false, false, 1},
                {&news.point.rewrites, true, false, 1},
                {&news.erased_idx, true, false, 1},
                {&news.point.term, true, true, 1},
                {&news.generation, true, true, 0}};
    for (size_t i = 0; i < sizeof rows / sizeof *rows; i++) {
        begin(&shipper);
        news = first_news;
        ++*rows[i].raised;
        ck_assert_int_eq(shipper_suspects_rewrites(&shipper, &news), rows[i].suspects_rewrites);
        shipper_on_news(&shipper, &news, 0, NOW_MS);
        ck_assert_int_eq(shipper.plan.state == PLAN_UNLISTED, rows[i].restarts);
        ck_assert_uint_eq(listing_count(&shipper.plan.listing), rows[i].objects);
        ck_assert(shipper.plan.log.commit_idx == news.point.idx &&
                  shipper.plan.log.erased_idx == news.erased_idx);
        shipper_release(&shipper);
    }
}
END_TEST

/* ERR_IO gets the longest pause, a minute. An upload that a stopping node awaits pauses at most 200
 * ms. */
START_TEST(a_stop_shortens_the_backoff)
{
    struct bucket_shipper shipper;
    struct bucket_news news = first_news;
    begin(&shipper);
    assert_error_after(&shipper, WORK_SHIP, ERR_IO, "403", "403");
    news.cut.first_idx = 50;
    shipper_on_news(&shipper, &news, 0, NOW_MS);
    ck_assert_int_eq(plan_next(&shipper.plan, 0, true, NOW_MS).until_ms, NOW_MS + 60000);
    news = first_news;
    news.is_awaited = true;
    shipper_on_news(&shipper, &news, 0, NOW_MS);
    ck_assert_int_eq(plan_next(&shipper.plan, 0, true, NOW_MS).until_ms, NOW_MS + 200);
    ck_assert_uint_eq(plan_next(&shipper.plan, 0, true, NOW_MS + 200).last, 50);
    shipper_release(&shipper);
}
END_TEST

/* The first four consecutive failures to read the log aren't reported. `is_unreadable` means that
 * reading back fails. */
START_TEST(the_error_is_that_of_the_most_urgent_work_that_still_fails)
{
    struct bucket_shipper shipper;
    begin(&shipper);
    assert_error_after(&shipper, WORK_SHIP, ERR_AGAIN, "put", "put");
    assert_error_after(&shipper, WORK_SHIP, ERR_READ, "log", "put");
    ck_assert(!shipper_report(&shipper, NOW_MS).bucket.is_unreadable);
    assert_error_after(&shipper, WORK_SCRUB, ERR_AGAIN, "get", "put");
    ck_assert(shipper_report(&shipper, NOW_MS).bucket.is_unreadable);
    assert_error_after(&shipper, WORK_SHIP, ERR_OK, "", "get");
    for (unsigned i = 0; i < 4; i++)
        assert_error_after(&shipper, WORK_SHIP, ERR_READ, "log", "get");
    assert_error_after(&shipper, WORK_SHIP, ERR_READ, "log", "log");
    shipper_release(&shipper);
}
END_TEST

/* The sample is an object that another node reads, to check that both use the same storage. */
START_TEST(an_intact_archive_reports_its_scrub_and_a_sample)
{
    struct bucket_shipper shipper;
    begin(&shipper);
    shipper.plan.scrub.scrubbed_ms = 5;
    const struct shipper_report report = shipper_report(&shipper, NOW_MS);
    ck_assert(report.bucket.idx == 20 && report.stored_bytes == 70 && report.scrubbed_ms == 5);
    ck_assert(report.sample.number == 1 && report.damage[0] == '\0' && report.damage_until_ms == 0);
    shipper_release(&shipper);
}
END_TEST

/* The archive has the entries up to 20, so damage that ends at 21 isn't repaired yet. The findings
 * are of time 0. */
START_TEST(damage_is_shown_for_an_hour_and_until_it_is_repaired)
{
    static const struct {
        struct finding finding;
        const char *text;
    } rows[] = {
        {{.damage = DAMAGE_MISSING, .is_gap = true, .is_total = true},
         "bucket 3: all its objects were missing"},
        {{.damage = DAMAGE_MISSING, .is_gap = true, .object.after = 4}, "the entries 5 to 2"},
        {{.damage = DAMAGE_CORRUPT, .object.after = 4}, "the object initial/00003/000000000004-"},
        {{.damage = DAMAGE_COLD}, " was in cold storage"}};
    struct bucket_shipper shipper;
    begin(&shipper);
    for (size_t i = 0; i < 2 * (sizeof rows / sizeof *rows); i++) {
        const bool is_repaired = i % 2 == 0;
        shipper.plan.finding = rows[i / 2].finding;
        shipper.plan.finding.object.last = is_repaired ? 20 : 21;
        const struct shipper_report report = shipper_report(&shipper, NOW_MS);
        ck_assert_msg(strstr(report.damage, rows[i / 2].text) != NULL, "%s", report.damage);
        ck_assert(strstr(report.damage, is_repaired ? "were uploaded" : "will be uploaded") !=
                  NULL);
        ck_assert_int_eq(report.damage_until_ms, (is_repaired ? 0 : NOW_MS) + HOUR_MS);
    }
    shipper_release(&shipper);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("archive_shipper");
    tcase_add_test(tcase, periods_follow_the_interval_up_to_its_default);
    tcase_add_test(tcase, a_new_term_restarts_the_plan_and_a_new_generation_drops_its_listing);
    tcase_add_test(tcase, a_stop_shortens_the_backoff);
    tcase_add_test(tcase, the_error_is_that_of_the_most_urgent_work_that_still_fails);
    tcase_add_test(tcase, an_intact_archive_reports_its_scrub_and_a_sample);
    tcase_add_test(tcase, damage_is_shown_for_an_hour_and_until_it_is_repaired);
    return run_case(tcase);
}
