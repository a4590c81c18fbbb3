/* Lists of streams: whole walks over many segments, while the bucket goes on. */
#include <stdio.h>
#include <stdlib.h>

#include "bucketd/core/bucket_internal.h"
#include "tests/unit/bucketd/bucket_run.h"
#include "tests/unit/run.h"

#define STREAMS_MAX 32768u

/* How often each stream, named s-<number>, was met. */
struct walk {
    uint64_t from; /* 0 again at its end */
    uint8_t met[STREAMS_MAX];
};

static void ask(struct bucket_run *run, uint64_t from, uint64_t count, const char *pattern)
{
    struct msg msg = {
        .tag = TAG_streams_req,
        .u.streams_req = {.from = from, .count = count, .pattern = span_str(pattern)}};
    run->out.len = 0;
    bucket_on_message(run->bucket, 1, &msg);
}

/* Notes the streams of the next answer; returns how many they are. */
static uint64_t note(struct walk *walk, struct span *answers)
{
    struct msg msg;
    ck_assert_int_eq(msg_unpack(answers, &msg), ERR_OK);
    ck_assert_int_eq(msg.tag, TAG_streams_reply);
    struct span names = msg.u.streams_reply.streams;
    struct rec_stream_name name;
    uint64_t count = 0;
    for (; rec_next_stream_name(&names, &name) == ERR_OK; count++) {
        char text[STREAM_ID_LEN_MAX + 1] = {0};
        memcpy(text, name.stream.ptr, name.stream.len);
        unsigned long number = strtoul(text + 2, NULL, 10);
        ck_assert(memcmp(text, "s-", 2) == 0 && number < STREAMS_MAX);
        struct uuid key = bucket_run_key(0);
        ck_assert(uuid_equal(&name.partition_key, &key));
        walk->met[number]++;
    }
    ck_assert(msg.u.streams_reply.next == 0 || msg.u.streams_reply.next > walk->from);
    walk->from = msg.u.streams_reply.next;
    return count;
}

static uint64_t page(struct bucket_run *run, struct walk *walk, uint64_t count, const char *pattern)
{
    ask(run, walk->from, count, pattern);
    bucket_run_settle(run);
    struct span answers = buf_span(&run->out);
    return note(walk, &answers);
}

static void append(struct bucket_run *run, uint32_t number, size_t payload_len)
{
    char name[32];
    snprintf(name, sizeof name, "s-%u", number);
    bucket_run_append(run, 0, name, payload_len);
}

/* Streams `from` .. `to` - 1 were met this often, by a walk that is at its end. */
static void check_met(const struct walk *walk, uint32_t from, uint32_t to, uint8_t times)
{
    ck_assert_uint_eq(walk->from, 0);
    for (uint32_t i = from; i < to; i++)
        ck_assert_msg(walk->met[i] == times, "stream %u was met %u times", i, walk->met[i]);
}

static void check_whole_walk(struct bucket_run *run, uint64_t page_len, uint32_t streams)
{
    struct walk walk = {0};
    do {
        uint64_t count = page(run, &walk, page_len, "");
        ck_assert(walk.from == 0 || count >= page_len);
    } while (walk.from != 0);
    check_met(&walk, 0, streams, 1);
    check_met(&walk, streams, STREAMS_MAX, 0);
}

static uint64_t count_streams(struct bucket_run *run)
{
    struct msg msg = {.tag = TAG_info_req};
    run->out.len = 0;
    bucket_on_message(run->bucket, 1, &msg);
    bucket_run_settle(run);
    struct span answers = buf_span(&run->out);
    ck_assert_int_eq(msg_unpack(&answers, &msg), ERR_OK);
    return msg.u.info_reply.streams;
}

/* 300 streams of several events each, in some hundred segments. */
static struct bucket_run *run_with_streams(void)
{
    struct bucket_run *run = bucket_run_new();
    bucket_run_open(run);
    for (uint32_t i = 0; i < 600; i++)
        append(run, i % 2 == 0 ? i / 2 : (i * 7919u) % (i / 2 + 1), 2000);
    ck_assert_uint_gt(bucket_run_segments(run), 80);
    return run;
}

START_TEST(a_walk_meets_each_stream_once)
{
    struct bucket_run *run = run_with_streams();
    static const uint64_t page_lens[] = {1, 7, 299, 300, 100000};
    for (unsigned i = 0; i < 5; i++)
        check_whole_walk(run, page_lens[i], 300);
    ck_assert_uint_eq(count_streams(run), 300);
    bucket_run_close(run);
    bucket_run_open(run);
    ck_assert_uint_eq(count_streams(run), 300);
    check_whole_walk(run, 50, 300);
    bucket_run_free(run);
}
END_TEST

START_TEST(streams_that_are_added_meanwhile_disturb_nothing)
{
    struct bucket_run *run = run_with_streams();
    struct walk walk = {0};
    uint32_t next = 300;
    do {
        page(run, &walk, 5, "");
        for (unsigned i = 0; i < 3; i++)
            append(run, next++, 2000);
    } while (walk.from != 0);
    check_met(&walk, 0, 300, 1);
    for (uint32_t i = 300; i < next; i++)
        ck_assert_uint_le(walk.met[i], 1);
    check_whole_walk(run, 100, next);
    bucket_run_free(run);
}
END_TEST

