/* Tests the retention settings of single streams (XCFGSET), in virtual time.
 *
 * The setting of an empty stream is *idle*. Beyond a limit, idle settings are *evicted* from memory
 * into the log, and loaded again when their stream refills. That must not change any result.
 *
 * A trim by age costs a *record*, an event of `$deletions`. So all but a stream's first trim may
 * wait for a *slack*, to share a record or an append. With `acked`, events stay while a consumer
 * group needs them, and a *sweep* wakes the stream when the group has moved on. check_stream takes
 * a stream's first version, and an `e` for each event that is left.
 *
 * A bucket is one log. A setting limits a stream's length (`max_len`) or its events' age, and is
 * itself logged as a record. `append` stores one event, and let_pass runs the bucket.
 * stats_of(run).timers counts only the settings of streams with events, and timer_table_count all
 * that are in memory. The files `groups` are snapshots of that table; without them a start replays
 * the log. Times in the age table are rounded down, so an event goes a millisecond after its
 * age. */
#include "bucketd/core/bucket_internal.h"
#include "common/stream_name.h"
#include "tests/sim/prng.h"
#include "tests/unit/bucketd/deletion_run.h"
#include "tests/unit/run.h"

#define SECOND_NS (1000 * NS_PER_MS)
#define STREAMS   12U

static struct timer_table *table_of(struct bucket_run *run)
{
    return &run->bucket->ledger.timers;
}

/* Opens a bucket with this limit of idle settings, or the default for 0. Its first append turns
 * positions on. */
static struct bucket_run *open_evicting(uint64_t idle_max)
{
    struct bucket_run *run = open_run("other=1d");
    run->config.idle_settings_max = idle_max;
    restart(run);
    run->proposal = run->clock_ms * POSITIONS_PER_MS;
    bucket_run_send(run, 0, "first", 1);
    bucket_run_settle(run);
    return run;
}

static const char *name_of(unsigned stream, char text[static 16])
{
    snprintf(text, 16, "s%u", stream);
    return text;
}

static bool configure(struct bucket_run *run, const char *stream, struct rec_stream_retention how)
{
    const struct rec_deletion_ask wanted = {.kind = DELETION_CONFIGURE,
                                            .partition_key = bucket_run_key(0),
                                            .stream = span_str(stream),
                                            .number = how.max_len,
                                            .max_age_s = how.max_age_s,
                                            .flags = how.acked ? DELETION_ACKED : 0};
    return store(run, deletions_key(0), run->appended++,
                 (struct rec_new_event){.stream = span_str(DELETIONS_STREAM)}, &wanted)
               .tag == TAG_append_reply;
}

static void begin_streams(struct bucket_run *run, unsigned count, struct rec_stream_retention how)
{
    char name[16];
    for (unsigned i = 0; i < count; i++) {
        append(run, name_of(i, name));
        ck_assert(configure(run, name, how));
    }
}

/* Sends a request for the group "g". `key` is a stream, or a key such as $all. */
static struct msg ask_group(struct bucket_run *run, const char *key, enum group_op op,
                            uint64_t number)
{
    const struct uuid partition_key = bucket_run_key(0);
    struct buf text = {0};
    if (key[0] == '$')
        buf_printf(&text, "%s", key);
    else
        stream_name_print(&text, &partition_key, span_str(key));
    const struct msg reply = ask(run, &(struct msg){.tag = TAG_group_req,
                                                    .u.group_req = {.op = op,
                                                                    .key = buf_span(&text),
                                                                    .group = span_str("g"),
                                                                    .token = ++run->appended,
                                                                    .number = number}});
    buf_release(&text);
    ck_assert_int_eq(reply.tag, TAG_group_reply);
    return reply;
}

static void check_setting(struct bucket_run *run, const char *stream,
                          struct rec_stream_retention wanted)
{
    struct span list = ask_group(run, stream, GROUP_COUNT, 0).u.group_reply.found;
    struct rec_stream_retention found = {0};
    ck_assert(list.len == 0 || rec_next_stream_retention(&list, &found) == ERR_OK);
    ck_assert_uint_eq(found.max_len, wanted.max_len);
    ck_assert_uint_eq(found.max_age_s, wanted.max_age_s);
}

