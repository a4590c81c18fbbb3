/* Tests how a bucket measures the ages of events, in virtual time, for a stream's MAXAGE and for
 * deletion.rules alike. An age is the time for which the bucket has run since the event's commit,
 * by the monotonic clock. So no wall clock makes a trim early, and downtime only delays it.
 *
 * Ages are kept in a table of *marks*, each of which says that the log up to a *point* was
 * committed by a time. The leader now and then writes that table into the log, as a *record*, from
 * which a restart goes on.
 *
 * A bucket is one replicated log. A position is an event's place in the global order, about the
 * wall clock's nanoseconds. let_pass advances both clocks, and a change of `clock_ms` moves only
 * the wall clock. wal_leave starts a new segment. The bounds allow an hour for the rules, which are
 * applied hourly, and up to another after a restart, since records are at most an hour apart. */
#include "bucketd/core/bucket_internal.h"
#include "tests/unit/bucketd/deletion_run.h"
#include "tests/unit/run.h"

#define DAY_NS    (24 * HOUR_NS)
#define MINUTE_NS (HOUR_NS / 60)
#define YEAR_MS   (365 * RETENTION_DAY_MS)
#define AGE_NS    (4 * DAY_NS)

/* The two ways to set a maximum age. Loop tests choose one by their index. */
enum way { BY_MAX_AGE, BY_RULE, WAYS };

static enum way way_of(int index)
{
    return (enum way)(index % WAYS);
}

static uint64_t time_ms(const struct bucket_run *run)
{
    return run->clock_ms + (run->now_ns / NS_PER_MS);
}

/* Appends an event whose position comes from the wall clock, as netd would propose it. */
static void append_now(struct bucket_run *run, const char *stream)
{
    run->proposal = time_ms(run) * POSITIONS_PER_MS;
    bucket_run_send(run, 0, stream, 1);
    bucket_run_settle(run);
}

static uint64_t first_of(struct bucket_run *run, const char *stream)
{
    return read_stream(run, stream).from;
}

static void restart_after(struct bucket_run *run, uint64_t down_ns)
{
    bucket_run_close(run);
    run->clock_ms = time_ms(run) + (down_ns / NS_PER_MS);
    run->now_ns = 0; /* The machine boots again. */
    bucket_run_open(run);
}

static struct bucket_run *open_plain(void)
{
    struct bucket_run *run = bucket_run_new();
    run->config.segment_bytes = 1U << 20;
    bucket_run_open(run);
    return run;
}

/* The events of "s" are to live for so many days from now on. */
static void retain_days(struct bucket_run *run, enum way way, unsigned days)
{
    const struct rec_deletion_ask wanted = {.kind = DELETION_CONFIGURE,
                                            .partition_key = bucket_run_key(0),
                                            .stream = span_str("s"),
                                            .max_age_s = days * 86400ULL};
    struct span word;
    if (way == BY_RULE) {
        ck_assert(days == 4 || days == 40); /* The rules point into their text. */
        ck_assert_ptr_null(
            retention_parse(span_str(days == 4 ? "s=4d" : "s=40d"), &run->config.rules, &word));
        restart_after(run, 0);
        return;
    }
    const struct rec_new_event event = {.stream = span_str(DELETIONS_STREAM)};
    ck_assert_int_eq(store(run, deletions_key(0), run->appended++, event, &wanted).tag,
                     TAG_append_reply);
}

static void retain(struct bucket_run *run, enum way way)
{
    retain_days(run, way, AGE_NS / DAY_NS);
}

static struct bucket_run *open_retaining(enum way way)
{
    struct bucket_run *run = open_plain();
    append_now(run, "s");
    retain(run, way);
    return run;
}

/* Asserts that exactly one more event of "s" is trimmed: not before `least_ns` from now, and by
 * `most_ns`. */
static void check_goes_between(struct bucket_run *run, uint64_t least_ns, uint64_t most_ns)
{
    const uint64_t first = first_of(run, "s");
    let_pass(run, least_ns);
    ck_assert_uint_eq(first_of(run, "s"), first);
    let_pass(run, most_ns - least_ns);
    ck_assert_uint_eq(first_of(run, "s"), first + 1);
}

