/* Tests reads of events that the bucket's caches don't have: how many bytes are read, in how many
 * round trips, and that the bucket's thread never waits for the disk. The disk in memory counts
 * background reads as `jobs`, and reads that would have stalled the thread as `blocking`. While it
 * is `cold`, the kernel's page cache has nothing either.
 *
 * A bucket is one log, in files called segments, with an index each. The *pager* does its reads,
 * and keeps files open. Loop tests read forwards, and then in reverse. The bounds on bytes allow
 * for each event's header, but not for a whole page. */
#include <stdio.h>

#include "bucketd/core/bucket_internal.h"
#include "tests/unit/bucketd/bucket_run.h"
#include "tests/unit/run.h"

#define STREAMS  200u
#define VERSIONS 10u
#define PAYLOAD  200u

static struct bucket_run *run;

static const char *name_of(unsigned stream, char text[static 16])
{
    snprintf(text, 16, "s-%u", stream);
    return text;
}

/* Restarts the bucket, so that nothing of sealed segments is in memory, and resets the counters. */
static void restart(void)
{
    bucket_run_close(run);
    bucket_run_open(run);
    bucket_run_settle(run);
    run->mem->reads = (struct mem_reads){0};
}

/* Appends to the streams by turns, so that each has an event in many segments, and restarts. */
static void fill(unsigned streams, unsigned versions, uint64_t segment_bytes)
{
    char text[16];
    run = bucket_run_new();
    run->config.segment_bytes = segment_bytes;
    run->config.cache_bytes = 0;
    bucket_run_open(run);
    for (unsigned i = 0; i < streams * versions; i++) {
        bucket_run_send(run, 0, name_of(i % streams, text), PAYLOAD);
        if (i % 20 == 19)
            bucket_run_settle(run);
    }
    restart();
}

static void load(const char *stream, bool reverse, uint64_t count)
{
    const struct bucket_chunk chunk =
        bucket_run_scan(run, 0, stream, reverse ? count - 1 : 0, reverse, UINT32_MAX);
    ck_assert_int_eq(chunk.err, ERR_OK);
    ck_assert_uint_eq(chunk.count, count);
}

static void teardown(void)
{
    bucket_run_free(run);
}

START_TEST(a_stream_comes_from_the_disk_in_one_round_trip)
{
    fill(STREAMS, VERSIONS, 64u << 10);
    run->mem->cold = true;
    load("s-7", _i == 1, VERSIONS); /* this load also reads the index pages */
    ck_assert_uint_eq(run->mem->reads.blocking, 0);
    ck_assert_uint_le(run->mem->reads.jobs, VERSIONS);

    run->mem->reads = (struct mem_reads){0};
    load("s-7", _i == 1, VERSIONS);
    ck_assert_uint_eq(run->mem->reads.jobs, 1);
    ck_assert_uint_eq(run->mem->reads.blocking, 0);
    ck_assert_uint_lt(run->mem->reads.bytes, VERSIONS * 3 * PAYLOAD);
}
END_TEST

START_TEST(what_the_page_cache_has_needs_no_job)
{
    fill(STREAMS, VERSIONS, 64u << 10);
    load("s-7", false, VERSIONS); /* opens the files */
    run->mem->reads = (struct mem_reads){0};
    load("s-7", false, VERSIONS);
    ck_assert_uint_eq(run->mem->reads.jobs, 0);
    ck_assert_uint_eq(run->mem->reads.blocking, 0);
    ck_assert_uint_lt(run->mem->reads.bytes, VERSIONS * 3 * PAYLOAD);
}
END_TEST

START_TEST(neighbours_are_read_together)
{
    const unsigned versions = 3000;
    fill(1, versions, 4u << 20);
    run->mem->cold = true;
    load("s-0", _i == 1, versions);
    ck_assert_uint_le(run->mem->reads.jobs, 6);
    ck_assert_uint_lt(run->mem->reads.bytes, 2ull * versions * (PAYLOAD + 100));
}
END_TEST

/* The stream lies in more segments than a scan remembers, and than the pager keeps files open. It
 * keeps only a part of `read_files` open, and leaves the rest to its jobs. */
