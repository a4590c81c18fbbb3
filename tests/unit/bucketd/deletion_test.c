/* Tests deletion in one bucket: what readers get, what stays on the disk, and a power cut at each
 * disk operation of a *round*, which is one pass of compaction. Erased events (DELETION_EVENTS,
 * DELETION_STREAM) are hidden at once, and leave the disk within WITHIN_NS. Trimmed ones
 * (DELETION_KEEP, DELETION_BELOW) leave it when their segment is worth rewriting.
 *
 * open_filled stores 30 events with the ids 0 to 29, in the streams a, b and c by turns. is_on_disk
 * searches the segments for an id's payload. check_stream takes a stream's first version, and an
 * `e` for each event, or an `x` if it is erased. delete_in returns how many events it has deleted.
 *
 * The last argument of delete_in is the version to erase, the number of events to keep, or the new
 * first version. Each deletion is logged in the stream `$deletions`. let_pass runs the bucket in
 * virtual time. A round is due half of WITHIN_NS (one second) after a deletion, and records its
 * progress in the file segments/erased. A segment is worth rewriting once half of its bytes, or of
 * its clients' events, are trimmed. open_run takes retention rules: PATTERN=EVENTS or
 * PATTERN=DAYSd; with any, a day takes the place of WITHIN_NS. */
#include "bucketd/core/bucket_internal.h"
#include "tests/unit/bucketd/deletion_run.h"
#include "tests/unit/run.h"

START_TEST(erased_content_is_hidden_at_once_and_gone_in_time)
{
    struct bucket_run *run = open_filled();
    run->mem->cold = _i == 1;
    ck_assert_uint_eq(delete_in(run, "a", DELETION_EVENTS, 1), 1);
    ck_assert_uint_eq(delete_in(run, "a", DELETION_EVENTS, 9), 1);
    ck_assert_uint_eq(delete_in(run, "a", DELETION_EVENTS, 9), 0);
    ck_assert_uint_eq(delete_in(run, "a", DELETION_EVENTS, 10), 0);
    ck_assert_uint_eq(delete_in(run, "b", DELETION_STREAM, 0), 10);
    ck_assert_uint_eq(delete_in(run, "none", DELETION_STREAM, 0), 0);
    for (unsigned time = 0; time < 4; time++) {
        check_stream(run, "a", 0, "exeeeeeeex");
        check_stream(run, "b", 10, "");
        for (uint32_t id = 0; id < 30; id++)
            ck_assert(is_on_disk(run, id) == (time < 2 || (id != 3 && id != 27 && id % 3 != 1)));
        if (time == 1)
            let_pass(run, WITHIN_NS);
        else
            restart(run);
    }
    ck_assert_uint_eq(stats_of(run).erasures_waiting, 0);
    /* A retry of an erased event's append must not bring its content back. */
    append_as(run, "a", 3);
    ck_assert(!is_on_disk(run, 3));
    append(run, "b");
    check_stream(run, "b", 10, "e");
    bucket_run_free(run);
}
END_TEST

/* The wait counts from the deletion's timestamp, so one that is 600 ms old is due at once. */
START_TEST(an_old_erasure_does_not_wait_again)
{
    for (uint64_t age_ms = 0; age_ms <= 600; age_ms += 600) {
        struct bucket_run *run = open_filled();
        let_pass(run, WITHIN_NS);
        run->event_ms = run->clock_ms + run->now_ns / NS_PER_MS - age_ms;
        ck_assert_uint_eq(delete_in(run, "a", DELETION_EVENTS, 0), 1);
        let_pass(run, WITHIN_NS / 4);
        ck_assert(is_on_disk(run, 0) == (age_ms == 0));
        let_pass(run, WITHIN_NS / 2);
        ck_assert(!is_on_disk(run, 0));
        bucket_run_free(run);
    }
}
END_TEST

START_TEST(a_deletion_that_is_sent_again_gets_its_first_answer)
{
    struct bucket_run *run = open_filled();
    for (unsigned time = 0; time < 2; time++) {
        const struct msg reply = delete_as(run, 1000, "a", DELETION_KEEP, 3);
        ck_assert_uint_eq(reply.u.append_reply.deleted, 7);
        append(run, "a");
    }
    check_stream(run, "a", 7, "eeeee");
    bucket_run_free(run);
}
END_TEST