/* Returns by how many seconds the bucket reports its trims to be later than the wall clock says. */
static uint64_t delay_s_of(const struct bucket_run *run)
{
    struct replica_state state;
    bucket_get_replica_state(run->bucket, &state);
    return state.age_delay_s;
}

/* --- wall clocks --- */

START_TEST(a_jump_of_the_wall_clock_neither_hastens_nor_delays_a_trim)
{
    struct bucket_run *run = open_retaining(way_of(_i));
    let_pass(run, DAY_NS);
    run->clock_ms += _i < WAYS ? YEAR_MS : -YEAR_MS;
    check_goes_between(run, 3 * DAY_NS - MINUTE_NS, 3 * DAY_NS + HOUR_NS + MINUTE_NS);
    bucket_run_free(run);
}
END_TEST

START_TEST(an_event_of_a_clock_that_was_behind_lives_for_its_age)
{
    struct bucket_run *run = open_plain();
    run->clock_ms -= 40 * RETENTION_DAY_MS;
    append_now(run, "s");
    retain(run, way_of(_i));
    run->clock_ms += 40 * RETENTION_DAY_MS;
    append_now(run, "other");
    check_goes_between(run, AGE_NS - MINUTE_NS, AGE_NS + HOUR_NS + MINUTE_NS);
    bucket_run_free(run);
}
END_TEST

START_TEST(no_start_with_a_clock_that_is_ahead_vouches_for_the_next)
{
    struct bucket_run *run = open_retaining(way_of(_i));
    for (unsigned start = 0; start < 3; start++) {
        restart_after(run, YEAR_MS * NS_PER_MS);
        append_now(run, "other");
        (void)wal_leave(run->bucket->wal);
        let_pass(run, 25 * HOUR_NS);
    }
    check_goes_between(run, 21 * HOUR_NS - MINUTE_NS, 25 * HOUR_NS);
    bucket_run_free(run);
}
END_TEST

/* Positions never go back, so they stay a year ahead of the clock. */
START_TEST(events_expire_after_the_clock_was_ahead)
{
    struct bucket_run *run = open_plain();
    run->clock_ms += YEAR_MS;
    append_now(run, "other");
    run->clock_ms -= YEAR_MS;
    append_now(run, "s");
    retain(run, way_of(_i));
    check_goes_between(run, AGE_NS - MINUTE_NS, AGE_NS + HOUR_NS + MINUTE_NS);
    bucket_run_free(run);
}
END_TEST

/* A suspend moves only the wall clock, and so does a jump. No timer is due for days. */
START_TEST(a_suspend_is_reported_within_a_minute_and_a_corrected_clock_ends_that)
{
    struct bucket_run *run = open_retaining(way_of(_i));
    let_pass(run, DAY_NS + MINUTE_NS);
    ck_assert_uint_eq(delay_s_of(run), 0);
    for (uint64_t days = 1; days <= 2; days++) {
        run->clock_ms += RETENTION_DAY_MS;
        let_pass(run, MINUTE_NS);
        ck_assert_uint_eq(delay_s_of(run) / 3600, days * 24);
    }
    ck_assert_uint_le(bucket_turn(run->bucket), run->now_ns + MINUTE_NS);
    run->clock_ms -= 2 * RETENTION_DAY_MS;
    let_pass(run, MINUTE_NS);
    ck_assert_uint_eq(delay_s_of(run), 0);
    bucket_run_free(run);
}
END_TEST

START_TEST(small_jumps_add_up_to_a_reported_delay)
{
    struct bucket_run *run = open_plain();
    append_now(run, "s");
    const struct rec_deletion_ask wanted = {.kind = DELETION_CONFIGURE,
                                            .partition_key = bucket_run_key(0),
                                            .stream = span_str("s"),
                                            .max_age_s = 160};
    (void)store(run, deletions_key(0), run->appended++,
                (struct rec_new_event){.stream = span_str(DELETIONS_STREAM)}, &wanted);
    for (unsigned i = 0; i < 30; i++) {
        run->clock_ms += 1000;
        let_pass(run, 1000 * NS_PER_MS);
    }
    ck_assert_uint_ge(delay_s_of(run), 28);
    bucket_run_free(run);
}
END_TEST