static uint64_t length_of(struct bucket_run *run, const char *stream)
{
    return strlen(read_stream(run, stream).events);
}

static uint64_t records_of(struct bucket_run *run)
{
    return BUF_ITEMS(uint64_t, &run->bucket->deletions.lengths)[0];
}

static void remove_snapshots(struct bucket_run *run)
{
    struct disk *disk = run->bucket->env->disk;
    char path[48];
    for (uint64_t segment = 0; segment < bucket_run_segments(run); segment++) {
        snprintf(path, sizeof path, "segments/%010lu/groups", segment);
        ck_assert_int_ne(disk->ops->unlink(disk, path), ERR_IO);
    }
}

/* Both logs have the same store's id and bucket, as a parent and its first child have. */
START_TEST(the_snapshots_of_another_log_are_all_passed_over)
{
    struct bucket_run *runs[2];
    char name[16];
    char path[48];
    for (unsigned i = 0; i < 2; i++) {
        runs[i] = open_evicting(STREAMS);
        begin_streams(runs[i], 1, (struct rec_stream_retention){.max_len = 5 + i});
        while (bucket_run_segments(runs[i]) < 8)
            append(runs[i], i == 0 ? "own" : "other");
    }
    bucket_run_close(runs[0]);
    for (unsigned segment = 0; segment < 7; segment++) {
        (void)snprintf(path, sizeof path, "segments/%010u/groups", segment);
        struct buf *own = mem_disk_bytes(runs[0]->mem, path);
        own->len = 0;
        buf_append_span(own, buf_span(mem_disk_bytes(runs[1]->mem, path)));
    }
    bucket_run_open(runs[0]);
    check_setting(runs[0], name_of(0, name), (struct rec_stream_retention){.max_len = 5});
    bucket_run_free(runs[0]);
    bucket_run_free(runs[1]);
}
END_TEST

/* --- evictions --- */

/* Each stream has two records: its setting, and the trim that empties it. Evictions begin with the
 * third idle setting, so two stay in memory. */
START_TEST(expired_streams_leave_memory_and_keep_their_settings)
{
    const struct rec_stream_retention how = {.max_len = 2, .max_age_s = 5};
    struct bucket_run *run = open_evicting(3);
    char name[16];
    begin_streams(run, STREAMS, how);
    let_pass(run, 6 * SECOND_NS);
    ck_assert_uint_eq(records_of(run), 2 * STREAMS);
    if (_i == 2)
        remove_snapshots(run);
    if (_i > 0)
        restart(run);
    ck_assert_uint_eq(stats_of(run).timers, 0);
    ck_assert_uint_eq(timer_table_count(table_of(run)), 2);
    for (unsigned i = 0; i < STREAMS; i++) {
        check_setting(run, name_of(i, name), how);
        for (unsigned k = 0; k < 3; k++)
            append(run, name);
        check_stream(run, name, 2, "ee");
    }
    if (_i > 0)
        restart(run);
    let_pass(run, 7 * SECOND_NS);
    for (unsigned i = 0; i < STREAMS; i++)
        check_stream(run, name_of(i, name), 4, "");
    let_pass(run, 2 * HOUR_NS);
    ck_assert_uint_eq(timer_table_count(table_of(run)), 2);
    bucket_run_free(run);
}
END_TEST

START_TEST(empty_streams_do_not_count_towards_the_limit)
{
    struct bucket_run *run = open_evicting(0);
    run->config.timers_max = STREAMS;
    restart(run);
    begin_streams(run, STREAMS, (struct rec_stream_retention){.max_age_s = 1});
    append(run, "further");
    ck_assert(!configure(run, "further", (struct rec_stream_retention){.max_len = 1}));
    let_pass(run, 2 * SECOND_NS);
    ck_assert(configure(run, "further", (struct rec_stream_retention){.max_len = 1}));
    bucket_run_free(run);
}
END_TEST