START_TEST(any_range_of_a_stream_in_many_segments)
{
    const unsigned versions = 4000;
    fill(2, versions, 16u << 10);
    run->config.read_files = 300;
    restart();
    ck_assert_uint_gt(bucket_run_segments(run), 200);
    for (uint64_t from = 0; from < versions; from += 1 + from / 3) {
        run->mem->cold = from % 2 == 0;
        ck_assert_uint_eq(bucket_run_scan(run, 0, "s-1", from, false, 700).count,
                          min_u64(700, versions - from));
        ck_assert_uint_eq(bucket_run_scan(run, 0, "s-0", from, true, 700).count,
                          min_u64(700, from + 1));
        ck_assert_int_le(run->mem->files_open, 208);
    }
    ck_assert_uint_eq(run->mem->reads.blocking, 0);
}
END_TEST

/* The later append needs nothing from the disk, and still comes second. */
START_TEST(an_append_waits_for_cold_index_pages_without_blocking)
{
    fill(STREAMS, 3, 16u << 10);
    run->config.index_cache_bytes = 0; /* or it would keep the pages that the start has read */
    restart();
    run->mem->cold = true;
    run->out.len = 0;
    bucket_run_send(run, 0, "s-0", PAYLOAD);
    bucket_run_send(run, 0, "s-199", PAYLOAD);
    bucket_run_settle(run);
    ck_assert_uint_gt(run->mem->reads.jobs, 0);
    ck_assert_uint_eq(run->mem->reads.blocking, 0);
    struct span frame = buf_span(&run->out);
    for (uint64_t i = 0; i < 2; i++) {
        struct msg msg;
        ck_assert_int_eq(msg_unpack(&frame, &msg), ERR_OK);
        ck_assert_int_eq(msg.tag, TAG_append_reply);
        ck_assert_uint_eq(msg.u.append_reply.req_id, 3ull * STREAMS + i);
    }
    load("s-0", false, 4);
    load("s-199", false, 4);
}
END_TEST

START_TEST(a_read_ends_although_nothing_can_be_cached)
{
    fill(STREAMS, VERSIONS, 16u << 10);
    run->config.index_cache_bytes = 0;
    restart();
    run->mem->cold = true;
    load("s-7", _i == 1, VERSIONS);
    ck_assert_uint_eq(run->mem->reads.blocking, 0);
    bucket_turn(run->bucket);
    ck_assert_uint_lt(run->bucket->segments.cache.bytes, 4096); /* no page stays */
}
END_TEST

START_TEST(a_scan_of_cached_files_needs_no_job)
{
    fill(1, 3000, 4u << 20);
    load("s-0", false, 3000); /* opens the files */
    run->mem->reads = (struct mem_reads){0};
    load("s-0", false, 3000);
    ck_assert_uint_eq(run->mem->reads.jobs, 0);
    ck_assert_uint_gt(run->mem->reads.bytes, 3000 * PAYLOAD);
}
END_TEST

START_TEST(jobs_use_the_files_that_are_open)
{
    fill(STREAMS, VERSIONS, 64u << 10);
    load("s-7", false, VERSIONS);
    const int open = run->mem->files_open;
    run->mem->cold = true;
    bucket_on_message(run->bucket, 1,
                      &(struct msg){.tag = TAG_scan_stream_req,
                                    .u.scan_stream_req = {.partition_key = bucket_run_key(0),
                                                          .stream = span_str("s-7"),
                                                          .to = UINT64_MAX,
                                                          .count = VERSIONS,
                                                          .bytes = UINT64_MAX,
                                                          .watermark = UINT64_MAX}});
    ck_assert(pager_busy(&run->bucket->pager));
    /* pager_forget closes the pager's files whose paths begin so, which here is all. */
    pager_forget(&run->bucket->pager, "");
    ck_assert_int_ge(run->mem->files_open, VERSIONS - 1); /* the job still has these */
    bucket_run_settle(run);
    ck_assert_int_le(run->mem->files_open, open);
    struct span frame = buf_span(&run->out);
    struct msg msg;
    while (msg_unpack(&frame, &msg) == ERR_OK && frame.len > 0)
        continue;
    ck_assert_uint_eq(msg.u.events_reply.count, VERSIONS);
}
END_TEST

/* Reads a file's first byte in the open attempt. After a miss, the job runs, and the next attempt
 * begins. */