/* The stream's first event has nearly always expired, and waits for the next batch of trims. The
 * loop's index also chooses between downtime and a suspend. */
START_TEST(a_busy_stream_has_its_delay_reported_without_a_gap)
{
    struct bucket_run *run = open_retaining(way_of(_i));
    uint64_t late_below = 1;
    for (; late_below < 6 * 24; late_below++) {
        let_pass(run, HOUR_NS);
        append_now(run, "s");
    }
    ck_assert_uint_eq(delay_s_of(run), 0);
    if (_i < WAYS)
        restart_after(run, 10 * DAY_NS);
    else
        run->clock_ms += 10 * RETENTION_DAY_MS;
    let_pass(run, MINUTE_NS);
    for (unsigned i = 0; first_of(run, "s") < late_below; i++) {
        ck_assert_uint_ge(delay_s_of(run), 10 * 86400);
        ck_assert_uint_lt(i, 6 * 24 * 3);
        if (i % 3 == 0)
            append_now(run, "s");
        let_pass(run, 20 * MINUTE_NS);
    }
    let_pass(run, AGE_NS / 10 + MINUTE_NS);
    ck_assert_uint_eq(delay_s_of(run), 0);
    bucket_run_free(run);
}
END_TEST

/* Records alone fill the first segment. */
START_TEST(a_delay_is_reported_behind_a_segment_without_events)
{
    struct bucket_run *run = open_plain();
    run->config.segment_bytes = 128U << 10;
    retain_days(run, BY_RULE, 40);
    for (unsigned hour = 0; bucket_run_segments(run) == 1; hour++) {
        ck_assert_uint_lt(hour, 39 * 24);
        let_pass(run, HOUR_NS);
    }
    append_now(run, "s");
    restart_after(run, 10 * DAY_NS);
    let_pass(run, MINUTE_NS);
    ck_assert_uint_ge(delay_s_of(run), 10 * 86400);
    bucket_run_free(run);
}
END_TEST

/* --- restarts --- */

/* One event a day is to live for 40 days. The loop's index chooses the way, whether the process
 * stops or crashes, and how often. Each event must go within the bound of a bucket that never
 * restarts, plus the time that the manual says each restart may lose. */
START_TEST(events_go_on_time_however_often_the_bucket_restarts)
{
    enum { DAYS = 40 };
    static const unsigned hours_of[] = {24, 7 * 24, 1};
    const enum way way = way_of(_i);
    const bool crashes = _i / WAYS % 2 == 1;
    const unsigned hours = hours_of[_i / WAYS / 2];
    const uint64_t lost_ms = 1000 + (crashes ? min_u64(3600000, hours * 3600000 / 5) : 0);
    const uint64_t age_ms = DAYS * RETENTION_DAY_MS;
    const uint64_t most_ms = age_ms + (age_ms / (way == BY_RULE ? 4 : 10));
    struct bucket_run *run = open_plain();
    append_now(run, "s");
    retain_days(run, way, DAYS);
    for (unsigned hour = 1; hour <= 75 * 24; hour++) {
        let_pass(run, HOUR_NS);
        if (hour % 24 == 0)
            append_now(run, "s");
        const uint64_t first = first_of(run, "s");
        const uint64_t first_hours = hour - (24 * first);
        ck_assert(first == 0 || first_hours + 24 >= DAYS * 24);
        ck_assert_uint_le(first_hours * 3600000, most_ms + ((first_hours / hours + 1) * lost_ms));
        if (hour % hours != 0)
            continue;
        if (!crashes)
            bucket_stop(run->bucket);
        restart_after(run, 0);
    }
    bucket_run_free(run);
}
END_TEST

/* The bucket restarts every half hour. Before a crash, it has had an append every five minutes. */
START_TEST(events_age_through_restarts_before_retention_is_turned_on)
{
    const bool crashes = _i == 1;
    struct bucket_run *run = open_plain();
    append_now(run, "s");
    for (unsigned start = 0; start < 6 * 48; start++) {
        for (unsigned i = 0; i < 6; i++) {
            let_pass(run, 5 * MINUTE_NS);
            if (crashes)
                append_now(run, "other");
        }
        if (!crashes)
            bucket_stop(run->bucket);
        restart_after(run, 0);
    }
    retain(run, BY_MAX_AGE);
    let_pass(run, MINUTE_NS);
    ck_assert_uint_eq(first_of(run, "s"), 1);
    bucket_run_free(run);
}
END_TEST

