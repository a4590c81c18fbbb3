/* Rules by age, to the hour: which time dates a segment, and what a walk through it trims. */
#include "bucketd/core/bucket_internal.h"
#include "bucketd/core/log/segment.h"
#include "tests/unit/bucketd/deletion_run.h"
#include "tests/unit/run.h"

#define HOUR_MS  (RETENTION_DAY_MS / 24)
#define BEGIN_MS 1800000000000ULL
/* The rules are applied a minute after the start, and then hourly. */
#define AT(hour) (BEGIN_MS + 60000 + ((hour)*HOUR_MS))
#define FUTURE   AT(9000)
#define CORRUPT  1U
#define AGE_H    48U
#define START_H  20U

struct times {
    uint64_t timestamp_ms, id_ms, position_ms;
};
#define ALL_AT(hour)                                                                               \
    {                                                                                              \
        AT(hour), AT(hour), AT(hour)                                                               \
    }

/* Three segments, of which the first two have an event. */
struct dating {
    uint64_t begun_ms[3];
    struct times events[2];
    uint64_t ended_h; /* from when the age of the first segment counts */
    bool warns;
};

static const struct dating datings[] = {
    {{AT(1), AT(5), AT(9)}, .ended_h = 5},
    {{AT(5), AT(5), AT(9)}, .ended_h = 5},
    {{FUTURE, AT(5), AT(9)}, .ended_h = 5},
    /* The next header is in doubt. */
    {{AT(6), AT(5), AT(9)}, .ended_h = 9, .warns = true},
    {{AT(1), FUTURE, AT(9)}, .ended_h = 9, .warns = true},
    {{AT(1), CORRUPT, AT(9)}, .ended_h = 9, .warns = true},
    {{1000, 2000, AT(9)}, .ended_h = 9, .warns = true},
    /* All are, so the process measures the age itself. */
    {{AT(10), AT(5), AT(9)}, .ended_h = START_H, .warns = true},
    /* Headers without a time. */
    {{0, 0, AT(9)}, {{AT(3), AT(3), 0}}, .ended_h = 3},
    {{0, 0, AT(9)}, {{AT(3), AT(2), 0}}, .ended_h = 9, .warns = true},
    /* The last event is newer than the next header. */
    {{AT(1), AT(5), AT(9)}, {{AT(7), AT(7), 0}}, .ended_h = 7},
    {{AT(1), AT(5), AT(9)}, {{FUTURE, FUTURE, 0}}, .ended_h = 5},
    {{AT(1), AT(5), AT(9)}, {{FUTURE, AT(7), AT(6)}}, .ended_h = 7},
    {{AT(1), AT(5), AT(9)}, {{AT(7), FUTURE, AT(6)}}, .ended_h = 7},
    /* The next event's position tells, unless it is ahead of its clock or before the segment. */
    {{AT(1), AT(5), AT(9)}, {{0}, ALL_AT(3)}, .ended_h = 3},
    {{AT(1), AT(5), AT(9)}, {{0}, ALL_AT(7)}, .ended_h = 5},
    {{AT(3), FUTURE, AT(9)}, {{0}, ALL_AT(3)}, .ended_h = 3},
    {{FUTURE, AT(5), AT(9)}, {{0}, ALL_AT(3)}, .ended_h = 3},
    {{AT(1), AT(5), AT(9)}, {{0}, {AT(2), AT(2), AT(3)}}, .ended_h = 5},
    {{AT(4), AT(5), AT(9)}, {{0}, ALL_AT(3)}, .ended_h = 5},
};

