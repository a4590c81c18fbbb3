/* Tests the order in which the workers of archived, which copies logs to object storage, take the
 * buckets (one log each), and the mail that they find.
 *
 * Each bucket has a mailbox for *news*: the leader's term and committed index, the store's
 * generation (its folder in the archive), and perhaps a consistent cut, the entry up to which to
 * upload. A worker takes a task, which is one step of one bucket, and is either urgent (uploading
 * entries) or maintenance. Each class has its own workers. A bucket runs one step at a time, unless
 * that step has taken SLOW_MS; it has three slots for steps. News expires after NEWS_MS_MAX, which
 * is also the longest wait of an idle worker.
 *
 * There are 4 urgent workers and 3 for maintenance. Each class goes cycle the buckets, and begins
 * after bucket 0. `take` asserts a task's class and mail. MAIL_RELEASE means that the node no
 * longer leads. MAIL_PASS means that the worker must take no step, because steps of an ended term
 * or generation still run. */
#include "archived/core/dispatch.h"

#include "tests/unit/run.h"

enum { BUCKETS = 8, INTERVAL_MS = 5000, SLOW_MS = 1000, NEWS_MS_MAX = 30000 };

struct bench {
    struct dispatch dispatch;
    int64_t now_ms;
    struct bucket_news news; /* the news that was read last */
};

static struct bench begin(void)
{
    struct bench bench = {.now_ms = 100000};
    dispatch_init(&bench.dispatch, BUCKETS, INTERVAL_MS);
    return bench;
}

/* Posts the news that the node leads the bucket. A cut_idx of 0 means that there is no cut. */
static void tell(struct bench *bench, uint32_t bucket, uint64_t term, uint64_t cut_idx)
{
    const struct bucket_news news = {
        .generation = 3, .point = {.term = term, .idx = 50}, .cut.first_idx = cut_idx};
    dispatch_tell(&bench->dispatch, bucket, &news, bench->now_ms);
}

static struct dispatch_task take(struct bench *bench, bool is_urgent, enum dispatch_mail mail)
{
    struct dispatch_task task = {0};
    int64_t until_ms;
    ck_assert(dispatch_take(&bench->dispatch, bench->now_ms, &task, &until_ms));
    ck_assert_int_eq(task.is_urgent, is_urgent);
    ck_assert_int_eq(dispatch_read(&bench->dispatch, &task, &bench->news), mail);
    dispatch_check_invariants(&bench->dispatch);
    return task;
}

/* Asserts that no task is ready. Lets the time pass that a worker would wait, and returns it. */
static int64_t idle_ms(struct bench *bench)
{
    struct dispatch_task task;
    const int64_t from_ms = bench->now_ms;
    ck_assert(!dispatch_take(&bench->dispatch, from_ms, &task, &bench->now_ms));
    return bench->now_ms - from_ms;
}

/* Ends a task. With a wait_ms of 0 it has taken a step; otherwise it has none for that long. */
static void finish(struct bench *bench, struct dispatch_task task, int64_t wait_ms)
{
    const struct step step = {.kind = wait_ms > 0 ? STEP_WAIT : STEP_LIST,
                              .until_ms = bench->now_ms + wait_ms};
    ck_assert(!dispatch_finish(&bench->dispatch, &task, &step, &(struct shipper_report){0}));
}

START_TEST(buckets_take_turns_and_each_class_has_its_workers)
{
    struct bench bench = begin();
    for (uint32_t i = 0; i < BUCKETS; i++)
        tell(&bench, i, 1, 0);
    for (uint32_t i = 1; i <= BUCKETS; i++) {
        const struct dispatch_task task = take(&bench, true, MAIL_NEWS);
        ck_assert_uint_eq(task.bucket, i % BUCKETS);
        finish(&bench, task, 0);
    }
    for (uint32_t i = 1; i <= DISPATCH_WORKERS; i++)
        ck_assert_uint_eq(take(&bench, i <= URGENT_WORKERS, MAIL_NONE).bucket, i);
    ck_assert_int_eq(idle_ms(&bench), NEWS_MS_MAX);
    dispatch_release(&bench.dispatch);
}
END_TEST

START_TEST(a_bucket_waits_until_its_time_or_for_news_or_a_step)
{
    struct bench bench = begin();
    tell(&bench, 0, 1, 0);
    finish(&bench, take(&bench, true, MAIL_NEWS), 700);
    finish(&bench, take(&bench, false, MAIL_NONE), 900);
    ck_assert_int_eq(idle_ms(&bench), 700);
    finish(&bench, take(&bench, true, MAIL_NONE), 9000);
    finish(&bench, take(&bench, false, MAIL_NONE), 0);
    finish(&bench, take(&bench, true, MAIL_NONE), 9000);
    finish(&bench, take(&bench, false, MAIL_NONE), 9000);
    tell(&bench, 0, 1, 0);
    take(&bench, true, MAIL_NEWS);
    ck_assert_int_eq(idle_ms(&bench), SLOW_MS);
    dispatch_release(&bench.dispatch);
}
END_TEST

START_TEST(maintenance_that_hangs_leaves_a_slot_for_new_entries)
{
    struct bench bench = begin();
    tell(&bench, 0, 1, 0);
    finish(&bench, take(&bench, true, MAIL_NEWS), 9000);
    ck_assert_uint_eq(take(&bench, false, MAIL_NONE).slot, 0);
    ck_assert_int_eq(idle_ms(&bench), SLOW_MS);
    ck_assert_uint_eq(take(&bench, false, MAIL_NONE).slot, 1);
    ck_assert_int_eq(idle_ms(&bench), 9000 - SLOW_MS);
    ck_assert_uint_eq(take(&bench, true, MAIL_NONE).slot, 2);
    ck_assert_int_eq(idle_ms(&bench), NEWS_MS_MAX);
    dispatch_release(&bench.dispatch);
}
END_TEST