/* Version 0.4.0 has removed the evicted setting of s0, and its snapshot has no trace of either. */
START_TEST(a_complete_table_ignores_earlier_evictions)
{
    const struct rec_stream_retention how = {.max_age_s = 1};
    struct bucket_run *run = open_evicting(1);
    begin_streams(run, 1, how);
    let_pass(run, 2 * SECOND_NS);
    timer_table_clear(table_of(run));
    append(run, "later");
    ck_assert(configure(run, "later", how));
    let_pass(run, 2 * SECOND_NS);
    check_setting(run, "later", how);
    check_setting(run, "s0", (struct rec_stream_retention){0});
    bucket_run_free(run);
}
END_TEST

/* A model knows each stream's setting, whatever has happened to it while it was empty. */
START_TEST(settings_are_those_of_a_model)
{
    struct prng prng = {.state = (uint64_t)_i};
    struct rec_stream_retention settings[3] = {0};
    struct bucket_run *run = open_evicting(1);
    char name[16];
    for (unsigned step = 0; step < 150; step++) {
        const unsigned stream = (unsigned)prng_below(&prng, 3);
        const uint64_t choice = prng_below(&prng, 12);
        const struct rec_stream_retention how = {.max_len = prng_below(&prng, 3),
                                                 .max_age_s = prng_below(&prng, 3)};
        struct rec_stream_retention *setting = &settings[stream];
        name_of(stream, name);
        if (choice < 3) {
            append(run, name);
            ck_assert(setting->max_len == 0 || length_of(run, name) <= setting->max_len);
        } else if (choice < 6) {
            const bool exists = retention_is_set(setting) || length_of(run, name) > 0;
            ck_assert(configure(run, name, how) == exists);
            *setting = exists ? how : *setting;
        } else if (choice == 6) {
            delete_in(run, name, DELETION_STREAM, 0);
            *setting = (struct rec_stream_retention){0};
        } else if (choice == 7) {
            delete_in(run, name, DELETION_KEEP, 0);
        } else if (choice == 8) {
            if (prng_below(&prng, 3) == 0)
                remove_snapshots(run);
            restart(run);
        } else {
            const uint64_t length = length_of(run, name);
            let_pass(run, 4 * SECOND_NS);
            ck_assert_uint_eq(length_of(run, name), setting->max_age_s > 0 ? 0 : length);
        }
        check_setting(run, name, *setting);
        timer_table_check_invariants(table_of(run));
    }
    bucket_run_free(run);
}
END_TEST

/* --- the records of trims --- */

/* Appends to each stream every `every_s` seconds. The age is 100 s, so each event must go between
 * 100 and 110 s after it was stored. */
static void append_slowly(struct bucket_run *run, unsigned streams, uint64_t every_s)
{
    char name[16];
    for (uint64_t second = 0; second < 400; second++) {
        for (unsigned i = 0; i < streams; i++) {
            const uint64_t since_s = (second + every_s - (i % every_s)) % every_s;
            if (since_s == 0)
                append(run, name_of(i, name));
            if (second < 150 || second % 3 != 0)
                continue;
            const uint64_t oldest_s = since_s + ((length_of(run, name_of(i, name)) - 1) * every_s);
            ck_assert(oldest_s <= 110 && oldest_s + every_s >= 100);
        }
        let_pass(run, SECOND_NS);
    }
}

START_TEST(appends_take_trims_along)
{
    struct bucket_run *run = open_evicting(0);
    begin_streams(run, 1, (struct rec_stream_retention){.max_age_s = 100});
    append_slowly(run, 1, _i == 0 ? 3 : 9);
    ck_assert_uint_le(records_of(run), 2);
    bucket_run_free(run);
}
END_TEST

/* Each stream's first trim has a record of its own, and after that 80 events expire. */
START_TEST(slow_streams_share_their_records)
{
    struct bucket_run *run = open_evicting(0);
    begin_streams(run, STREAMS, (struct rec_stream_retention){.max_age_s = 100});
    append_slowly(run, STREAMS, 45);
    ck_assert_uint_le(records_of(run), (2 * STREAMS) + 15);
    bucket_run_free(run);
}
END_TEST

/* max_age_turn returns when it next has work, or UINT64_MAX for never. The group reads the stream
 * itself, or all streams. */
