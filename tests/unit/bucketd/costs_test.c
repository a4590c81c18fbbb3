/* What an operation costs doesn't grow with what is stored: counted in memory held and in index
 * files opened, never in time. */
#include <stdio.h>
#include <stdlib.h>

#include "bucketd/core/bucket_internal.h"
#include "tests/unit/bucketd/bucket_run.h"
#include "tests/unit/run.h"

/* Appends come as fast as they are answered, so that the queue never gets empty. */
START_TEST(waiting_appends_hold_what_waits)
{
    enum { IN_FLIGHT = 64, PAYLOAD = 64 << 10, ROUNDS = 150 };
    struct bucket_run *run = bucket_run_new();
    run->config.segment_bytes = 4u << 20;
    bucket_run_open(run);
    uint32_t answered = 0;
    for (int round = 0; round < ROUNDS; round++) {
        while (run->appended - answered < IN_FLIGHT)
            bucket_run_send(run, 0, "s", PAYLOAD);
        bucket_turn(run->bucket);
        mem_disk_run_job(run->mem, 0);
        bucket_turn(run->bucket);
        struct span frame = buf_span(&run->out);
        for (struct msg msg; frame.len > 0; answered++) {
            ck_assert_int_eq(msg_unpack(&frame, &msg), ERR_OK);
            ck_assert_int_eq(msg.tag, TAG_append_reply);
        }
        run->out.len = 0;
        ck_assert_uint_le(run->bucket->appends.waiting.bytes, 2 * IN_FLIGHT * (PAYLOAD + 1024));
    }
    ck_assert_uint_gt(answered, 3 * IN_FLIGHT);
    bucket_run_free(run);
}
END_TEST

/* 400 segments of two events each or so, with a cache for the indexes of a few. "all" gets every
 * second event, "few" three of them: in the first, a middle and the newest segment. */
static struct bucket_run *run_with_history(void)
{
    struct bucket_run *run = bucket_run_new();
    run->config.partition_count = 2;
    run->config.index_cache_bytes = 64u << 10;
    bucket_run_open(run);
    bucket_run_append(run, 0, "few", 10);
    while (bucket_run_segments(run) < 400) {
        if (run->appended == 450)
            bucket_run_append(run, 0, "few", 10);
        bucket_run_append(run, 0, "all", 3000);
        if (run->appended % 100 == 0) /* a partition that most segments know nothing of */
            bucket_run_append(run, 1, "rare", 3000);
    }
    bucket_run_append(run, 0, "few", 10);
    return run;
}

static void check_scan(struct bucket_run *run, uint32_t partition, const char *stream,
                       uint64_t from, bool reverse, uint64_t count, uint64_t opens_max)
{
    run->index_opens = 0;
    struct bucket_chunk chunk = bucket_run_scan(run, partition, stream, from, reverse, count);
    ck_assert_int_eq(chunk.err, ERR_OK);
    ck_assert_uint_eq(chunk.count, count);
    ck_assert_uint_eq(chunk.first, from);
    ck_assert_uint_le(run->index_opens, opens_max);
}

START_TEST(scans_open_few_indexes)
{
    struct bucket_run *run = run_with_history();
    struct partition *partitions = run->bucket->events.partitions.list;
    /* Of a stream that few segments have, the filters of those without a summary, and of the run
     * that a summary sends to, are read three times at most, with the heads of their files. */
    const uint64_t sparse_max = 3 * 2 * INDEX_SUMMARY_SEGMENTS * (INDEX_FILES + 1);
    for (int reverse = 0; reverse < 2; reverse++) {
        for (uint64_t from = 8; from + 8 < partitions[0].watermark - 3; from += 97) {
            check_scan(run, 0, NULL, from, reverse, 8, 40);
            /* A cold lookup also asks for older segments: one job of the pager, 128 reads. */
            check_scan(run, 0, "all", from, reverse, 8, 100 + 128);
        }
        for (uint64_t from = 0; from < partitions[1].watermark; from++)
            check_scan(run, 1, NULL, from, reverse, 1, 10);
        for (uint64_t from = 0; from < 3; from++)
            check_scan(run, 0, "few", from, reverse, 1, sparse_max);
    }
    ck_assert_uint_eq(bucket_run_scan(run, 0, "few", 0, false, 5).count, 3);
    ck_assert_uint_eq(bucket_run_scan(run, 0, "few", 2, true, 5).count, 3);
    bucket_run_free(run);
}
END_TEST

