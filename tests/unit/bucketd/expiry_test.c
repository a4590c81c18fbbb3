/* Tests retention policies by age while the wall clock is wrong, in virtual time: no event is
 * trimmed before it is as old as its policy says, and each is trimmed in the end, at about 1.25
 * times that age. The policy keeps the stream "s" for four days. All tests run twice: on a log
 * without positions, and on one whose positions come from the wall clock.
 *
 * Ages are measured on the monotonic clock, which let_pass advances. The wall clock is `clock_ms`
 * plus that time, so setting `clock_ms` to RIGHT corrects it. A position is an event's place in the
 * global order, which netd, the process that receives the append, proposes from its clock.
 * read_stream's `from` is the first version that is left, and check_stream also takes an `e` for
 * each event. 946684800000 is the year 2000. */
#include "tests/unit/bucketd/deletion_run.h"
#include "tests/unit/run.h"

#define HOUR_MS (RETENTION_DAY_MS / 24)
#define YEAR_MS (365 * RETENTION_DAY_MS)
#define RIGHT   1800000000000ULL /* the clock when a run begins */
#define AGE_H   96U

/* Whether appends propose positions. */
static bool proposes;

static struct bucket_run *open_aging(void)
{
    struct bucket_run *run = open_run("s=4d");
    run->config.segment_bytes = 1U << 20;
    restart(run);
    return run;
}

/* Appends an event that has this time as its timestamp and in its id, as netd makes it. */
static void append_at(struct bucket_run *run, uint64_t now_ms)
{
    const struct uuid key = bucket_run_key(0);
    uint8_t random[16] = {0};
    struct buf events = {0};
    store_u32(random + 12, run->appended++);
    rec_pack_new_event(
        &events, &(struct rec_new_event){.event_id = uuid_event_id(now_ms, uuid_hash(&key), random),
                                         .timestamp_ms = now_ms,
                                         .stream = span_str("s"),
                                         .name = span_str("e"),
                                         .payload = span_str("p")});
    const struct msg request = {
        .tag = TAG_append_req,
        .u.append_req = {.partition_key = key,
                         .count = 1,
                         .events = buf_span(&events),
                         .proposal = proposes ? now_ms * POSITIONS_PER_MS : 0}};
    ck_assert_int_eq(ask(run, &request).tag, TAG_append_reply);
    buf_release(&events);
}

/* Appends an event each hour, so that a version is the hour of its append, and asserts that none is
 * trimmed early. */
static void live(struct bucket_run *run, unsigned hours)
{
    for (unsigned hour = 0; hour < hours; hour++) {
        append_at(run, run->clock_ms + run->now_ns / NS_PER_MS);
        let_pass(run, HOUR_NS);
        const uint64_t first = read_stream(run, "s").from;
        ck_assert_msg(first == 0 || run->appended - (first - 1) >= AGE_H,
                      "the event of hour %lu is gone in hour %u", first - 1, run->appended);
    }
}

static void check_trimmed(struct bucket_run *run)
{
    ck_assert_uint_le(run->appended - read_stream(run, "s").from, AGE_H + AGE_H / 4 + 2);
}

static void set_clock(struct bucket_run *run, uint64_t clock_ms, bool restarts)
{
    if (restarts)
        bucket_run_close(run);
    run->clock_ms = clock_ms;
    if (restarts)
        bucket_run_open(run);
}

START_TEST(a_right_clock_trims_in_time)
{
    struct bucket_run *run = open_aging();
    for (unsigned day = 0; day < 10; day++) {
        live(run, 24);
        check_trimmed(run);
    }
    bucket_run_free(run);
}
END_TEST

/* A restart loses the time since the ages were last written to the log, hence the wider bound. */
START_TEST(a_node_that_restarts_often_trims_too)
{
    struct bucket_run *run = open_aging();
    for (unsigned time = 0; time < 40; time++) {
        live(run, 6);
        restart(run);
    }
    ck_assert_uint_le(run->appended - read_stream(run, "s").from, AGE_H + AGE_H / 4 + 50);
    bucket_run_free(run);
}
END_TEST