START_TEST(streams_behind_a_stopped_group_have_no_timers)
{
    const char *key = _i % 2 == 0 ? "s0" : "$all";
    const unsigned streams = _i % 2 == 0 ? 1 : STREAMS;
    struct bucket_run *run = open_evicting(0);
    begin_streams(run, streams, (struct rec_stream_retention){.max_age_s = 1, .acked = true});
    ask_group(run, key, GROUP_CREATE, 0);
    let_pass(run, 5 * SECOND_NS);
    check_stream(run, "s0", 0, "e");
    ck_assert(!timers_are_set(&table_of(run)->retentions.by_time));
    ck_assert_uint_eq(max_age_turn(&run->bucket->writer), UINT64_MAX);
    ask_group(run, key, _i < 2 ? GROUP_MOVE : GROUP_DESTROY, GROUP_AT_END);
    let_pass(run, SECOND_NS);
    check_stream(run, "s0", 1, "");
    ck_assert_uint_eq(stats_of(run).timers, 0);
    bucket_run_free(run);
}
END_TEST

/* --- when events go --- */

static void pass_until_ms(struct bucket_run *run, uint64_t ms)
{
    let_pass(run, (ms * NS_PER_MS) - run->now_ns);
    bucket_run_settle(run);
}

static void append_at_ms(struct bucket_run *run, const char *stream, uint64_t ms)
{
    pass_until_ms(run, ms);
    run->proposal = (run->clock_ms + ms) * POSITIONS_PER_MS;
    bucket_run_append(run, 0, stream, 1);
}

static void check_one_goes_at(struct bucket_run *run, const char *stream, uint64_t ms)
{
    const uint64_t length = length_of(run, stream);
    pass_until_ms(run, ms - 1);
    ck_assert_uint_eq(length_of(run, stream), length);
    pass_until_ms(run, ms);
    ck_assert_uint_eq(length_of(run, stream), length - 1);
}

/* Seals the events so far, and restarts without caches, so that each read has to wait. */
static void make_cold(struct bucket_run *run)
{
    for (const uint64_t count = bucket_run_segments(run); bucket_run_segments(run) < count + 2;)
        append(run, "filler");
    run->config.cache_bytes = run->config.index_cache_bytes = 0;
    restart(run);
    run->mem->cold = true;
}

/* The slack is a tenth of the age, and at least a second. */
START_TEST(the_first_trim_comes_at_once_and_the_next_after_the_slack)
{
    const uint64_t age_ms = _i == 0 ? 5000 : 100000, slack_ms = _i == 0 ? 1000 : 10000;
    struct bucket_run *run = open_evicting(0);
    begin_streams(run, 1, (struct rec_stream_retention){.max_age_s = age_ms / 1000});
    append_at_ms(run, "s0", 1);
    append_at_ms(run, "s0", 3 * slack_ms);
    check_one_goes_at(run, "s0", age_ms + 1);
    ck_assert(
        span_equal(last_deletion(run).payload,
                   span_str(_i == 0 ? "{\"rule\":\"MAXAGE 5\"}" : "{\"rule\":\"MAXAGE 100\"}")));
    check_one_goes_at(run, "s0", age_ms + 2 + slack_ms);
    check_one_goes_at(run, "s0", age_ms + 1 + (4 * slack_ms));
    bucket_run_free(run);
}
END_TEST

/* A record trims at most 64 streams, all with the same age. */
START_TEST(a_record_takes_along_the_waiting_trims_of_its_age_up_to_a_limit)
{
    const unsigned count = _i == 0 ? 65 : 3;
    struct bucket_run *run = open_evicting(0);
    char name[16];
    run->config.segment_bytes = _i == 0 ? 1U << 20 : run->config.segment_bytes;
    restart(run);
    begin_streams(run, count, (struct rec_stream_retention){.max_age_s = 100});
    append(run, "older");
    ck_assert(configure(run, "older", (struct rec_stream_retention){.max_age_s = 101}));
    if (_i == 1)
        make_cold(run);
    for (unsigned i = 0; i <= count; i++)
        append_at_ms(run, i < count ? name_of(i, name) : "older", 1000 + i);
    while (_i == 1 && bucket_run_segments(run) < 6)
        append(run, "filler");
    pass_until_ms(run, 111000);
    const uint64_t records = records_of(run);
    uint64_t left = 0;
    pass_until_ms(run, _i == 0 ? 111001 : 111500);
    for (unsigned i = 0; i < count; i++)
        left += length_of(run, name_of(i, name));
    ck_assert_uint_eq(records_of(run), records + 1);
    ck_assert_uint_eq(left, count - min_u64(count, 64));
    check_stream(run, "older", 1, "e");
    bucket_run_free(run);
}
END_TEST

