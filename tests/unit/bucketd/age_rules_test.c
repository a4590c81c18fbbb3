/* Tests retention policies by age (deletion.rules) on one bucket, to the hour and in virtual time.
 * Each hour the leader *walks* the streams of the segments that have reached a rule's age, trims
 * those of the rule, and records that in `$deletions`. The logs here have no positions.
 *
 * check_stream(run, name, first, events) asserts a stream's first version, and has an `e` for each
 * event that is left. WITHIN_NS is one second.
 *
 * A rule is PATTERN=DAYSd, or PATTERN=EVENTS for a count. A segment is one file of the log, and the
 * walk trims a segment's events once its last one is old enough, so an event lives for up to about
 * 1.25 times its age. `$deletions` is the stream that logs deletions, and last_deletion returns its
 * newest event, whose metadata lists the trimmed streams as JSON objects. A cold disk makes the
 * walk wait for its reads. */
#include "bucketd/core/bucket_internal.h"
#include "tests/unit/bucketd/deletion_run.h"
#include "tests/unit/run.h"

#define AGE_H 48U

static void begin_segment(struct bucket_run *run)
{
    for (const uint64_t next = wal_leave(run->bucket->wal);
         wal_durable(run->bucket->wal).segment < next;)
        bucket_run_settle(run);
}

static struct bucket_run *open_plain(void)
{
    struct bucket_run *run = bucket_run_new();
    run->config.partition_count = 2;
    run->config.segment_bytes = 1U << 20;
    bucket_run_open(run);
    return run;
}

static void start_with_rules(struct bucket_run *run, const char *rules)
{
    struct span word;
    bucket_run_close(run);
    ck_assert_ptr_null(retention_parse(span_str(rules), &run->config.rules, &word));
    run->now_ns = 0;
    bucket_run_open(run);
    bucket_run_settle(run);
}

/* Advances the clock to a second after this hour. The rules are applied at the start, and then
 * hourly. */
static void pass_until(struct bucket_run *run, uint64_t hour)
{
    let_pass(run, (hour * HOUR_NS) + WITHIN_NS - run->now_ns);
}

static void check_goes_between(struct bucket_run *run, const char *stream, uint64_t from_hour,
                               uint64_t to_hour)
{
    pass_until(run, from_hour);
    check_stream(run, stream, 0, "e");
    pass_until(run, to_hour);
    check_stream(run, stream, 1, "");
}

START_TEST(each_stream_goes_by_the_first_rule_that_matches)
{
    struct bucket_run *run = open_plain();
    append(run, "counted");
    append(run, "short");
    append(run, "long");
    append(run, "trimmed");
    delete_in(run, "trimmed", DELETION_KEEP, 0);
    start_with_rules(run, "counted=5 short=2d *=3d");
    check_goes_between(run, "short", 48, 60);
    ck_assert(span_equal(last_deletion(run).payload, span_str("{\"rule\":\"short=2d\"}")));
    check_goes_between(run, "long", 72, 84);
    const struct rec_stored_event record = last_deletion(run);
    ck_assert(span_equal(record.payload, span_str("{\"rule\":\"*=3d\"}")));
    /* The record names one stream, since "trimmed" is empty already. It is the third in
     * `$deletions`, after the client's trim and that of "short". */
    ck_assert_ptr_null(memmem(record.metadata.ptr, record.metadata.len, "},{", 3));
    ck_assert_uint_eq(record.version, 2);
    check_stream(run, "counted", 0, "e");
    ck_assert_uint_eq(stats_of(run).events, 4 + 3);
    bucket_run_free(run);
}
END_TEST

/* Each stream has an event in each of two segments, of which the second is ten hours younger. */
static struct bucket_run *open_with_streams(unsigned count, const char *rules)
{
    struct bucket_run *run = open_plain();
    run->config.cache_bytes = run->config.index_cache_bytes = 0;
    char name[16];
    for (unsigned segment = 0; segment < 2; segment++) {
        for (unsigned i = 0; i < count; i++) {
            snprintf(name, sizeof name, "s%u", i);
            bucket_run_send(run, 0, name, 1);
        }
        bucket_run_settle(run);
        begin_segment(run);
        if (segment == 0) {
            start_with_rules(run, rules);
            pass_until(run, 10);
        }
    }
    return run;
}