/* The three runs bring a new term, a new generation, and the loss of leadership. */
START_TEST(a_term_ends_only_when_its_steps_have)
{
    static const struct bucket_news news[] = {{.generation = 3, .point = {.term = 2, .idx = 50}},
                                              {.generation = 4, .point = {.term = 1, .idx = 50}}};
    const bool leads = _i < 2;
    struct bench bench = begin();
    tell(&bench, 0, 1, 0);
    const struct dispatch_task slow = take(&bench, true, MAIL_NEWS);
    bench.now_ms += SLOW_MS;
    tell(&bench, 0, 1, 0);
    const struct dispatch_task beside = take(&bench, true, MAIL_NEWS);
    dispatch_tell(&bench.dispatch, 0, leads ? &news[_i] : NULL, bench.now_ms);
    ck_assert_int_eq(dispatch_read(&bench.dispatch, &beside, &bench.news), MAIL_PASS);
    finish(&bench, beside, 0);
    ck_assert_int_eq(idle_ms(&bench), NEWS_MS_MAX);
    finish(&bench, slow, 0);
    finish(&bench, take(&bench, true, leads ? MAIL_NEWS : MAIL_RELEASE), 0);
    if (!leads) {
        dispatch_tell(&bench.dispatch, 0, NULL, bench.now_ms);
        ck_assert_int_eq(idle_ms(&bench), NEWS_MS_MAX);
    }
    dispatch_release(&bench.dispatch);
}
END_TEST

START_TEST(an_unread_cut_outlasts_later_news_of_its_term)
{
    static const struct {
        uint64_t term, cut_idx, read_idx;
    } rows[] = {{1, 0, 40}, {1, 45, 45}, {2, 0, 0}};
    struct bench bench = begin();
    for (size_t i = 0; i < sizeof rows / sizeof *rows; i++) {
        tell(&bench, 0, 1, 40);
        tell(&bench, 0, rows[i].term, rows[i].cut_idx);
        finish(&bench, take(&bench, true, MAIL_NEWS), 0);
        ck_assert_uint_eq(bench.news.cut.first_idx, rows[i].read_idx);
        tell(&bench, 0, rows[i].term, 0);
        finish(&bench, take(&bench, true, MAIL_NEWS), 0);
        ck_assert_uint_eq(bench.news.cut.first_idx, 0);
    }
    dispatch_release(&bench.dispatch);
}
END_TEST

START_TEST(only_a_leader_with_recent_news_may_upload)
{
    struct bench bench = begin();
    tell(&bench, 0, 2, 0);
    ck_assert(dispatch_leads(&bench.dispatch, 0, 2, bench.now_ms + NEWS_MS_MAX - 1));
    ck_assert(!dispatch_leads(&bench.dispatch, 0, 2, bench.now_ms + NEWS_MS_MAX));
    ck_assert(!dispatch_leads(&bench.dispatch, 0, 1, bench.now_ms));
    dispatch_tell(&bench.dispatch, 0, NULL, bench.now_ms);
    ck_assert(!dispatch_leads(&bench.dispatch, 0, 2, bench.now_ms));
    dispatch_release(&bench.dispatch);
}
END_TEST

/* dispatch_finish returns whether the report has changed. A cut's position is its number in the
 * global order of events. */
START_TEST(a_report_is_passed_on_when_its_cut_or_its_error_changes)
{
    struct bench bench = begin();
    struct dispatch *dispatch = &bench.dispatch;
    struct shipper_report report = {.bucket = {.idx = 50, .position = 80}};
    for (unsigned i = 0; i < 3; i++) {
        tell(&bench, 0, 1, 0);
        const struct dispatch_task task = take(&bench, true, MAIL_NEWS);
        ck_assert_int_eq(dispatch_finish(dispatch, &task, &(struct step){0}, &report), i < 2);
        report.error[0] = '!';
    }
    ck_assert(dispatch_has_cut(dispatch, 0, 50, 80));
    ck_assert(!dispatch_has_cut(dispatch, 0, 51, 80) && !dispatch_has_cut(dispatch, 0, 50, 81));
    dispatch_release(dispatch);
    dispatch_release(dispatch);
}
END_TEST

START_TEST(the_first_news_is_urgent_work_in_any_term)
{
    struct bench bench = begin();
    for (uint32_t i = 0; i < BUCKETS; i++)
        dispatch_tell(&bench.dispatch, i, &(struct bucket_news){.point.idx = 1}, bench.now_ms);
    for (unsigned i = 0; i < URGENT_WORKERS; i++)
        take(&bench, true, MAIL_NEWS);
    ck_assert_int_eq(idle_ms(&bench), SLOW_MS);
    dispatch_release(&bench.dispatch);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("archive_dispatch");
    tcase_add_test(tcase, buckets_take_turns_and_each_class_has_its_workers);
    tcase_add_test(tcase, a_bucket_waits_until_its_time_or_for_news_or_a_step);
    tcase_add_test(tcase, maintenance_that_hangs_leaves_a_slot_for_new_entries);
    tcase_add_loop_test(tcase, a_term_ends_only_when_its_steps_have, 0, 3);
    tcase_add_test(tcase, an_unread_cut_outlasts_later_news_of_its_term);
    tcase_add_test(tcase, only_a_leader_with_recent_news_may_upload);
    tcase_add_test(tcase, a_report_is_passed_on_when_its_cut_or_its_error_changes);
    tcase_add_test(tcase, the_first_news_is_urgent_work_in_any_term);
    return run_case(tcase);
}