/* Returns how many index files the appends themselves opened: sealing and summaries are jobs. */
static uint64_t append_new_streams(struct bucket_run *run, uint32_t count)
{
    char stream[32];
    uint64_t opens = 0;
    for (uint32_t i = 0; i < count; i++) {
        snprintf(stream, sizeof stream, "new-%u", run->appended);
        run->index_opens = 0;
        bucket_run_send(run, 0, stream, 100);
        opens += run->index_opens;
        bucket_run_settle(run);
    }
    return opens;
}

/* The filters of all segments fit into the memory for indexes, the indexes don't by far: once the
 * filters were read, a new stream needs no look at a file. */
START_TEST(new_streams_open_no_index)
{
    struct bucket_run *run = bucket_run_new();
    run->config.segment_bytes = 128u << 10;
    run->config.index_cache_bytes = 1u << 20;
    bucket_run_open(run);
    while (bucket_run_segments(run) < 44)
        append_new_streams(run, 100);
    ck_assert_uint_gt(run->appended, 10000);
    uint64_t segments = bucket_run_segments(run);
    uint64_t opens = append_new_streams(run, 2000);
    segments = bucket_run_segments(run) - segments;
    ck_assert_uint_ge(segments, 2);
    /* One page of the filter of each segment that was sealed meanwhile, and of a summary. */
    ck_assert_uint_le(opens, 2 * segments + 2);
    bucket_run_free(run);
}
END_TEST

/* Sectors below the indexes can't be read any more, of files that are open and of others: each
 * index is built from the data, once, and stays in memory where its new files can't be read. */
START_TEST(unreadable_indexes_are_built_again)
{
    struct bucket_run *run = bucket_run_new();
    bucket_run_open(run);
    uint64_t count = 0;
    for (; bucket_run_segments(run) < 40; count++) {
        bucket_run_append(run, 0, "a", 500);
        bucket_run_append(run, 0, "b", 500);
    }
    bucket_run_close(run);
    bucket_run_open(run);
    ck_assert_uint_eq(bucket_run_scan(run, 0, "a", 5, false, 10).count, 10);
    run->index_unreadable = true;
    for (int time = 0; time < 2; time++) {
        run->index_opens = 0;
        ck_assert_uint_eq(bucket_run_scan(run, 0, NULL, 0, false, UINT64_MAX).count, run->appended);
        ck_assert_uint_eq(bucket_run_scan(run, 0, "a", 0, false, UINT64_MAX).count, count++);
        bucket_run_append(run, 0, "new", 10);
        bucket_run_append(run, 0, "a", 10);
    }
    ck_assert_uint_eq(run->index_opens, 0);
    bucket_run_free(run);
}
END_TEST

/* Of the indexes that aren't in files: of the open segment, and of those that are being sealed. */
static uint64_t open_index_bytes(const struct bucket_run *run)
{
    const struct segments *segments = &run->bucket->segments;
    uint64_t bytes = 0;
    for (uint32_t i = 0; i < segments->count; i++) {
        const struct index *index = segments->list[i].index;
        bytes += index != NULL && !index_in_files(index) ? index_memory(index) : 0;
    }
    return bytes;
}

/* A segment holds so many tiny events that their index would fill the memory, at each start, too.
 */