/* The trim fails at 2001 ms, and is tried again 5 s later. */
START_TEST(a_stream_that_cannot_be_read_keeps_its_events_and_is_tried_again)
{
    struct bucket_run *run = open_evicting(0);
    struct log_count warnings = {.text = "timers.unreadable"};
    begin_streams(run, 1, (struct rec_stream_retention){.max_age_s = 2});
    make_cold(run);
    log_count_begin(run, &warnings);
    pass_until_ms(run, 1000);
    run->unreadable = true;
    pass_until_ms(run, 3000);
    run->unreadable = run->mem->cold = false;
    ck_assert_uint_eq(warnings.lines, 1);
    check_one_goes_at(run, "s0", 7001);
    bucket_run_free(run);
}
END_TEST

/* A schedule is a delayed event, which appends a copy of itself when it is due. `acked` keeps it
 * until then. */
START_TEST(a_waiting_schedule_outlives_its_age_without_a_timer)
{
    struct bucket_run *run = open_evicting(0);
    struct buf extensions = {0};
    begin_streams(run, 1, (struct rec_stream_retention){.max_age_s = 1, .acked = true});
    extensions_add_schedule(&extensions, &(struct schedule){run->clock_ms + 10000, span_str("e")});
    store(run, bucket_run_key(0), run->appended++,
          (struct rec_new_event){.stream = span_str("s0"),
                                 .name = span_str(SCHEDULED_NAME),
                                 .payload = span_str("p"),
                                 .extensions = buf_span(&extensions)},
          NULL);
    pass_until_ms(run, 9000);
    check_stream(run, "s0", 1, "e");
    ck_assert_uint_eq(max_age_turn(&run->bucket->writer), UINT64_MAX);
    pass_until_ms(run, 13000);
    check_stream(run, "s0", 3, "");
    buf_release(&extensions);
    bucket_run_free(run);
}
END_TEST

/* The stream's only event has version 0 and sequence 1. A sweep rests for at least 100 ms, so the
 * second one comes only after 5100 ms. */
START_TEST(a_sweep_wakes_no_stream_that_is_still_needed_and_then_rests)
{
    const char *key = _i == 0 ? "s0" : "$all";
    struct bucket_run *run = open_evicting(0);
    begin_streams(run, 1, (struct rec_stream_retention){.max_age_s = 1, .acked = true});
    ask_group(run, "$ce-other", GROUP_CREATE, 0);
    ask_group(run, key, GROUP_CREATE, (uint64_t)_i);
    make_cold(run);
    pass_until_ms(run, 5000);
    run->mem->cold = false;
    const uint64_t reads = run->reads;
    ask_group(run, "$ce-other", GROUP_DESTROY, 0);
    pass_until_ms(run, 5010);
    ck_assert_uint_eq(run->reads, reads);
    ask_group(run, key, GROUP_MOVE, GROUP_AT_END);
    check_one_goes_at(run, "s0", 5101);
    bucket_run_free(run);
}
END_TEST

/* A lost ledger knows no settings, but a later start or another replica may. */
START_TEST(deleting_a_stream_removes_a_setting_that_corruption_hides)
{
    const struct rec_stream_retention how = {.max_len = 5};
    struct bucket_run *run = open_evicting(0);
    begin_streams(run, 1, how);
    restart(run);
    timer_table_clear(table_of(run));
    run->bucket->ledger.lost = true;
    ck_assert_uint_eq(delete_in(run, "s0", DELETION_STREAM, 0), 1);
    restart(run);
    append(run, "s0");
    check_setting(run, "s0", (struct rec_stream_retention){0});
    bucket_run_free(run);
}
END_TEST