START_TEST(what_was_trimmed_can_still_be_erased)
{
    struct bucket_run *run = open_filled();
    ck_assert_uint_eq(delete_in(run, "a", DELETION_BELOW, 1), 1);
    let_pass(run, WITHIN_NS);
    ck_assert(is_on_disk(run, 0));
    ck_assert_uint_eq(stats_of(run).rewritten_segments, 0);
    ck_assert_uint_eq(delete_in(run, "a", DELETION_EVENTS, 0), 0);
    let_pass(run, WITHIN_NS);
    ck_assert(!is_on_disk(run, 0));
    ck_assert_uint_eq(stats_of(run).rewritten_segments, 1);
    bucket_run_free(run);
}
END_TEST

/* The trim is also found if only a rebuilt index, or a summary of several indexes, leads to it. */
START_TEST(a_stream_keeps_its_first_version)
{
    struct bucket_run *run = open_filled();
    ck_assert_uint_eq(delete_in(run, "a", DELETION_KEEP, 2), 8);
    while (bucket_run_segments(run) < 36)
        append(run, "other");
    for (unsigned segment = 0; segment < 8; segment++) {
        char path[64];
        snprintf(path, sizeof path, "segments/%010u/stream.sidx", segment);
        ck_assert_int_eq(run->mem->disk.ops->unlink(&run->mem->disk, path), ERR_OK);
        restart(run);
        check_stream(run, "a", 8, "ee");
    }
    append(run, "a");
    restart(run);
    check_stream(run, "a", 8, "eee");
    bucket_run_free(run);
}
END_TEST

/* Without segments/erased, a start takes the erasure for waiting again. The round must then find
 * nothing to rewrite. */
START_TEST(no_file_is_written_anew_twice)
{
    struct bucket_run *run = open_filled();
    ck_assert_uint_eq(delete_in(run, "a", DELETION_STREAM, 0), 10);
    ck_assert_uint_eq(delete_in(run, "b", DELETION_KEEP, 0), 10);
    let_pass(run, WITHIN_NS);
    ck_assert_uint_ge(stats_of(run).freed_bytes, 20 * 500ULL);
    ck_assert_int_eq(run->mem->disk.ops->unlink(&run->mem->disk, "segments/erased"), ERR_OK);
    restart(run);
    ck_assert_uint_eq(stats_of(run).erasures_waiting, 1);
    let_pass(run, WITHIN_NS);
    ck_assert_uint_eq(stats_of(run).erasures_waiting, 0);
    ck_assert_uint_eq(stats_of(run).rewritten_segments, 0);
    bucket_run_free(run);
}
END_TEST

/* Each trim adds an event that stays, so the trimmed ones are never half of all. */
START_TEST(the_deletion_log_does_not_hold_compaction_back)
{
    struct bucket_run *run = open_run("");
    for (unsigned i = 0; i < 40; i++) {
        append(run, "a");
        append(run, "a");
        bucket_run_append(run, 0, "b", 1500);
        ck_assert_uint_eq(delete_in(run, "a", DELETION_KEEP, 1), 1);
        ck_assert_uint_eq(delete_in(run, "a", DELETION_KEEP, 0), 1);
    }
    let_pass(run, WITHIN_NS);
    ck_assert(!is_on_disk(run, 0) && !is_on_disk(run, 100));
    bucket_run_free(run);
}
END_TEST

/* A quarter of the events are trimmed, and they are more than a sample holds. They have three
 * quarters of the bytes, or a tenth. In the last two cases, they lie in the log's second segment.
 */
START_TEST(trimmed_events_are_weighed)
{
    const bool are_large = _i % 2 == 0;
    struct bucket_run *run = bucket_run_new();
    run->config.erase_within_ns = WITHIN_NS;
    run->config.segment_bytes = 2U << 20;
    bucket_run_open(run);
    while (_i >= 2 && bucket_run_segments(run) < 2) {
        bucket_run_send(run, 0, "other", 600);
        bucket_run_settle(run);
    }
    for (unsigned i = 0; i < 4 * 300; i++)
        bucket_run_send(run, 0, i % 4 == 0 ? "a" : "b", (i % 4 == 0) == are_large ? 600 : 10);
    bucket_run_settle(run);
    ck_assert_uint_eq(delete_in(run, "a", DELETION_KEEP, 0), 300);
    let_pass(run, WITHIN_NS);
    ck_assert_uint_eq(stats_of(run).rewritten_segments, are_large);
    bucket_run_free(run);
}
END_TEST

/* Returns in how many steps the next round plans. Each has 64 streams, and reads the CPU's clock
 * twice. */
