/* The background's search for damage: it finds each changed bit, keeps to its rate, and isn't
 * confused by a segment that is written anew. */
#include "bucketd/core/log/segment.h"
#include "bucketd/core/repair/scrub.h"
#include "tests/unit/bucketd/bucket_run.h"
#include "tests/unit/run.h"

#define RATE     (64u << 10)
#define PAUSE_NS 5000000000ull
#define NS_PER_S 1000000000ull

struct search {
    struct bucket_run *run;
    struct scrub scrub;
    uint64_t now, newest;
    uint64_t damaged, last_damaged;
};

static void on_damage(void *ctx, uint64_t segment)
{
    struct search *search = ctx;
    search->damaged++;
    search->last_damaged = segment;
}

static void search_begin(struct search *search, uint64_t first)
{
    struct bucket_run *run = bucket_run_new();
    bucket_run_open(run);
    while (bucket_run_segments(run) < 6)
        bucket_run_append(run, 0, "s", 1500);
    *search = (struct search){.run = run, .newest = 5, .now = 1};
    bucket_run_close(run);
    struct scrub_config config = {.salt = {.cluster_id = run->config.cluster_id},
                                  .bytes_per_s = RATE,
                                  .pause_ns = PAUSE_NS,
                                  .first = first,
                                  .ctx = search,
                                  .on_damage = on_damage};
    scrub_init(&search->scrub, &config, &run->mem->env);
}

static void search_end(struct search *search)
{
    bucket_run_open(search->run);
    bucket_run_free(search->run);
}

/* Until the round's end. */
static void search_round(struct search *search)
{
    uint64_t rounds = search->scrub.counts.rounds;
    while (search->scrub.counts.rounds == rounds) {
        uint64_t next = scrub_turn(&search->scrub, search->now, search->newest);
        if (next == UINT64_MAX)
            mem_disk_settle(search->run->mem);
        else
            search->now = next;
    }
}

static struct buf *data_of(struct search *search, uint64_t segment)
{
    char path[48];
    wal_data_path(segment, false, path);
    return mem_disk_bytes(search->run->mem, path);
}

START_TEST(each_changed_bit_is_found)
{
    struct search search;
    search_begin(&search, 3);
    search_round(&search);
    ck_assert_uint_eq(search.damaged, 0);
    uint64_t found = 0;
    for (uint64_t segment = 0; segment < search.newest; segment++) {
        struct buf *data = data_of(&search, segment);
        data->ptr[50] ^= 1; /* the header */
        search_round(&search);
        ck_assert_uint_eq(search.damaged, ++found);
        data->ptr[50] ^= 1;
        for (size_t at = wal_data_start(1); at < data->len; at += 499) {
            data->ptr[at] ^= 16;
            search_round(&search);
            ck_assert_uint_eq(search.damaged, ++found);
            ck_assert_uint_eq(search.last_damaged, segment);
            data->ptr[at] ^= 16;
        }
    }
    char path[48];
    wal_data_path(2, false, path);
    mem_disk_resize(search.run->mem, path, data_of(&search, 2)->len - 8);
    search_round(&search);
    ck_assert_uint_eq(search.damaged, found + 1);
    search_end(&search);
}
END_TEST

START_TEST(it_keeps_to_its_rate)
{
    struct search search;
    search_begin(&search, 1000);
    uint64_t before = search.now, bytes = 0;
    for (uint64_t segment = 0; segment < search.newest; segment++)
        bytes += data_of(&search, segment)->len - sizeof(struct segment_footer);
    search_round(&search);
    ck_assert_uint_eq(search.scrub.counts.bytes, bytes);
    uint64_t next = scrub_turn(&search.scrub, search.now, search.newest);
    ck_assert_uint_ge(next - before, bytes * NS_PER_S / RATE + PAUSE_NS - 10);
    ck_assert_uint_le(next - before, bytes * NS_PER_S / RATE + PAUSE_NS);
    /* Nothing to read; switched off. */
    ck_assert_uint_eq(scrub_turn(&search.scrub, next, 0), UINT64_MAX);
    ck_assert(!search.scrub.running);
    search.scrub.config.bytes_per_s = 0;
    ck_assert_uint_eq(scrub_turn(&search.scrub, next, search.newest), UINT64_MAX);
    ck_assert(!search.scrub.running);
    search_end(&search);
}
END_TEST

/* The round begins at segment 1, so segment 0 is its last one. */
START_TEST(a_growing_log_keeps_no_segment_out_of_a_round)
{
    struct search search;
    search_begin(&search, 1);
    data_of(&search, 0)->ptr[50] ^= 1;
    ck_assert_uint_eq(scrub_turn(&search.scrub, search.now, search.newest - 1), UINT64_MAX);
    search_round(&search);
    ck_assert_uint_eq(search.damaged, 1);
    data_of(&search, 0)->ptr[50] ^= 1;
    search_end(&search);
}
END_TEST

/* What the job reads is then neither the old file nor the new one. */
START_TEST(a_segment_written_anew_is_begun_again)
{
    struct search search;
    search_begin(&search, 0);
    ck_assert_uint_eq(scrub_turn(&search.scrub, search.now, search.newest), UINT64_MAX);
    data_of(&search, 0)->ptr[wal_data_start(1) + 40] ^= 1;
    scrub_on_replaced(&search.scrub, 0);
    mem_disk_settle(search.run->mem);
    data_of(&search, 0)->ptr[wal_data_start(1) + 40] ^= 1;
    search_round(&search);
    ck_assert_uint_eq(search.damaged, 0);
    search_end(&search);
}
END_TEST

/* Each read of a round fails once. Only reads that keep failing are damage. */
START_TEST(a_failed_read_is_tried_again)
{
    struct search search;
    search_begin(&search, 0);
    struct bucket_run *run = search.run;
    const uint64_t before = run->reads;
    search_round(&search);
    for (uint64_t at = run->reads - before; at > 0; at--) {
        run->fail_read_at = run->reads + at;
        search_round(&search);
        ck_assert_uint_ge(run->reads, run->fail_read_at);
        ck_assert_uint_eq(search.damaged, 0);
    }
    run->unreadable = true;
    search_round(&search);
    ck_assert_uint_eq(search.damaged, search.newest);
    run->unreadable = false;
    search_end(&search);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("scrub");
    tcase_add_test(tcase, each_changed_bit_is_found);
    tcase_add_test(tcase, it_keeps_to_its_rate);
    tcase_add_test(tcase, a_growing_log_keeps_no_segment_out_of_a_round);
    tcase_add_test(tcase, a_segment_written_anew_is_begun_again);
    tcase_add_test(tcase, a_failed_read_is_tried_again);
    return run_case(tcase);
}
