/* Tests how archived, the process that copies the logs to object storage, takes a consistent *cut*:
 * a position in the global order of events at which a restore can end. A bucket is a Raft group
 * with one log. The tests go action by action, in virtual time.
 *
 * A *cycle* asks the supervisor for each led bucket's *point* (its term and committed index), then
 * asks netd, the process that serves clients, for the store's position, and then reads the points
 * again. The position counts only if the same leader was confirmed after it was told. The result is
 * posted as *news* for the bucket's shipper, which uploads the entries. Cycles run at least every 5
 * s, and take a cut every INTERVAL_MS. The test plays the supervisor and netd of a node with two
 * buckets.
 *
 * A leader is confirmed as of the time by which it knows all that was committed. A point with idx 0
 * means that it has none yet, and it is asked again after POLL_MS. Until a cut has succeeded in the
 * first 10 s, cycles are 200 ms apart. After a wake-up, or while a stop waits, they are 50 ms
 * apart. Second points are first asked for 1 ms after the position, so 4999 completes a cycle's 5
 * s. */
#include "archived/core/cycles.h"
#include "tests/unit/run.h"

enum { BUCKETS = 2, INTERVAL_MS = 8000, ELECTION_MS = 1000, START_MS = 50000, POLL_MS = 20 };

/* Asserts that this action comes next, after exactly `ms`, and advances the clock to it. */
#define AWAIT(action, ms) await(bench, action, ms, __LINE__)

struct bench {
    struct dispatch dispatch;
    struct cycles cycles;
    int64_t now_ms;
    /* The supervisor's answer. The node leads the buckets whose point has a term. */
    struct msg_archive_reply reply;
    struct rec_archive_point points[BUCKETS];
    int64_t unsure_ms; /* how long ago the leaders were last confirmed */
};

/* Starts a node that leads bucket 0, in term 2 and at entry 50, and doesn't lead bucket 1. */
static struct bench *begin(void)
{
    struct bench *bench = malloc(sizeof *bench);
    ASSERT(bench != NULL);
    *bench = (struct bench){.now_ms = START_MS,
                            .reply = {.generation = 3, .format = 4},
                            .points = {{.term = 2, .idx = 50}, {.bucket = 1}}};
    dispatch_init(&bench->dispatch, BUCKETS, INTERVAL_MS);
    cycles_init(&bench->cycles, &(struct cycles_config){BUCKETS, INTERVAL_MS, ELECTION_MS, false},
                &bench->dispatch, START_MS);
    return bench;
}

static void end(struct bench *bench)
{
    cycles_release(&bench->cycles);
    ck_assert_ptr_null(bench->cycles.buckets);
    dispatch_release(&bench->dispatch);
    free(bench);
}

static void answer_points(struct bench *bench)
{
    struct buf points = {0};
    for (unsigned i = 0; i < BUCKETS; i++) {
        bench->points[i].confirmed_ms = (uint64_t)(bench->now_ms - bench->unsure_ms);
        if (bench->points[i].term != 0)
            rec_pack_archive_point(&points, &bench->points[i]);
    }
    bench->reply.points = buf_span(&points);
    cycles_on_points(&bench->cycles, &bench->reply, bench->now_ms);
    buf_release(&points);
}

/* Implements AWAIT, and answers the action unless it asks for a position or probes the archive's
 * prefix. A request for the cluster's state is always refused. */
static void await(struct bench *bench, enum cycle_action action, int64_t ms, int line)
{
    struct cycles *cycles = &bench->cycles;
    ck_assert_msg(cycles_next(cycles, bench->now_ms + ms) == action &&
                      (ms == 0 || cycles_next(cycles, bench->now_ms + ms - 1) == CYCLE_WAIT),
                  "line %d: action %d in %ld ms", line, cycles->next,
                  cycles->due_ms - bench->now_ms);
    bench->now_ms += ms;
    if (action == CYCLE_BEGIN)
        cycles_on_begun(cycles, true, bench->now_ms);
    if (action == CYCLE_BEGIN || action == CYCLE_ASK_FIRST_POINTS ||
        action == CYCLE_ASK_SECOND_POINTS)
        answer_points(bench);
    if (action == CYCLE_ASK_CLUSTER)
        cycles_on_cluster(cycles, NULL, bench->now_ms);
    cycles_check_invariants(cycles);
}