static uint64_t planning_steps(struct bucket_run *run)
{
    run->cpu_ns = 0;
    run->step_cpu_ns = 1;
    let_pass(run, WITHIN_NS);
    return run->cpu_ns / 2;
}

START_TEST(a_round_plans_only_the_segments_with_new_deletions)
{
    enum { STREAMS = 2000 };
    struct bucket_run *run = open_filled();
    for (unsigned i = 0; i < STREAMS; i++) {
        char name[16];
        snprintf(name, sizeof name, "%u", i);
        bucket_run_send(run, 0, name, 1);
    }
    bucket_run_settle(run);
    ck_assert_uint_eq(planning_steps(run), 0);
    ck_assert_uint_eq(delete_in(run, "0", DELETION_KEEP, 0), 1);
    ck_assert_uint_gt(planning_steps(run), STREAMS / 64 * 2 / 3);
    ck_assert_uint_eq(delete_in(run, "a", DELETION_EVENTS, 1), 1);
    ck_assert_uint_lt(planning_steps(run), STREAMS / 64 / 2);
    ck_assert(!is_on_disk(run, 3));
    ck_assert_uint_eq(delete_in(run, "b", DELETION_KEEP, 5), 5);
    ck_assert_uint_eq(delete_in(run, "c", DELETION_KEEP, 5), 5);
    ck_assert_uint_lt(planning_steps(run), STREAMS / 64 / 2);
    ck_assert(!is_on_disk(run, 1));
    restart(run);
    ck_assert_uint_lt(planning_steps(run), STREAMS / 64 / 2);
    bucket_run_free(run);
}
END_TEST

/* The trims are in the segment of the last round, in a later one, or in the newest. A start doesn't
 * find them in `$deletions`, because retention policies make them. In the last case there is no
 * restart, but the set of trimmed streams overflows. */
START_TEST(a_round_finds_the_trims_that_nobody_remembers)
{
    struct bucket_run *run = open_filled();
    struct span word;
    let_pass(run, WITHIN_NS);
    ck_assert_ptr_null(retention_parse(span_str("a=1 b=1"), &run->config.rules, &word));
    restart(run);
    let_pass(run, WITHIN_NS);
    for (unsigned i = 0; i < (_i == 0 ? 0 : 20); i++)
        append(run, "d");
    append(run, "a");
    append(run, "b");
    for (unsigned i = 0; i < (_i == 2 ? 0 : 20); i++)
        append(run, "d");
    if (_i < 3) {
        restart(run);
    } else {
        erasures_clear(&run->bucket->deletions.touched.streams);
        run->bucket->deletions.touched.has_overflowed = true;
    }
    ck_assert(is_on_disk(run, 0));
    let_pass(run, WITHIN_NS);
    ck_assert(!is_on_disk(run, 0) && !is_on_disk(run, 13) && is_on_disk(run, 2));
    bucket_run_free(run);
}
END_TEST

/* One of a segment's events is trimmed, which alone is no reason to compact it. Another one was
 * erased before, so that the footer counts as many empty events as are trimmed. A round with
 * erasures must still remove it if it has tags, since an erasure by tag can't find a trimmed
 * event. */
START_TEST(an_erasure_takes_trimmed_events_with_tags_along)
{
    const bool is_tagged = _i > 0;
    struct bucket_run *run = open_run("");
    char mark[MARK_LEN];
    const struct rec_new_event event = {.stream = span_str("t"),
                                        .name = span_str("e"),
                                        .payload = mark_of(run->appended, mark),
                                        .tags = span_str(is_tagged ? "person:7" : "")};
    const uint32_t id = run->appended++;
    ck_assert_int_eq(store(run, bucket_run_key(0), id, event, NULL).tag, TAG_append_reply);
    for (unsigned i = 0; i < 30; i++)
        append(run, "a");
    ck_assert_uint_eq(delete_in(run, "a", DELETION_EVENTS, 0), 1);
    let_pass(run, WITHIN_NS);
    ck_assert_uint_eq(delete_in(run, "t", DELETION_KEEP, 0), 1);
    for (unsigned round = 0; round < 3; round++) {
        for (unsigned i = 0; i < 10; i++)
            append(run, "b");
        ck_assert_uint_eq(delete_in(run, "b", DELETION_KEEP, 0), 10);
        let_pass(run, WITHIN_NS);
    }
    if (_i == 2) {
        restart(run);
        let_pass(run, WITHIN_NS);
    }
    ck_assert(is_on_disk(run, id));
    ck_assert_uint_eq(delete_in(run, "a", DELETION_EVENTS, 29), 1);
    let_pass(run, WITHIN_NS);
    ck_assert(is_on_disk(run, id) == !is_tagged);
    bucket_run_free(run);
}
END_TEST