START_TEST(downtime_delays_a_trim_and_is_reported_until_then)
{
    struct bucket_run *run = open_retaining(way_of(_i));
    let_pass(run, 2 * DAY_NS);
    ck_assert_uint_eq(delay_s_of(run), 0);
    if (_i >= WAYS) { /* The record is then in the snapshot of the segment before. */
        append_now(run, "other");
        (void)wal_leave(run->bucket->wal);
        let_pass(run, NS_PER_MS);
    }
    restart_after(run, 10 * DAY_NS);
    let_pass(run, 10 * NS_PER_MS);
    ck_assert_uint_ge(delay_s_of(run), 10 * 86400);
    ck_assert_uint_le(delay_s_of(run), (10 * 86400) + 3602);
    check_goes_between(run, 2 * DAY_NS - MINUTE_NS, 2 * DAY_NS + 2 * HOUR_NS + MINUTE_NS);
    let_pass(run, _i >= WAYS ? 2 * DAY_NS : 0); /* A rule waits for the other event, too. */
    ck_assert_uint_eq(delay_s_of(run), 0);
    bucket_run_free(run);
}
END_TEST

/* bucket_stop writes a last record, whose ages are in whole seconds. restart_after alone writes
 * none, and so stands for a crash. */
START_TEST(a_graceful_stop_loses_less_than_a_second)
{
    struct bucket_run *run = open_retaining(BY_MAX_AGE);
    let_pass(run, DAY_NS + (HOUR_NS / 2));
    if (_i == 1) { /* The log is busy with a new segment. */
        (void)wal_leave(run->bucket->wal);
        (void)bucket_turn(run->bucket);
    }
    bucket_stop(run->bucket);
    restart_after(run, 0);
    const uint64_t left_ns = AGE_NS - DAY_NS - (HOUR_NS / 2);
    check_goes_between(run, left_ns, left_ns + (1002 * NS_PER_MS));
    bucket_run_free(run);
}
END_TEST

/* The interval between records is at most a quarter of the time for which the process has had
 * retention, except in its first seconds. */
START_TEST(a_node_that_crashes_often_keeps_three_quarters_of_its_time)
{
    struct bucket_run *run = open_retaining(way_of(_i));
    uint64_t running_ns = 0;
    for (; first_of(run, "s") == 0; running_ns += 3 * HOUR_NS) {
        ck_assert_uint_le(running_ns, AGE_NS * 4 / 3);
        restart_after(run, HOUR_NS);
        let_pass(run, 3 * HOUR_NS);
    }
    ck_assert_uint_ge(running_ns, AGE_NS);
    bucket_run_free(run);
}
END_TEST

/* One segment spans three ages, and a rule takes a restart. */
START_TEST(retention_that_is_turned_on_later_knows_the_ages)
{
    struct bucket_run *run = open_plain();
    for (unsigned day = 0; day < 12; day++) {
        append_now(run, "s");
        let_pass(run, DAY_NS - HOUR_NS);
        append_now(run, "other");
        let_pass(run, HOUR_NS);
    }
    append_now(run, "other");
    retain(run, way_of(_i));
    let_pass(run, MINUTE_NS);
    /* The 12 events are 12 days to 1 day old. The ninth is just at the age of 4 days, and may be
     * late, because the table knows an age only to a 32nd. */
    ck_assert_uint_ge(first_of(run, "s"), 8);
    let_pass(run, 21 * HOUR_NS - MINUTE_NS);
    ck_assert_uint_eq(first_of(run, "s"), 9);
    for (unsigned day = 0; day < 3; day++)
        check_goes_between(run, 3 * HOUR_NS - MINUTE_NS, DAY_NS);
    bucket_run_free(run);
}
END_TEST