/* Expects a request for a position, and answers it. A position of 0 refuses the request. */
static void tell_position(struct bench *bench, uint64_t position)
{
    const struct msg_position_reply reply = {.position = position};
    AWAIT(CYCLE_ASK_POSITION, 0);
    cycles_on_position(&bench->cycles, position != 0 ? &reply : NULL, bench->now_ms);
}

static void finish_cut(struct bench *bench, uint64_t position)
{
    tell_position(bench, position);
    AWAIT(CYCLE_ASK_SECOND_POINTS, 1);
}

/* Reads the bucket's mailbox, and asserts what it has: nothing, news, or MAIL_RELEASE for a bucket
 * that the node no longer leads. */
static struct bucket_news read_news(struct bench *bench, uint32_t bucket, enum dispatch_mail mail)
{
    struct bucket_news news = {0};
    ck_assert_int_eq(
        dispatch_read(&bench->dispatch, &(struct dispatch_task){.bucket = bucket}, &news), mail);
    return news;
}

/* Lets bucket 0's shipper report that the archive has this entry and this cut. */
static void report_shipped(struct bench *bench, uint64_t idx, uint64_t position)
{
    bench->dispatch.buckets[0].report.bucket =
        (struct rec_shipped_bucket){.idx = idx, .position = position};
}

/* The confirmation lags by about 300 ms, so the cycle waits until it has passed the position's
 * time. */
START_TEST(the_second_point_is_confirmed_after_the_position)
{
    struct bench *bench = begin();
    bench->unsure_ms = 300;
    AWAIT(CYCLE_BEGIN, 0);
    bench->points[0].idx = 0;
    finish_cut(bench, 100);
    bench->points[0].idx = 55;
    AWAIT(CYCLE_ASK_SECOND_POINTS, POLL_MS);
    bench->unsure_ms++;
    AWAIT(CYCLE_ASK_SECOND_POINTS, 300 - POLL_MS);
    read_news(bench, 0, MAIL_NONE);
    AWAIT(CYCLE_ASK_SECOND_POINTS, 1);
    const struct bucket_news news = read_news(bench, 0, MAIL_NEWS);
    ck_assert(news.cut.first_idx == 50 && news.cut.second_idx == 55 && news.cut.position == 100);
    ck_assert(news.cut.taken_ms == START_MS && news.generation == 3 && news.format == 4 &&
              !news.is_awaited);
    read_news(bench, 1, MAIL_NONE);
    end(bench);
}
END_TEST

/* A cycle waits two election timeouts and 200 ms for the confirmation. The last two requests come 1
 * ms before that limit, and at it. */
START_TEST(a_cut_has_no_position_if_its_leader_stays_unsure)
{
    struct bench *bench = begin();
    AWAIT(CYCLE_BEGIN, 0);
    bench->unsure_ms = (2 * ELECTION_MS) + 198;
    finish_cut(bench, 100);
    bench->unsure_ms++;
    AWAIT(CYCLE_ASK_SECOND_POINTS, (2 * ELECTION_MS) + 198);
    bench->unsure_ms++;
    AWAIT(CYCLE_ASK_SECOND_POINTS, 1);
    const struct cut cut = read_news(bench, 0, MAIL_NEWS).cut;
    ck_assert(cut.first_idx == 50 && cut.position == 0);
    end(bench);
}
END_TEST

/* A leader without a cut in its term gets one 1000 ms after the last try, and not after 999. */
START_TEST(a_cut_across_two_terms_has_no_position_and_is_soon_repeated)
{
    struct bench *bench = begin();
    AWAIT(CYCLE_BEGIN, 0);
    finish_cut(bench, 100);
    bench->points[0].term++;
    AWAIT(CYCLE_BEGIN, 4999);
    bench->points[0].term++;
    finish_cut(bench, 200);
    ck_assert_uint_eq(read_news(bench, 0, MAIL_NEWS).cut.position, 0);
    bench->now_ms += 999;
    for (unsigned i = 0; i < 2; i++, bench->now_ms++) {
        cycles_on_wake(&bench->cycles, bench->now_ms);
        AWAIT(CYCLE_BEGIN, 0);
    }
    finish_cut(bench, 300);
    ck_assert_uint_eq(read_news(bench, 0, MAIL_NEWS).cut.position, 300);
    end(bench);
}
END_TEST