static uint8_t read_first_byte(struct pager_wait *wait, const char *path)
{
    struct pager *pager = &run->bucket->pager;
    const struct page_request request = {.path = path, .len = 1, .to = 1};
    struct page_view view;
    while (pager_read(pager, &request, &pager->scratch, &view) == ERR_AGAIN) {
        pager_leave(pager, true);
        mem_disk_settle(run->mem);
        pager_enter(pager, wait);
    }
    return view.bytes.ptr[0];
}

/* A lookup may rebuild an index, and write its files, in the middle of an attempt. */
START_TEST(an_attempt_that_replaces_a_file_reads_the_new_one)
{
    const char *path = "segments/0000000000/partition.pidx";
    struct pager_wait wait = {.link = PAGER_NO_LINK};
    fill(STREAMS, VERSIONS, 64u << 10);
    run->mem->cold = true;
    pager_enter(&run->bucket->pager, &wait);
    const uint8_t old = read_first_byte(&wait, path);
    mem_disk_bytes(run->mem, path)->ptr[0] ^= 1;
    pager_forget(&run->bucket->pager, "segments/0000000000");
    ck_assert_uint_eq(read_first_byte(&wait, path), old ^ 1);
    pager_leave(&run->bucket->pager, false);
    pager_wait_release(&wait);
}
END_TEST

/* `hinted` is the largest read-ahead that the bucket has asked of the kernel. */
START_TEST(only_a_popular_index_is_read_in_large_pieces)
{
    char text[16];
    fill(20000, 1, 4u << 20);
    run->mem->cold = true;
    load("s-0", false, 1);
    ck_assert_uint_le(run->mem->reads.hinted, 8u << 10);
    for (unsigned i = 1; i < 200; i++)
        load(name_of(i, text), false, 1);
    ck_assert_uint_eq(run->mem->reads.hinted, 64u << 10);
    ck_assert_uint_eq(run->mem->reads.blocking, 0);
}
END_TEST

/* If deletions are allowed, the listing must look up each stream of a page. */
START_TEST(a_listing_waits_for_cold_index_pages)
{
    fill(STREAMS, VERSIONS, 16u << 10);
    restart();
    run->mem->cold = true;
    run->out.len = 0;
    for (uint64_t id = 0; id < 2; id++)
        bucket_on_message(
            run->bucket, 1,
            &(struct msg){.tag = TAG_streams_req, .u.streams_req = {.req_id = id, .count = 1000}});
    bucket_run_settle(run);
    ck_assert_uint_eq(run->mem->reads.blocking, 0);
    struct span frame = buf_span(&run->out);
    for (uint64_t id = 0; id < 2; id++) {
        struct msg msg;
        struct rec_stream_name name;
        unsigned count = 0;
        ck_assert_int_eq(msg_unpack(&frame, &msg), ERR_OK);
        ck_assert_uint_eq(msg.u.streams_reply.req_id, id);
        while (rec_next_stream_name(&msg.u.streams_reply.streams, &name) == ERR_OK)
            count++;
        ck_assert_uint_eq(count, STREAMS);
    }
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("sparse");
    tcase_add_checked_fixture(tcase, NULL, teardown);
    tcase_add_loop_test(tcase, a_stream_comes_from_the_disk_in_one_round_trip, 0, 2);
    tcase_add_test(tcase, what_the_page_cache_has_needs_no_job);
    tcase_add_loop_test(tcase, neighbours_are_read_together, 0, 2);
    SLOW(tcase_add_test(tcase, any_range_of_a_stream_in_many_segments));
    tcase_add_test(tcase, an_append_waits_for_cold_index_pages_without_blocking);
    tcase_add_loop_test(tcase, a_read_ends_although_nothing_can_be_cached, 0, 2);
    tcase_add_test(tcase, a_scan_of_cached_files_needs_no_job);
    tcase_add_test(tcase, jobs_use_the_files_that_are_open);
    tcase_add_test(tcase, an_attempt_that_replaces_a_file_reads_the_new_one);
    tcase_add_test(tcase, a_listing_waits_for_cold_index_pages);
    tcase_add_test(tcase, only_a_popular_index_is_read_in_large_pieces);
    return run_case(tcase);
}