static void append_timed(struct bucket_run *run, const char *stream, struct times times)
{
    const struct uuid key = bucket_run_key(0);
    uint8_t random[16] = {0};
    struct buf events = {0};
    store_u32(random + 12, run->appended++);
    rec_pack_new_event(&events, &(struct rec_new_event){
                                    .event_id = uuid_event_id(times.id_ms, uuid_hash(&key), random),
                                    .timestamp_ms = times.timestamp_ms,
                                    .stream = span_str(stream),
                                    .name = span_str("e"),
                                    .payload = span_str("p")});
    const struct msg request = {.tag = TAG_append_req,
                                .u.append_req = {.partition_key = key,
                                                 .count = 1,
                                                 .events = buf_span(&events),
                                                 .proposal = times.position_ms * POSITIONS_PER_MS}};
    ck_assert_int_eq(ask(run, &request).tag, TAG_append_reply);
    buf_release(&events);
}

static void begin_segment(struct bucket_run *run, uint64_t clock_ms)
{
    run->clock_ms = clock_ms;
    for (const uint64_t next = wal_leave(run->bucket->wal);
         wal_durable(run->bucket->wal).segment < next;)
        bucket_run_settle(run);
}

static struct bucket_run *open_at(uint64_t clock_ms, uint64_t segment_bytes)
{
    struct bucket_run *run = bucket_run_new();
    run->clock_ms = clock_ms;
    run->config.partition_count = 2;
    run->config.segment_bytes = segment_bytes;
    run->config.may_have_deletions = true;
    bucket_run_open(run);
    return run;
}

static void start_with_rules(struct bucket_run *run, const char *rules)
{
    struct span word;
    bucket_run_close(run);
    ck_assert_ptr_null(retention_parse(span_str(rules), &run->config.rules, &word));
    run->clock_ms = BEGIN_MS;
    run->now_ns = START_H * HOUR_NS;
    bucket_run_open(run);
}

/* Until the rules have been applied in that hour. It skips the time in between. */
static void pass_until(struct bucket_run *run, uint64_t hour)
{
    for (uint64_t each = START_H; each <= hour; each++) {
        const uint64_t at_ns = (AT(each) - run->clock_ms) * NS_PER_MS;
        if (at_ns > run->now_ns) {
            run->now_ns = at_ns;
            ck_assert_uint_gt(expiry_turn(&run->bucket->writer, at_ns), at_ns);
            let_pass(run, WITHIN_NS);
        }
    }
}

static void check_goes_at(struct bucket_run *run, const char *stream, uint64_t hour)
{
    pass_until(run, hour - 1);
    check_stream(run, stream, 0, "e");
    pass_until(run, hour);
    check_stream(run, stream, 1, "");
}

START_TEST(a_segment_is_dated_by_the_times_that_are_not_in_doubt)
{
    const struct dating *dating = &datings[_i];
    struct bucket_run *run = open_at(dating->begun_ms[0], 16U << 10);
    struct log_count warnings = {.text = "deletion.age_unknown segment=0"};
    for (unsigned i = 0; i < 2; i++) {
        append_timed(run, i == 0 ? "s" : "other", dating->events[i]);
        begin_segment(run, dating->begun_ms[i + 1]);
    }
    start_with_rules(run, "s=2d");
    if (dating->begun_ms[1] == CORRUPT)
        mem_disk_bytes(run->mem, "segments/0000000001/data.evts")->ptr[20] ^= 1;
    log_count_begin(run, &warnings);
    check_goes_at(run, "s", dating->ended_h + AGE_H);
    ck_assert_uint_eq(warnings.lines, dating->warns);
    bucket_run_free(run);
}
END_TEST

/* The newest segment is left after a quarter of the shortest age. */
START_TEST(each_stream_goes_by_the_first_rule_that_matches)
{
    struct bucket_run *run = open_at(AT(START_H), 1U << 20);
    append(run, "counted");
    append(run, "short");
    append(run, "long");
    append(run, "trimmed");
    delete_in(run, "trimmed", DELETION_KEEP, 0);
    start_with_rules(run, "counted=5 short=2d *=3d");
    check_goes_at(run, "short", START_H + 12 + 48);
    ck_assert(span_equal(last_deletion(run).payload, span_str("{\"rule\":\"short=2d\"}")));
    check_goes_at(run, "long", START_H + 12 + 72);
    const struct rec_stored_event record = last_deletion(run);
    ck_assert(span_equal(record.payload, span_str("{\"rule\":\"*=3d\"}")));
    ck_assert_ptr_null(memmem(record.metadata.ptr, record.metadata.len, "},{", 3));
    ck_assert_uint_eq(record.version, 2);
    check_stream(run, "counted", 0, "e");
    ck_assert_uint_eq(stats_of(run).events, 4 + 3);
    bucket_run_free(run);
}
END_TEST

