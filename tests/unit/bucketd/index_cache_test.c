/* Tests the cache of index pages, and what lookups cost when the indexes don't fit into it or the
 * disk is cold. The first tests show that the eviction policy withstands circular walks and scans.
 * The others run a bucket on a disk in memory, and count the opened files, the bytes read, and the
 * background read jobs.
 *
 * A bucket is one log, in files called segments, each with its own index files. The cache picks a
 * page at random, and evicts it unless it was used since it was last picked. Eviction by age would
 * give a circular walk over too many pages no hit at all. `cold` empties the kernel's page cache,
 * and `blocking` counts the reads that would then have stalled the bucket's thread. */
#include <stdio.h>

#include "bucketd/core/bucket_internal.h"
#include "tests/unit/bucketd/bucket_run.h"
#include "tests/unit/run.h"

#define PAGE_BYTES 4096U
#define PAGES      200U
#define SEGMENTS   20U

static struct bucket_run *run;

/* Uses the pages from..to - 1 in turn, and returns how many of them were cached. */
static unsigned walk(struct index_cache *cache, struct cached_page **slots, unsigned from,
                     unsigned to)
{
    unsigned hits = 0;
    for (unsigned i = from; i < to; i++) {
        const uint8_t *bytes = index_cache_use(slots[i]);
        if (bytes != NULL)
            hits += load_u32(bytes) == i;
        else
            store_u32(index_cache_add(cache, &slots[i], PAGE_BYTES), i);
        index_cache_evict(cache, cache->bytes_max);
    }
    ck_assert_uint_le(cache->bytes, cache->bytes_max);
    return hits;
}

START_TEST(a_circular_walk_finds_most_of_what_fits)
{
    struct cached_page *slots[PAGES] = {0};
    struct index_cache cache = {.bytes_max = PAGES * PAGE_BYTES * 8 / 10};
    for (unsigned round = 0; round < 5; round++)
        (void)walk(&cache, slots, 0, PAGES);
    ck_assert_uint_gt(walk(&cache, slots, 0, PAGES), PAGES / 2);
    index_cache_drop(&cache, slots, PAGES);
    index_cache_release(&cache);
}
END_TEST

START_TEST(pages_in_frequent_use_outlast_a_scan)
{
    struct cached_page *slots[PAGES] = {0};
    struct index_cache cache = {.bytes_max = 30ULL * PAGE_BYTES};
    const unsigned hot = 10;
    unsigned hits = 0;
    for (unsigned i = hot; i < PAGES; i += 2) {
        hits += walk(&cache, slots, 0, hot);
        (void)walk(&cache, slots, i, i + 2);
    }
    ck_assert_uint_gt(hits, (PAGES - hot) / 2 * hot * 97 / 100);
    index_cache_drop(&cache, slots, PAGES);
    index_cache_release(&cache);
}
END_TEST

/* --- in a bucket --- */

static void send_append(unsigned stream)
{
    char name[16];
    (void)snprintf(name, sizeof name, "s-%u", stream);
    bucket_run_send(run, 0, name, 200);
}

/* Fills so many sealed segments, restarts with this cache size, and resets the counters. Each event
 * has a stream of its own. Returns the number of events. */
static unsigned fill_and_restart(uint64_t segments, uint64_t segment_bytes,
                                 uint64_t index_cache_bytes)
{
    run = bucket_run_new();
    run->config.segment_bytes = segment_bytes;
    bucket_run_open(run);
    while (bucket_run_segments(run) <= segments) {
        for (unsigned i = 0; i < 10; i++)
            send_append(run->appended);
        bucket_run_settle(run);
    }
    bucket_run_close(run);
    run->config.index_cache_bytes = index_cache_bytes;
    bucket_run_open(run);
    bucket_run_settle(run);
    run->mem->reads = (struct mem_reads){0};
    run->index_opens = run->out.len = 0;
    return run->appended;
}

static void look_up_unknown_id(void)
{
    const struct uuid id = {{1, 2, 3}};
    struct event_search search = {.left = run->bucket->segments.count};
    uint64_t segment;
    uint32_t position;
    ck_assert_int_eq(segments_find_event(&run->bucket->segments, &id, &search, &segment, &position),
                     ERR_NOTFOUND);
}

/* A file's header and its table of page CRCs stay in memory. So a later lookup reads only whole
 * pages, and fewer than one for each segment, though the cache is too small for all. */
START_TEST(a_lookup_opens_one_file_of_each_segment_and_keeps_its_head)
{
    (void)fill_and_restart(SEGMENTS, 16U << 10, SEGMENTS * PAGE_BYTES * 3 / 4);
    look_up_unknown_id();
    ck_assert_uint_eq(run->index_opens, SEGMENTS);
    for (unsigned i = 0; i < 3; i++)
        look_up_unknown_id();
    run->mem->reads.bytes = 0;
    look_up_unknown_id();
    /* The lookup has read no table of CRCs. */
    ck_assert_uint_eq(run->mem->reads.bytes % PAGE_BYTES, 0);
    ck_assert_uint_lt(run->mem->reads.bytes, SEGMENTS * PAGE_BYTES);
    bucket_run_free(run);
}
END_TEST

START_TEST(a_closed_file_that_the_kernel_has_cached_needs_no_job)
{
    (void)fill_and_restart(SEGMENTS, 16U << 10, 0);
    ck_assert_uint_eq(bucket_run_scan(run, 0, "s-0", 0, false, 1).count, 1);
    ck_assert_uint_eq(run->mem->reads.jobs, 0);
    bucket_run_free(run);
}
END_TEST

/* These streams have their entries in different pages of one index. The 19 appends must share their
 * reads, and still be stored in their order. */
START_TEST(queued_appends_wait_for_the_disk_together)
{
    const unsigned streams = fill_and_restart(1, 1U << 20, 1U << 30);
    const unsigned count = 20;
    run->mem->cold = true;
    for (unsigned i = 1; i < count; i++)
        send_append(streams - i * (streams / count));
    bucket_run_settle(run);
    ck_assert_uint_le(run->mem->reads.jobs, 10);
    ck_assert_uint_eq(run->mem->reads.blocking, 0);
    struct span frame = buf_span(&run->out);
    for (unsigned i = 1; i < count; i++) {
        struct msg msg;
        ck_assert_int_eq(msg_unpack(&frame, &msg), ERR_OK);
        ck_assert_int_eq(msg.tag, TAG_append_reply);
        ck_assert_uint_eq(msg.u.append_reply.first_sequence, streams + i - 1);
    }
    bucket_run_free(run);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("index_cache");
    tcase_add_test(tcase, a_circular_walk_finds_most_of_what_fits);
    tcase_add_test(tcase, pages_in_frequent_use_outlast_a_scan);
    tcase_add_test(tcase, a_lookup_opens_one_file_of_each_segment_and_keeps_its_head);
    tcase_add_test(tcase, a_closed_file_that_the_kernel_has_cached_needs_no_job);
    tcase_add_test(tcase, queued_appends_wait_for_the_disk_together);
    return run_case(tcase);
}