/* DELETION_BOUNDED erases only the stream's first `number` events. */
START_TEST(only_deleting_all_of_a_stream_removes_its_setting)
{
    const struct rec_stream_retention how = {.max_len = 5};
    struct bucket_run *run = open_evicting(0);
    begin_streams(run, 1, how);
    append(run, "s0");
    for (uint64_t count = 1; count <= 2; count++) {
        check_setting(run, "s0", how);
        store(run, deletions_key(0), run->appended++,
              (struct rec_new_event){.stream = span_str(DELETIONS_STREAM)},
              &(struct rec_deletion_ask){.kind = DELETION_STREAM,
                                         .partition_key = bucket_run_key(0),
                                         .stream = span_str("s0"),
                                         .number = count,
                                         .flags = DELETION_BOUNDED});
    }
    check_setting(run, "s0", (struct rec_stream_retention){0});
    bucket_run_free(run);
}
END_TEST

START_TEST(an_evicted_setting_is_awaited_from_the_disk)
{
    struct bucket_run *run = open_evicting(1);
    begin_streams(run, 2, (struct rec_stream_retention){.max_len = 1, .max_age_s = 1});
    pass_until_ms(run, 3000);
    make_cold(run);
    ck_assert_uint_eq(timer_table_count(table_of(run)), 0);
    ck_assert(configure(run, "s1", (struct rec_stream_retention){0}));
    for (unsigned i = 0; i < 4; i++)
        append(run, i < 2 ? "s0" : "s1");
    check_stream(run, "s0", 2, "e");
    check_stream(run, "s1", 1, "ee");
    bucket_run_free(run);
}
END_TEST

/* The group is created while the trim of s1 waits for a record. */
START_TEST(a_record_takes_along_no_event_that_a_group_needs_by_then)
{
    struct bucket_run *run = open_evicting(0);
    begin_streams(run, 2, (struct rec_stream_retention){.max_age_s = 100, .acked = true});
    append_at_ms(run, "s0", 1000);
    append_at_ms(run, "s1", 2000);
    pass_until_ms(run, 110500);
    ask_group(run, "s1", GROUP_CREATE, 0);
    check_one_goes_at(run, "s0", 111001);
    const struct span record = last_deletion(run).metadata;
    ck_assert_ptr_null(memmem(record.ptr, record.len, "s1", 2));
    ck_assert_ptr_null(retention_next_expired(table_of(run), 0, NULL));
    ask_group(run, "s1", GROUP_DESTROY, 0);
    check_one_goes_at(run, "s1", 112001);
    bucket_run_free(run);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("retention");
    tcase_set_timeout(tcase, 60);
    tcase_add_loop_test(tcase, expired_streams_leave_memory_and_keep_their_settings, 0, 3);
    tcase_add_test(tcase, empty_streams_do_not_count_towards_the_limit);
    tcase_add_test(tcase, a_complete_table_ignores_earlier_evictions);
    tcase_add_loop_test(tcase, settings_are_those_of_a_model, 0, 3);
    SLOW(tcase_add_loop_test(tcase, settings_are_those_of_a_model, 3, 40));
    tcase_add_loop_test(tcase, appends_take_trims_along, 0, 2);
    tcase_add_test(tcase, slow_streams_share_their_records);
    tcase_add_loop_test(tcase, streams_behind_a_stopped_group_have_no_timers, 0, 4);
    tcase_add_loop_test(tcase, the_first_trim_comes_at_once_and_the_next_after_the_slack, 0, 2);
    tcase_add_loop_test(tcase, a_record_takes_along_the_waiting_trims_of_its_age_up_to_a_limit, 0,
                        2);
    tcase_add_test(tcase, a_stream_that_cannot_be_read_keeps_its_events_and_is_tried_again);
    tcase_add_test(tcase, a_waiting_schedule_outlives_its_age_without_a_timer);
    tcase_add_loop_test(tcase, a_sweep_wakes_no_stream_that_is_still_needed_and_then_rests, 0, 2);
    tcase_add_test(tcase, only_deleting_all_of_a_stream_removes_its_setting);
    tcase_add_test(tcase, deleting_a_stream_removes_a_setting_that_corruption_hides);
    tcase_add_test(tcase, an_evicted_setting_is_awaited_from_the_disk);
    tcase_add_test(tcase, a_record_takes_along_no_event_that_a_group_needs_by_then);
    tcase_add_test(tcase, the_snapshots_of_another_log_are_all_passed_over);
    return run_case(tcase);
}
