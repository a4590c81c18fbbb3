/* Deleting in one bucket: what readers get, what stays on the disk, and a power cut at each
 * operation of a round. */
#include <stdio.h>
#include <stdlib.h>

#include "proto/deletion.h"
#include "tests/unit/bucketd/bucket_run.h"
#include "tests/unit/run.h"

#define WITHIN_NS (1000 * NS_PER_MS)
#define HOUR_NS   (3600ULL * 1000 * NS_PER_MS)
#define MARK_LEN  40U

/* What a stream shows: a letter for each event, `x` where it is erased. */
struct shown {
    uint64_t from;
    char events[256];
};

static struct bucket_run *open_run(const char *rules)
{
    struct bucket_run *run = bucket_run_new();
    struct span word;
    run->config.may_have_deletions = true;
    run->config.erase_within_ns = rules[0] != '\0' ? 24 * HOUR_NS : WITHIN_NS;
    ck_assert_ptr_null(retention_parse(span_str(rules), &run->config.rules, &word));
    bucket_run_open(run);
    return run;
}

static struct msg ask(struct bucket_run *run, const struct msg *request)
{
    struct msg reply;
    run->out.len = 0;
    bucket_on_message(run->bucket, 1, request);
    bucket_run_settle(run);
    struct span frame = buf_span(&run->out);
    ck_assert_int_eq(msg_unpack(&frame, &reply), ERR_OK);
    return reply;
}

static struct msg store(struct bucket_run *run, struct uuid key, uint32_t id,
                        struct rec_new_event event, const struct rec_deletion_ask *deletes)
{
    uint8_t random[16] = {0};
    struct buf events = {0}, asks = {0};
    store_u32(random + 12, id);
    event.event_id = uuid_event_id(1700000000000U + id, uuid_hash(&key), random);
    event.timestamp_ms = run->event_ms;
    rec_pack_new_event(&events, &event);
    if (deletes != NULL)
        rec_pack_deletion_ask(&asks, deletes);
    const uint64_t flags = APPEND_RETRY | (is_deletions(&key, event.stream) ? APPEND_DELETES : 0);
    const struct msg reply = ask(run, &(struct msg){.tag = TAG_append_req,
                                                    .u.append_req = {.flags = flags,
                                                                     .partition_key = key,
                                                                     .count = 1,
                                                                     .events = buf_span(&events),
                                                                     .deletes = buf_span(&asks)}});
    buf_release(&events);
    buf_release(&asks);
    return reply;
}

static struct span mark_of(uint32_t id, char text[static MARK_LEN])
{
    return span_of(text, (size_t)snprintf(text, MARK_LEN, "<the secret of event %u>", id));
}

/* Returns its id. */
static uint32_t append_as(struct bucket_run *run, const char *stream, uint32_t id)
{
    char payload[600] = {0};
    (void)mark_of(id, payload);
    const struct rec_new_event event = {.stream = span_str(stream),
                                        .name = span_str("e"),
                                        .payload = span_of(payload, sizeof payload)};
    ck_assert_int_eq(store(run, bucket_run_key(0), id, event, NULL).tag, TAG_append_reply);
    return id;
}

static uint32_t append(struct bucket_run *run, const char *stream)
{
    return append_as(run, stream, run->appended++);
}

static struct msg delete_as(struct bucket_run *run, uint32_t id, const char *stream,
                            enum deletion_kind kind, uint64_t number)
{
    const struct rec_deletion_ask wanted = {
        .kind = kind,
        .partition_key = bucket_run_key(0),
        .stream = span_str(stream),
        .number = number,
        .versions = span_of(&number, kind == DELETION_EVENTS ? sizeof number : 0)};
    return store(run, deletions_key(0), id,
                 (struct rec_new_event){.stream = span_str(DELETIONS_STREAM)}, &wanted);
}

/* Returns how many events went. */
static uint64_t delete_in(struct bucket_run *run, const char *stream, enum deletion_kind kind,
                          uint64_t number)
{
    const struct msg reply = delete_as(run, run->appended++, stream, kind, number);
    ck_assert_int_eq(reply.tag, TAG_append_reply);
    return reply.u.append_reply.deleted;
}

static struct shown read_stream(struct bucket_run *run, const char *stream)
{
    const struct msg reply =
        ask(run, &(struct msg){.tag = TAG_scan_stream_req,
                               .u.scan_stream_req = {.partition_key = bucket_run_key(0),
                                                     .stream = span_str(stream),
                                                     .to = UINT64_MAX,
                                                     .count = 255,
                                                     .bytes = UINT64_MAX,
                                                     .watermark = UINT64_MAX}});
    ck_assert_int_eq(reply.tag, TAG_events_reply);
    struct shown shown = {.from = reply.u.events_reply.first};
    struct span list = reply.u.events_reply.events;
    struct rec_stored_event event;
    for (uint64_t i = 0; rec_next_stored_event(&list, &event) == ERR_OK; i++) {
        const bool erased = span_equal(event.name, span_str(ERASED_NAME));
        ck_assert_uint_eq(event.version, shown.from + i);
        ck_assert(erased == (event.payload.len == 0));
        shown.events[i] = erased ? 'x' : 'e';
    }
    return shown;
}