START_TEST(an_index_that_is_large_fills_its_segment)
{
    struct bucket_run *run = bucket_run_new();
    run->config.segment_bytes = 16u << 20;
    run->config.index_open_bytes = 1u << 20;
    bucket_run_open(run);
    for (uint64_t at = 0; at < 40; at++) {
        append_new_streams(run, 1000);
        ck_assert_uint_le(open_index_bytes(run), 3u << 20);
    }
    uint64_t segments = bucket_run_segments(run);
    ck_assert_uint_ge(segments, 4);
    bucket_run_close(run);
    bucket_run_open(run);
    ck_assert_uint_le(open_index_bytes(run), 2u << 20);
    ck_assert_uint_eq(bucket_run_scan(run, 0, NULL, 0, false, UINT64_MAX).count, 40000);
    ck_assert_uint_eq(bucket_run_segments(run), segments);
    bucket_run_free(run);
}
END_TEST

/* As those that were written before there was this bound. */
START_TEST(a_segment_with_a_larger_index_opens_and_is_left)
{
    struct bucket_run *run = bucket_run_new();
    run->config.segment_bytes = 16u << 20;
    run->config.index_open_bytes = 1u << 30;
    bucket_run_open(run);
    append_new_streams(run, 20000);
    ck_assert_uint_eq(bucket_run_segments(run), 1);
    ck_assert_uint_gt(open_index_bytes(run), 2u << 20);
    bucket_run_close(run);
    run->config.index_open_bytes = 1u << 20;
    bucket_run_open(run);
    ck_assert_uint_eq(bucket_run_scan(run, 0, NULL, 0, false, UINT64_MAX).count, 20000);
    append_new_streams(run, 1);
    ck_assert_uint_eq(bucket_run_segments(run), 2);
    ck_assert_uint_le(open_index_bytes(run), 1u << 20);
    ck_assert_uint_eq(bucket_run_scan(run, 0, NULL, 0, false, UINT64_MAX).count, 20001);
    bucket_run_free(run);
}
END_TEST

static void do_nothing(struct timer *timer, uint64_t now_ns)
{
    (void)timer;
    (void)now_ns;
}

/* A timer that is due stands for all upkeep. An append is there at each turn. */
START_TEST(upkeep_waits_for_one_brief_flush_and_no_longer)
{
    struct bucket_run *run = bucket_run_new();
    bucket_run_open(run);
    bucket_run_append(run, 0, "s", 10);
    bucket_run_settle(run);
    struct timer timer = {.fire = do_nothing};
    for (int turn = 0; turn < 6; turn++) {
        timers_set(&run->bucket->timers, &timer, run->now_ns);
        bucket_run_send(run, 0, "s", 10);
        bucket_turn(run->bucket);
        ck_assert(wal_flushing(run->bucket->wal));
        ck_assert_int_eq(timers_are_set(&run->bucket->timers), turn % 2 == 0);
        mem_disk_settle(run->mem);
    }
    /* No turn is sure to follow soon after a flush in another thread. */
    run->bucket->flush_took_ns = 5 * NS_PER_MS;
    timers_set(&run->bucket->timers, &timer, run->now_ns);
    bucket_run_send(run, 0, "s", 10);
    bucket_turn(run->bucket);
    ck_assert(!timers_are_set(&run->bucket->timers));
    bucket_run_settle(run);
    bucket_run_free(run);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("costs");
    tcase_set_timeout(tcase, 300);
    tcase_add_test(tcase, waiting_appends_hold_what_waits);
    SLOW(tcase_add_test(tcase, scans_open_few_indexes));
    tcase_add_test(tcase, new_streams_open_no_index);
    tcase_add_test(tcase, unreadable_indexes_are_built_again);
    SLOW(tcase_add_test(tcase, an_index_that_is_large_fills_its_segment));
    tcase_add_test(tcase, a_segment_with_a_larger_index_opens_and_is_left);
    tcase_add_test(tcase, upkeep_waits_for_one_brief_flush_and_no_longer);
    return run_case(tcase);
}