START_TEST(trimmed_events_with_tags_are_compacted_once)
{
    struct bucket_run *run = open_run("");
    const struct rec_new_event event = {.name = span_str("e"), .tags = span_str("person:7")};
    for (unsigned i = 0; i < 8; i++) {
        struct rec_new_event named = event;
        named.stream = span_str(i == 0 ? "t" : "u");
        (void)store(run, bucket_run_key(0), run->appended++, named, NULL);
    }
    for (unsigned i = 0; i < 30; i++)
        append(run, "a");
    ck_assert_uint_eq(delete_in(run, "t", DELETION_KEEP, 0), 1);
    ck_assert_uint_eq(delete_in(run, "a", DELETION_EVENTS, 29), 1);
    let_pass(run, WITHIN_NS);
    ck_assert_uint_eq(stats_of(run).rewritten_segments, 2);
    ck_assert_int_eq(run->mem->disk.ops->unlink(&run->mem->disk, "segments/erased"), ERR_OK);
    restart(run);
    let_pass(run, WITHIN_NS);
    ck_assert_uint_eq(stats_of(run).erasures_waiting, 0);
    ck_assert_uint_eq(stats_of(run).rewritten_segments, 0);
    bucket_run_free(run);
}
END_TEST

/* Compaction writes its new files in repair/. Beyond `erasures_max` waiting erasures, further ones
 * are refused, but trims aren't. */
START_TEST(erasures_wait_while_the_disk_is_full_and_have_a_bound)
{
    struct bucket_run *run = open_filled();
    run->config.erasures_max = 4;
    restart(run);
    run->no_room_in = "repair/";
    for (uint64_t version = 0; version < 4; version++)
        ck_assert_uint_eq(delete_in(run, "a", DELETION_EVENTS, version), 1);
    let_pass(run, 2 * WITHIN_NS);
    ck_assert(stats_of(run).erasing_lacks_room && is_on_disk(run, 0));
    check_stream(run, "a", 0, "xxxxeeeeee");
    const struct msg refusal = delete_as(run, 1000, "a", DELETION_EVENTS, 4);
    ck_assert_uint_eq(refusal.u.fail_reply.error, ERR_ERASING);
    const struct span text = refusal.u.fail_reply.text;
    ck_assert(memmem(text.ptr, text.len, PER_BUCKET_ADVICE, strlen(PER_BUCKET_ADVICE)) != NULL);
    ck_assert_uint_eq(delete_in(run, "b", DELETION_KEEP, 1), 9);
    run->no_room_in = NULL;
    let_pass(run, WITHIN_NS);
    ck_assert(!stats_of(run).erasing_lacks_room && !is_on_disk(run, 0));
    ck_assert_uint_eq(delete_in(run, "a", DELETION_EVENTS, 4), 1);
    bucket_run_free(run);
}
END_TEST

/* The seed chooses what survives of the unsynced writes: nothing, all, or a random part.
 * `erasing_ms` is 0 if the replica reports that no erasure waits. */
START_TEST(a_power_cut_at_each_operation_of_a_round)
{
    bool finished = false;
    for (uint64_t operation = 1; !finished; operation++) {
        struct bucket_run *run = open_filled();
        ck_assert_uint_eq(delete_in(run, "a", DELETION_EVENTS, 0), 1);
        ck_assert_uint_eq(delete_in(run, "a", DELETION_EVENTS, 9), 1);
        run->mem->crash_at = run->mem->ops + operation;
        let_pass(run, WITHIN_NS);
        finished = !run->mem->crashed;
        ck_assert(!finished || operation > 40);
        for (uint64_t seed = 0; seed < 3; seed++) {
            struct bucket_run *after = bucket_run_on(mem_disk_crash(run->mem, seed));
            struct replica_state state;
            after->config = run->config;
            bucket_run_open(after);
            bucket_get_replica_state(after->bucket, &state);
            ck_assert(state.erasing_ms != 0 || (!is_on_disk(after, 0) && !is_on_disk(after, 27)));
            check_stream(after, "a", 0, "xeeeeeeeex");
            let_pass(after, WITHIN_NS);
            check_stream(after, "a", 0, "xeeeeeeeex");
            check_stream(after, "b", 0, "eeeeeeeeee");
            ck_assert(!is_on_disk(after, 0) && !is_on_disk(after, 27));
            bucket_run_free(after);
        }
        free_crashed(run);
    }
}
END_TEST