/* Segments begin and end while the clock is wrong. */
START_TEST(a_clock_that_was_behind_for_days)
{
    const uint64_t wrong[] = {RIGHT - YEAR_MS, RIGHT - 3 * RETENTION_DAY_MS, 946684800000, 1};
    struct bucket_run *run = open_aging();
    live(run, 30);
    set_clock(run, wrong[_i / 2], _i % 2 == 1);
    live(run, 60);
    set_clock(run, RIGHT, _i % 2 == 1);
    live(run, 240);
    check_trimmed(run);
    bucket_run_free(run);
}
END_TEST

START_TEST(a_node_that_began_without_its_time)
{
    struct bucket_run *run = bucket_run_new();
    struct span word;
    run->config.segment_bytes = 1U << 20;
    ck_assert_ptr_null(retention_parse(span_str("s=4d"), &run->config.rules, &word));
    run->clock_ms = _i / 2 == 0 ? 1 : 946684800000;
    bucket_run_open(run);
    live(run, 60);
    set_clock(run, RIGHT, _i % 2 == 1);
    live(run, 240);
    check_trimmed(run);
    bucket_run_free(run);
}
END_TEST

/* The odd cases put the jump between two processes, so that neither sees it. */
START_TEST(a_clock_that_was_ahead_for_hours)
{
    const uint64_t wrong[] = {RIGHT + YEAR_MS, RIGHT + 3 * RETENTION_DAY_MS};
    struct bucket_run *run = open_aging();
    live(run, 60);
    set_clock(run, wrong[_i / 2], _i % 2 == 1);
    live(run, 20);
    set_clock(run, RIGHT, _i % 2 == 1);
    live(run, 240);
    check_trimmed(run);
    bucket_run_free(run);
}
END_TEST

START_TEST(small_steps_back_change_nothing)
{
    struct bucket_run *run = open_aging();
    for (unsigned step = 0; step < 12; step++) {
        live(run, 11);
        run->clock_ms -= HOUR_MS / 12;
    }
    check_trimmed(run);
    set_clock(run, RIGHT, false);
    live(run, 150);
    check_trimmed(run);
    bucket_run_free(run);
}
END_TEST

/* A netd whose clock is three days behind has proposed the position. With `listed`, the single
 * replica runs Raft as a cluster's member does. */
START_TEST(an_old_position_makes_no_event_older)
{
    struct bucket_run *run = open_aging();
    const bool replicated = _i == 1;
    run->config.listed = replicated;
    run->config.boot = 1;
    run->config.tick_ns = HOUR_NS / 6;
    run->config.election_timeout_ns = HOUR_NS / 2;
    restart(run);
    let_pass(run, 2 * HOUR_NS);
    append_at(run, RIGHT - 3 * RETENTION_DAY_MS);
    let_pass(run, AGE_H * HOUR_NS);
    check_stream(run, "s", 0, "e");
    let_pass(run, AGE_H / 4 * HOUR_NS);
    check_stream(run, "s", 1, "");
    bucket_run_free(run);
}
END_TEST

static int run_all(void)
{
    TCase *tcase = tcase_create("expiry");
    tcase_set_timeout(tcase, 120);
    tcase_add_test(tcase, a_right_clock_trims_in_time);
    tcase_add_test(tcase, a_node_that_restarts_often_trims_too);
    SLOW(tcase_add_loop_test(tcase, a_clock_that_was_behind_for_days, 0, 8));
    SLOW(tcase_add_loop_test(tcase, a_node_that_began_without_its_time, 0, 4));
    SLOW(tcase_add_loop_test(tcase, a_clock_that_was_ahead_for_hours, 0, 4));
    tcase_add_test(tcase, small_steps_back_change_nothing);
    tcase_add_loop_test(tcase, an_old_position_makes_no_event_older, 0, 2);
    return run_case(tcase);
}

int main(void)
{
    const int status = run_all();
    proposes = true;
    return status | run_all();
}