static void check_stream(struct bucket_run *run, const char *stream, uint64_t from,
                         const char *events)
{
    const struct shown shown = read_stream(run, stream);
    ck_assert_uint_eq(shown.from, from);
    ck_assert_str_eq(shown.events, events);
}

static bool is_on_disk(struct bucket_run *run, uint32_t id)
{
    char text[MARK_LEN], path[64] = "repair/data.evts";
    const struct span mark = mark_of(id, text);
    for (unsigned segment = 0; segment <= bucket_run_segments(run); segment++) {
        const struct buf *bytes = mem_disk_bytes(run->mem, path);
        if (bytes != NULL && bytes->len > 0 &&
            memmem(bytes->ptr, bytes->len, mark.ptr, mark.len) != NULL)
            return true;
        snprintf(path, sizeof path, "segments/%010u/data.evts", segment);
    }
    return false;
}

/* Turns as the bucket wants them, until the time is over or the disk has stopped. */
static void let_pass(struct bucket_run *run, uint64_t ns)
{
    const uint64_t end = run->now_ns + ns;
    while (run->now_ns < end && !run->mem->crashed) {
        const uint64_t next = bucket_turn(run->bucket);
        if (!mem_disk_run_job(run->mem, 0))
            run->now_ns = min_u64(end, max_u64(next, run->now_ns + 1));
    }
}

static struct bucket_stats stats_of(const struct bucket_run *run)
{
    struct bucket_stats stats;
    bucket_get_stats(run->bucket, &stats);
    return stats;
}

static void restart(struct bucket_run *run)
{
    bucket_run_close(run);
    bucket_run_open(run);
}

/* 30 events: a has the ids 0, 3, 6 ..., b 1, 4, 7 ..., c the others. In several segments. */
static struct bucket_run *open_filled(void)
{
    struct bucket_run *run = open_run("");
    for (unsigned i = 0; i < 30; i++)
        append(run, (const char *[]){"a", "b", "c"}[i % 3]);
    ck_assert_uint_gt(bucket_run_segments(run), 2);
    return run;
}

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
    append_as(run, "a", 3);
    ck_assert(!is_on_disk(run, 3));
    append(run, "b");
    check_stream(run, "b", 10, "e");
    bucket_run_free(run);
}
END_TEST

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

/* Also where only an index that is made again, or a summary, leads to the trim. */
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
    ck_assert_uint_eq(delete_in(run, "b", DELETION_KEEP, 1), 9);
    run->no_room_in = NULL;
    let_pass(run, WITHIN_NS);
    ck_assert(!stats_of(run).erasing_lacks_room && !is_on_disk(run, 0));
    ck_assert_uint_eq(delete_in(run, "a", DELETION_EVENTS, 4), 1);
    bucket_run_free(run);
}
END_TEST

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
        bucket_free(run->bucket);
        buf_release(&run->out);
        buf_release(&run->index_files);
        buf_release(&run->data_files);
        mem_disk_free(run->mem);
        free(run);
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

/* An event every hour, with a time of 1970: the age is that of its segment. */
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

START_TEST(rules_pause_when_the_clock_jumps)
{
    struct bucket_run *run = open_run("*=10d");
    append(run, "a");
    let_pass(run, 72 * HOUR_NS);
    run->clock_ms += 365 * RETENTION_DAY_MS;
    let_pass(run, 23 * HOUR_NS);
    check_stream(run, "a", 0, "e");
    let_pass(run, 3 * HOUR_NS);
    check_stream(run, "a", 1, "");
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

int main(void)
{
    TCase *tcase = tcase_create("deletion");
    tcase_add_loop_test(tcase, erased_content_is_hidden_at_once_and_gone_in_time, 0, 2);
    tcase_add_test(tcase, an_old_erasure_does_not_wait_again);
    tcase_add_test(tcase, a_deletion_that_is_sent_again_gets_its_first_answer);
    tcase_add_test(tcase, what_was_trimmed_can_still_be_erased);
    tcase_add_test(tcase, a_stream_keeps_its_first_version);
    tcase_add_test(tcase, no_file_is_written_anew_twice);
    tcase_add_test(tcase, erasures_wait_while_the_disk_is_full_and_have_a_bound);
    tcase_add_test(tcase, a_power_cut_at_each_operation_of_a_round);
    tcase_add_test(tcase, a_rule_keeps_the_newest_events);
    tcase_add_loop_test(tcase, events_live_as_long_as_their_rule_says, 0, 2);
    tcase_add_test(tcase, rules_pause_when_the_clock_jumps);
    tcase_add_test(tcase, a_refusal_names_a_long_stream_whole);
    return run_case(tcase);
}