START_TEST(a_rule_keeps_the_newest_events)
{
    struct bucket_run *run = open_run("kept=1000 k*=2 *=1");
    for (unsigned i = 0; i < 9; i++)
        append(run, (const char *[]){"kept", "k", "other"}[i % 3]);
    check_stream(run, "kept", 0, "eee");
    check_stream(run, "k", 1, "ee");
    check_stream(run, "other", 2, "e");
    bucket_run_free(run);
}
END_TEST

/* The test appends an event every hour. Its timestamp is of 1970, which doesn't count for its age.
 * An event lives for 48 hours, and at most about 1.25 times that. */
START_TEST(events_live_as_long_as_their_rule_says)
{
    struct bucket_run *run = open_run("session-*=2d");
    run->config.segment_bytes = 1U << 20;
    restart(run);
    run->mem->cold = _i == 1;
    const uint32_t oldest = append(run, "session-idle"), other = append(run, "other");
    for (uint64_t hour = 1; hour <= 100; hour++) {
        append(run, "session-busy");
        let_pass(run, HOUR_NS);
        const uint64_t left = strlen(read_stream(run, "session-busy").events);
        ck_assert_uint_ge(left, min_u64(hour, 47));
        ck_assert_uint_le(left, 61);
    }
    check_stream(run, "session-idle", 1, "");
    check_stream(run, "other", 0, "e");
    ck_assert(!is_on_disk(run, oldest) && is_on_disk(run, other));
    bucket_run_free(run);
}
END_TEST

START_TEST(a_refusal_names_a_long_stream_whole)
{
    char name[STREAM_ID_LEN_MAX + 1] = {0};
    memset(name, 'n', STREAM_ID_LEN_MAX);
    struct bucket_run *run = open_run("");
    const struct rec_new_event event = {.stream = span_str(name), .expect = EXPECT_EXISTS};
    const struct span text = store(run, bucket_run_key(0), 0, event, NULL).u.fail_reply.text;
    ck_assert_uint_gt(text.len, STREAM_ID_LEN_MAX);
    ck_assert_mem_eq(text.ptr + text.len - STREAM_ID_LEN_MAX, name, STREAM_ID_LEN_MAX);
    bucket_run_free(run);
}
END_TEST

/* A replica may get a deletion before it hears that the data's format allows them. */
START_TEST(an_erasure_in_the_log_turns_compaction_on)
{
    struct bucket_run *run = bucket_run_new();
    run->config.erase_within_ns = WITHIN_NS;
    bucket_run_open(run);
    const uint32_t id = append(run, "a");
    ck_assert_uint_eq(delete_in(run, "a", DELETION_EVENTS, 0), 1);
    let_pass(run, WITHIN_NS);
    ck_assert(!is_on_disk(run, id));
    bucket_run_free(run);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("deletion");
    tcase_add_loop_test(tcase, erased_content_is_hidden_at_once_and_gone_in_time, 0, 2);
    tcase_add_test(tcase, an_old_erasure_does_not_wait_again);
    tcase_add_test(tcase, a_deletion_that_is_sent_again_gets_its_first_answer);
    tcase_add_test(tcase, what_was_trimmed_can_still_be_erased);
    tcase_add_test(tcase, a_stream_keeps_its_first_version);
    tcase_add_test(tcase, no_file_is_written_anew_twice);
    tcase_add_test(tcase, the_deletion_log_does_not_hold_compaction_back);
    tcase_add_loop_test(tcase, trimmed_events_are_weighed, 0, 4);
    tcase_add_test(tcase, a_round_plans_only_the_segments_with_new_deletions);
    tcase_add_loop_test(tcase, a_round_finds_the_trims_that_nobody_remembers, 0, 4);
    tcase_add_loop_test(tcase, an_erasure_takes_trimmed_events_with_tags_along, 0, 3);
    tcase_add_test(tcase, trimmed_events_with_tags_are_compacted_once);
    tcase_add_test(tcase, erasures_wait_while_the_disk_is_full_and_have_a_bound);
    SLOW(tcase_add_test(tcase, a_power_cut_at_each_operation_of_a_round));
    tcase_add_test(tcase, a_rule_keeps_the_newest_events);
    tcase_add_loop_test(tcase, events_live_as_long_as_their_rule_says, 0, 2);
    tcase_add_test(tcase, a_refusal_names_a_long_stream_whole);
    tcase_add_test(tcase, an_erasure_in_the_log_turns_compaction_on);
    return run_case(tcase);
}