START_TEST(cycles_between_the_cuts_only_look_at_the_leaders)
{
    struct bench *bench = begin();
    AWAIT(CYCLE_BEGIN, 0);
    finish_cut(bench, 100);
    read_news(bench, 0, MAIL_NEWS);
    AWAIT(CYCLE_BEGIN, 4999);
    ck_assert_uint_eq(read_news(bench, 0, MAIL_NEWS).cut.first_idx, 0);
    AWAIT(CYCLE_BEGIN, INTERVAL_MS - 5000);
    tell_position(bench, 0);
    ck_assert_uint_eq(read_news(bench, 0, MAIL_NEWS).cut.position, 0);
    bench->points[0].term = 0;
    AWAIT(CYCLE_BEGIN, 5000);
    read_news(bench, 0, MAIL_RELEASE);
    AWAIT(CYCLE_BEGIN, INTERVAL_MS - 5000);
    AWAIT(CYCLE_BEGIN, 5000);
    end(bench);
}
END_TEST

START_TEST(a_starting_node_repeats_a_failed_cut_soon_for_ten_seconds)
{
    struct bench *bench = begin();
    for (int64_t ms = 0; ms <= 10000; ms += 200) {
        AWAIT(CYCLE_BEGIN, ms == 0 ? 0 : 200);
        tell_position(bench, 0);
    }
    AWAIT(CYCLE_BEGIN, 5000);
    end(bench);
}
END_TEST

START_TEST(a_leader_without_a_point_is_asked_ten_times_in_each_cycle)
{
    struct bench *bench = begin();
    bench->points[1] = (struct rec_archive_point){.bucket = 1, .term = 2, .idx = 9};
    AWAIT(CYCLE_BEGIN, 0);
    tell_position(bench, 0);
    read_news(bench, 1, MAIL_NEWS);
    bench->points[1].idx = 0;
    for (uint64_t cycle = 0; cycle < 2; cycle++) {
        AWAIT(CYCLE_BEGIN, cycle == 0 ? 200 : 200 - (9 * POLL_MS));
        for (unsigned i = 0; i < 9; i++)
            AWAIT(CYCLE_ASK_FIRST_POINTS, POLL_MS);
        tell_position(bench, 100 * cycle);
    }
    AWAIT(CYCLE_ASK_SECOND_POINTS, 1);
    ck_assert_uint_eq(read_news(bench, 0, MAIL_NEWS).cut.position, 100);
    read_news(bench, 1, MAIL_NONE);
    end(bench);
}
END_TEST

START_TEST(an_idle_bucket_needs_no_second_point_and_a_wakeup_waits_for_the_cycle)
{
    struct bench *bench = begin();
    report_shipped(bench, 50, 100);
    AWAIT(CYCLE_BEGIN, 0);
    cycles_on_wake(&bench->cycles, bench->now_ms);
    tell_position(bench, 100);
    AWAIT(CYCLE_BEGIN, 50);
    AWAIT(CYCLE_BEGIN, 5000);
    end(bench);
}
END_TEST

START_TEST(a_cut_that_a_peer_waits_for_is_repeated_each_second_until_it_is_shipped)
{
    struct bench *bench = begin();
    bench->reply.wanted_position = 100;
    AWAIT(CYCLE_BEGIN, 0);
    finish_cut(bench, 100);
    ck_assert(read_news(bench, 0, MAIL_NEWS).is_awaited);
    for (unsigned i = 0; i < 20; i++)
        AWAIT(CYCLE_BEGIN, 50);
    finish_cut(bench, 100);
    report_shipped(bench, 50, 100);
    for (unsigned i = 0; i < 30; i++)
        AWAIT(CYCLE_BEGIN, 50);
    end(bench);
}
END_TEST