/* 258 streams take two records. The second has version 1, and lists two streams. */
START_TEST(a_record_names_at_most_256_streams)
{
    struct bucket_run *run = open_with_streams(258, "*=2d");
    char name[16];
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

/* The first millisecond of the hour starts the walk, whose reads then fail. */
START_TEST(a_walk_that_fails_is_repeated_an_hour_later)
{
    struct bucket_run *run = open_with_streams(1, "*=2d");
    struct log_count warnings = {.text = "deletion.rule_waits"};
    log_count_begin(run, &warnings);
    pass_until(run, AGE_H);
    run->now_ns = (1 + AGE_H) * HOUR_NS;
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

/* Replaces the check for locks, which prepared two-phase commits hold on partition keys: the key of
 * "s0" is locked, and its trim joins the wait queue. */
static enum err admit_to_line(struct transactions *, const struct own_write *write)
{
    return span_equal(write->stream, span_str("s0")) ? ERR_HELD : ERR_OK;
}

static enum err admit_to_full_line(struct transactions *transactions, const struct own_write *write)
{
    return admit_to_line(transactions, write) == ERR_OK ? ERR_OK : ERR_BUSY;
}

/* A full wait queue stalls the walk. Otherwise the walk goes on to the next stream. In both cases
 * it comes back to the locked one after a minute. */
START_TEST(a_stream_with_a_locked_key_is_not_forgotten)
{
    const bool is_full = _i == 1;
    struct bucket_run *run = open_with_streams(2, "*=2d");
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

/* The wait queue calls expiry_resume with a trim that has waited for its key. */
START_TEST(a_trim_that_has_waited_is_stored_once_and_only_when_its_key_is_free)
{
    const struct own_write write = {
        .kind = OWN_RULE, .key = bucket_run_key(0), .stream = span_str("s0"), .first = 1};
    struct bucket_run *run = open_with_streams(1, "*=2d");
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

/* The first segment has the only event of "lost". */
START_TEST(a_missing_segment_holds_up_no_later_one)
{
    struct bucket_run *run = open_plain();
    append(run, "lost");
    begin_segment(run);
    append(run, "s");
    begin_segment(run);
    append(run, "s");
    begin_segment(run);
    bucket_run_close(run);
    mem_disk_bytes(run->mem, "segments/0000000000/stream.sidx")->len = 0;
    mem_disk_bytes(run->mem, "segments/0000000000/data.evts")->len = 0;
    bucket_run_open(run);
    start_with_rules(run, "s=2d");
    struct log_count warnings = {.text = "deletion.rule_waits"};
    log_count_begin(run, &warnings);
    pass_until(run, 3 + AGE_H);
    /* The first rule has dealt with all segments before the open one. */
    ck_assert_uint_eq(run->bucket->writer.expiry.done_below[0], wal_segment(run->bucket->wal));
    /* The operator is warned, but the walk isn't repeated in later hours. */
    const unsigned lines = warnings.lines;
    pass_until(run, 8 + AGE_H);
    ck_assert(lines > 0 && warnings.lines == lines);
    bucket_run_free(run);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("age_rules");
    tcase_add_test(tcase, each_stream_goes_by_the_first_rule_that_matches);
    tcase_add_loop_test(tcase, a_record_names_at_most_256_streams, 0, 2);
    tcase_add_test(tcase, a_walk_that_fails_is_repeated_an_hour_later);
    tcase_add_loop_test(tcase, a_stream_with_a_locked_key_is_not_forgotten, 0, 2);
    tcase_add_test(tcase, a_trim_that_has_waited_is_stored_once_and_only_when_its_key_is_free);
    tcase_add_test(tcase, a_missing_segment_holds_up_no_later_one);
    return run_case(tcase);
}