/* While files are read in the pool, a stream is added, and its segment gets index files, too. */
START_TEST(a_segment_is_sealed_while_files_are_read)
{
    struct bucket_run *run = run_with_streams();
    const struct segments *segments = &run->bucket->segments;
    uint64_t sealed = segments->sealed;
    ask(run, 0, 100, "");
    uint32_t next = 300;
    while (segments->sealed < sealed + 2) {
        ck_assert_uint_lt(next, 400);
        char name[32];
        snprintf(name, sizeof name, "s-%u", next++);
        bucket_run_send(run, 0, name, 2000);
        do
            bucket_turn(run->bucket);
        while (mem_disk_run_job(run->mem, 1)); /* all but the first one */
    }
    ask(run, 0, 1000, "");
    ck_assert_uint_eq(run->out.len, 0);
    struct walk early = {0}, late = {0};
    ck_assert(mem_disk_run_job(run->mem, 0));
    struct span answers = buf_span(&run->out);
    ck_assert_uint_eq(note(&early, &answers), 100);
    ck_assert_uint_eq(answers.len, 0); /* it needs another look at the files */
    run->out.len = 0;
    bucket_run_settle(run);
    answers = buf_span(&run->out);
    note(&late, &answers);
    check_met(&late, 0, next, 1);
    bucket_run_free(run);
}
END_TEST

/* Answered at once: the files were read for the page before. */
static void check_page_at_hand(struct bucket_run *run, uint32_t streams)
{
    struct walk walk = {0};
    ask(run, 0, 1000, "");
    struct span answers = buf_span(&run->out);
    note(&walk, &answers);
    check_met(&walk, 0, streams, 1);
    check_met(&walk, streams, STREAMS_MAX, 0);
}

START_TEST(new_streams_are_shown_when_they_are_committed)
{
    struct bucket_run *run = run_with_streams();
    struct walk walk = {0};
    page(run, &walk, 1, "");
    append(run, 300, 10);
    check_page_at_hand(run, 301);
    walk.from = 0;
    page(run, &walk, 1, "");
    bucket_run_send(run, 0, "s-301", 10);
    check_page_at_hand(run, 301);

    /* What was read of the files doesn't have those that were in memory and are in files now. */
    bucket_run_settle(run);
    walk.from = 0;
    page(run, &walk, 1, "");
    uint64_t sealed = run->bucket->segments.sealed;
    uint32_t next = 302;
    while (run->bucket->segments.sealed < sealed + 2)
        append(run, next++, 2000);
    memset(&walk, 0, sizeof walk);
    page(run, &walk, 1000, "");
    check_met(&walk, 0, next, 1);
    bucket_run_free(run);
}
END_TEST

START_TEST(damaged_indexes_are_built_again)
{
    struct bucket_run *run = run_with_streams();
    bucket_run_close(run);
    for (uint64_t segment = 0; segment < 60; segment += 3) {
        char dir[32], path[64];
        snprintf(path, sizeof path, "%s/stream.sidx", wal_segment_dir(segment, dir));
        struct buf *file = mem_disk_bytes(run->mem, path);
        for (size_t at = 4096 * (segment % 2); at < file->len; at += 64)
            file->ptr[at] ^= 1;
    }
    bucket_run_open(run);
    check_whole_walk(run, 100, 300);
    ck_assert_uint_eq(count_streams(run), 300);

    bucket_run_close(run);
    bucket_run_open(run);
    run->index_unreadable = true;
    check_whole_walk(run, 100, 300);
    bucket_run_free(run);
}
END_TEST

START_TEST(patterns_choose_among_names_as_clients_write_them)
{
    struct bucket_run *run = run_with_streams();
    struct walk walk = {0};
    ck_assert_uint_eq(page(run, &walk, 1000, "{*-*}s-1[0-4]?"), 50);
    ck_assert_uint_eq(page(run, &walk, 1000, "s-1*"),
                      0); /* they have a partition key of their own */
    ck_assert_uint_eq(page(run, &walk, 1000, "*-2"), 1);
    check_met(&walk, 100, 150, 1);
    check_met(&walk, 150, 300, 0);
    bucket_run_free(run);
}
END_TEST

/* A walk in pages of ten reads the index files about once for each 2,000 streams, never in the
 * thread that appends wait for. */
START_TEST(small_pages_cost_little)
{
    enum { STREAMS = 20000 };
    struct bucket_run *run = bucket_run_new();
    run->config.segment_bytes = 64u << 10;
    bucket_run_open(run);
    for (uint32_t i = 0; i < STREAMS; i++)
        append(run, i, 10);
    uint64_t segments = bucket_run_segments(run), opens = 0, pages = 0;
    ck_assert_uint_gt(segments, 40);
    struct walk walk = {0};
    do {
        run->index_opens = 0;
        ask(run, walk.from, 10, "");
        ck_assert_uint_eq(run->index_opens, 0);
        bucket_run_settle(run);
        struct span answers = buf_span(&run->out);
        note(&walk, &answers);
        opens += run->index_opens;
        pages++;
    } while (walk.from != 0);
    check_met(&walk, 0, STREAMS, 1);
    ck_assert_uint_ge(pages, STREAMS / 10);
    ck_assert_uint_le(opens, (STREAMS / 2000 + 1) * segments * 10);
    bucket_run_free(run);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("streams");
    tcase_set_timeout(tcase, 60);
    tcase_add_test(tcase, a_walk_meets_each_stream_once);
    SLOW(tcase_add_test(tcase, streams_that_are_added_meanwhile_disturb_nothing));
    tcase_add_test(tcase, a_segment_is_sealed_while_files_are_read);
    SLOW(tcase_add_test(tcase, new_streams_are_shown_when_they_are_committed));
    SLOW(tcase_add_test(tcase, damaged_indexes_are_built_again));
    SLOW(tcase_add_test(tcase, patterns_choose_among_names_as_clients_write_them));
    SLOW(tcase_add_test(tcase, small_pages_cost_little));
    return run_case(tcase);
}