static struct bucket_run *open_with_streams(unsigned count)
{
    struct bucket_run *run = open_at(AT(0), 1U << 20);
    char name[16];
    for (unsigned segment = 0; segment < 2; segment++) {
        for (unsigned i = 0; i < count; i++) {
            snprintf(name, sizeof name, "s%u", i);
            bucket_run_send(run, 0, name, 1);
        }
        bucket_run_settle(run);
        begin_segment(run, AT(1 + (10 * segment)));
    }
    return run;
}

START_TEST(a_record_names_at_most_256_streams)
{
    struct bucket_run *run = open_with_streams(258);
    char name[16];
    if (_i == 1)
        run->config.cache_bytes = run->config.index_cache_bytes = 0;
    start_with_rules(run, "*=2d");
    run->mem->cold = _i == 1;
    pass_until(run, 1 + AGE_H);
    run->mem->cold = false;
    const struct rec_stored_event record = last_deletion(run);
    unsigned commas = 0;
    for (size_t i = 0; i + 3 <= record.metadata.len; i++)
        commas += memcmp(record.metadata.ptr + i, "},{", 3) == 0;
    ck_assert_uint_eq(record.version, 1);
    ck_assert_uint_eq(commas, 1);
    for (unsigned i = 0; i < 258; i++) {
        snprintf(name, sizeof name, "s%u", i);
        check_stream(run, name, 1, "e");
    }
    bucket_run_free(run);
}
END_TEST

START_TEST(a_walk_that_fails_is_repeated_an_hour_later)
{
    struct bucket_run *run = open_with_streams(1);
    struct log_count warnings = {.text = "deletion.rule_waits"};
    run->config.cache_bytes = run->config.index_cache_bytes = 0;
    start_with_rules(run, "*=2d");
    log_count_begin(run, &warnings);
    pass_until(run, AGE_H);
    run->now_ns = (AT(1 + AGE_H) - run->clock_ms) * NS_PER_MS;
    let_pass(run, NS_PER_MS);
    run->unreadable = true;
    let_pass(run, WITHIN_NS);
    run->unreadable = false;
    let_pass(run, WITHIN_NS);
    ck_assert_uint_eq(warnings.lines, 1);
    check_stream(run, "s0", 0, "ee");
    pass_until(run, 2 + AGE_H);
    check_stream(run, "s0", 1, "e");
    bucket_run_free(run);
}
END_TEST

START_TEST(rules_wait_until_the_data_format_allows_deletions)
{
    struct bucket_run *run = open_with_streams(1);
    run->config.may_have_deletions = false;
    start_with_rules(run, "*=2d");
    pass_until(run, 2 + AGE_H);
    check_stream(run, "s0", 0, "ee");
    bucket_allow_deletions(run->bucket);
    pass_until(run, 3 + AGE_H);
    check_stream(run, "s0", 1, "e");
    bucket_run_free(run);
}
END_TEST

/* It may have jumped just before. */
START_TEST(the_clock_is_believed_a_day_after_the_start)
{
    struct bucket_run *run = open_at(BEGIN_MS - (100 * HOUR_MS), 16U << 10);
    append(run, "s");
    begin_segment(run, run->clock_ms);
    start_with_rules(run, "s=2d");
    check_goes_at(run, "s", START_H + 24);
    bucket_run_free(run);
}
END_TEST