/* The events of an older version have no record either, so this also covers an upgrade. */
START_TEST(events_without_a_record_count_from_the_start)
{
    struct bucket_run *run = open_plain();
    append_now(run, "s");
    restart_after(run, 100 * DAY_NS);
    retain(run, way_of(_i));
    let_pass(run, 10 * NS_PER_MS);
    ck_assert_uint_eq(delay_s_of(run), 100 * 86400);
    check_goes_between(run, AGE_NS - MINUTE_NS, AGE_NS + HOUR_NS + MINUTE_NS);
    bucket_run_free(run);
}
END_TEST

START_TEST(an_idle_bucket_without_retention_writes_nothing)
{
    struct bucket_run *run = open_plain();
    append_now(run, "s");
    for (unsigned start = 0; start < 2; start++) {
        const uint64_t last_idx = wal_last_idx(run->bucket->wal);
        for (unsigned hour = 0; hour < 48; hour++)
            let_pass(run, HOUR_NS);
        ck_assert_uint_eq(wal_last_idx(run->bucket->wal), last_idx);
        restart_after(run, 0);
    }
    bucket_run_free(run);
}
END_TEST

/* The bucket has retention only while the stream has an event. */
START_TEST(a_stream_that_empties_and_refills_adds_few_records)
{
    enum { REFILLS = 200 };
    const struct rec_deletion_ask wanted = {.kind = DELETION_CONFIGURE,
                                            .partition_key = bucket_run_key(0),
                                            .stream = span_str("s"),
                                            .max_age_s = 5};
    struct bucket_run *run = open_plain();
    append_now(run, "s");
    (void)store(run, deletions_key(0), run->appended++,
                (struct rec_new_event){.stream = span_str(DELETIONS_STREAM)}, &wanted);
    for (unsigned i = 0; i < REFILLS; i++) {
        let_pass(run, MINUTE_NS);
        ck_assert_uint_eq(first_of(run, "s"), i + 1);
        append_now(run, "s");
    }
    /* Records are log entries without events, and the 200 refills may add at most 40 of those. */
    ck_assert_uint_le(wal_last_idx(run->bucket->wal), stats_of(run).events + 40);
    bucket_run_free(run);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("aging");
    tcase_set_timeout(tcase, 60);
    tcase_add_loop_test(tcase, a_jump_of_the_wall_clock_neither_hastens_nor_delays_a_trim, 0,
                        2 * WAYS);
    tcase_add_loop_test(tcase, an_event_of_a_clock_that_was_behind_lives_for_its_age, 0, WAYS);
    tcase_add_loop_test(tcase, no_start_with_a_clock_that_is_ahead_vouches_for_the_next, 0, WAYS);
    tcase_add_loop_test(tcase, events_expire_after_the_clock_was_ahead, 0, WAYS);
    tcase_add_loop_test(
        tcase, a_suspend_is_reported_within_a_minute_and_a_corrected_clock_ends_that, 0, WAYS);
    tcase_add_test(tcase, small_jumps_add_up_to_a_reported_delay);
    tcase_add_loop_test(tcase, a_busy_stream_has_its_delay_reported_without_a_gap, 0, 2 * WAYS);
    SLOW(tcase_add_test(tcase, a_delay_is_reported_behind_a_segment_without_events));
    SLOW(tcase_add_loop_test(tcase, events_go_on_time_however_often_the_bucket_restarts, 0,
                             6 * WAYS));
    SLOW(tcase_add_loop_test(tcase, events_age_through_restarts_before_retention_is_turned_on, 0,
                             2));
    tcase_add_loop_test(tcase, downtime_delays_a_trim_and_is_reported_until_then, 0, 2 * WAYS);
    tcase_add_loop_test(tcase, a_graceful_stop_loses_less_than_a_second, 0, 2);
    tcase_add_loop_test(tcase, a_node_that_crashes_often_keeps_three_quarters_of_its_time, 0, WAYS);
    tcase_add_loop_test(tcase, retention_that_is_turned_on_later_knows_the_ages, 0, WAYS);
    tcase_add_loop_test(tcase, events_without_a_record_count_from_the_start, 0, WAYS);
    tcase_add_test(tcase, an_idle_bucket_without_retention_writes_nothing);
    tcase_add_test(tcase, a_stream_that_empties_and_refills_adds_few_records);
    return run_case(tcase);
}