START_TEST(an_empty_node_probes_the_prefix_until_that_is_empty)
{
    static const struct {
        int64_t after_ms;
        enum archive_prefix prefix;
    } probes[] = {
        {0, ARCHIVE_PREFIX_UNKNOWN}, {200, ARCHIVE_PREFIX_USED}, {5000, ARCHIVE_PREFIX_EMPTY}};
    struct bench *bench = begin();
    bench->reply.is_waiting = true;
    for (size_t i = 0; i < sizeof probes / sizeof *probes; i++) {
        AWAIT(CYCLE_BEGIN, probes[i].after_ms);
        AWAIT(CYCLE_PROBE_PREFIX, 0);
        cycles_on_prefix(&bench->cycles, probes[i].prefix, bench->now_ms);
    }
    AWAIT(CYCLE_BEGIN, INTERVAL_MS - 5000);
    bench->reply.is_stopping = true;
    AWAIT(CYCLE_BEGIN, 5000);
    AWAIT(CYCLE_EXIT, 0);
    end(bench);
}
END_TEST

START_TEST(nothing_is_shipped_without_the_key)
{
    struct bench *bench = begin();
    cycles_on_begun(&bench->cycles, false, bench->now_ms);
    answer_points(bench);
    read_news(bench, 0, MAIL_NONE);
    AWAIT(CYCLE_BEGIN, 200);
    end(bench);
}
END_TEST

/* A stop's first cycle only looks at the cluster, and its second takes the cut. A bucket has
 * lost its quorum here, so it waits just for the entries up to its first point, 50. ARCHIVE_BLOCKED
 * means that the archive has another history, and then nothing is uploaded. */
START_TEST(a_stop_without_a_position_ships_the_entries_unless_the_archive_has_diverged)
{
    struct bench *bench = begin();
    bench->reply.is_stopping = true;
    AWAIT(CYCLE_BEGIN, 0);
    AWAIT(CYCLE_ASK_CLUSTER, 0);
    ck_assert_uint_eq(read_news(bench, 0, MAIL_NEWS).cut.first_idx, 0);
    AWAIT(CYCLE_BEGIN, 50);
    ck_assert_uint_eq(read_news(bench, 0, MAIL_NEWS).cut.first_idx, 50);
    tell_position(bench, 0);
    report_shipped(bench, 49, 0);
    cycles_on_cluster(&bench->cycles, &(struct msg_cluster_reply){0}, bench->now_ms);
    bench->points[0].idx = 60;
    AWAIT(CYCLE_BEGIN, 50);
    if (_i == 0)
        report_shipped(bench, 50, 0);
    else
        bench->dispatch.buckets[0].report.bucket.state = ARCHIVE_BLOCKED;
    AWAIT(CYCLE_ASK_CLUSTER, 0);
    AWAIT(CYCLE_EXIT, 0);
    end(bench);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("archive_cuts");
    tcase_add_test(tcase, the_second_point_is_confirmed_after_the_position);
    tcase_add_test(tcase, a_cut_has_no_position_if_its_leader_stays_unsure);
    tcase_add_test(tcase, a_cut_across_two_terms_has_no_position_and_is_soon_repeated);
    tcase_add_test(tcase, cycles_between_the_cuts_only_look_at_the_leaders);
    tcase_add_test(tcase, a_starting_node_repeats_a_failed_cut_soon_for_ten_seconds);
    tcase_add_test(tcase, a_leader_without_a_point_is_asked_ten_times_in_each_cycle);
    tcase_add_test(tcase, an_idle_bucket_needs_no_second_point_and_a_wakeup_waits_for_the_cycle);
    tcase_add_test(tcase, a_cut_that_a_peer_waits_for_is_repeated_each_second_until_it_is_shipped);
    tcase_add_test(tcase, an_empty_node_probes_the_prefix_until_that_is_empty);
    tcase_add_test(tcase, nothing_is_shipped_without_the_key);
    tcase_add_loop_test(
        tcase, a_stop_without_a_position_ships_the_entries_unless_the_archive_has_diverged, 0, 2);
    return run_case(tcase);
}