static enum err admit_to_line(struct transactions *transactions, const struct own_write *write)
{
    (void)transactions;
    return span_equal(write->stream, span_str("s0")) ? ERR_HELD : ERR_OK;
}

static enum err admit_to_full_line(struct transactions *transactions, const struct own_write *write)
{
    return admit_to_line(transactions, write) == ERR_OK ? ERR_OK : ERR_BUSY;
}

/* A full wait queue holds the walk up. Otherwise it goes on, and comes back after a minute. */
START_TEST(a_stream_with_a_locked_key_is_not_forgotten)
{
    const bool is_full = _i == 1;
    struct bucket_run *run = open_with_streams(2);
    start_with_rules(run, "*=2d");
    struct writer *writer = &run->bucket->writer;
    const __typeof__(writer->admit) admit = writer->admit;
    writer->admit = is_full ? admit_to_full_line : admit_to_line;
    pass_until(run, 1 + AGE_H);
    check_stream(run, "s0", 0, "ee");
    writer->admit = admit;
    let_pass(run, 58 * WITHIN_NS);
    check_stream(run, "s1", 1, "e");
    ck_assert_uint_eq(read_stream(run, "s0").from, is_full);
    let_pass(run, 2 * WITHIN_NS);
    check_stream(run, "s0", 1, "e");
    ck_assert_uint_gt(expiry_turn(writer, run->now_ns), run->now_ns + (HOUR_NS / 2));
    bucket_run_free(run);
}
END_TEST

START_TEST(a_trim_that_has_waited_is_stored_once_and_only_when_its_key_is_free)
{
    const struct own_write write = {
        .kind = OWN_RULE, .key = bucket_run_key(0), .stream = span_str("s0"), .first = 1};
    struct bucket_run *run = open_with_streams(1);
    start_with_rules(run, "*=2d");
    pass_until(run, START_H);
    struct writer *writer = &run->bucket->writer;
    const __typeof__(writer->admit) admit = writer->admit;
    writer->admit = admit_to_line;
    ck_assert_int_eq(expiry_resume(writer, &write), ERR_HELD);
    writer->admit = admit;
    for (unsigned time = 0; time < 2; time++)
        ck_assert_int_eq(expiry_resume(writer, &write), ERR_OK);
    bucket_run_settle(run);
    check_stream(run, "s0", 1, "e");
    ck_assert_uint_eq(last_deletion(run).version, 0);
    bucket_run_free(run);
}
END_TEST

/* The third header dates both segments before it. */
START_TEST(segments_that_are_dated_together_go_together_under_each_rule)
{
    struct bucket_run *run = open_at(AT(6), 16U << 10);
    append(run, "long");
    begin_segment(run, AT(5));
    append(run, "short");
    begin_segment(run, AT(9));
    start_with_rules(run, "short=2d long=3d");
    check_goes_at(run, "short", 9 + 48);
    check_goes_at(run, "long", 9 + 72);
    bucket_run_free(run);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("age_rules");
    tcase_add_loop_test(tcase, a_segment_is_dated_by_the_times_that_are_not_in_doubt, 0,
                        sizeof datings / sizeof *datings);
    tcase_add_test(tcase, each_stream_goes_by_the_first_rule_that_matches);
    tcase_add_loop_test(tcase, a_record_names_at_most_256_streams, 0, 2);
    tcase_add_test(tcase, a_walk_that_fails_is_repeated_an_hour_later);
    tcase_add_test(tcase, rules_wait_until_the_data_format_allows_deletions);
    tcase_add_test(tcase, the_clock_is_believed_a_day_after_the_start);
    tcase_add_loop_test(tcase, a_stream_with_a_locked_key_is_not_forgotten, 0, 2);
    tcase_add_test(tcase, a_trim_that_has_waited_is_stored_once_and_only_when_its_key_is_free);
    tcase_add_test(tcase, segments_that_are_dated_together_go_together_under_each_rule);
    return run_case(tcase);
}
