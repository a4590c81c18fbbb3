/* Tests a bucket's timers in virtual time: to the millisecond, at their limit, on a full disk, and
 * with a wall clock that jumps. A *schedule* is an event with a due time, at which the leader
 * appends a copy of it, unless a later event of its stream has cancelled it. So check_stream shows
 * "e" before it fires, and "ee" afterwards. A stream's MAXAGE takes a timer too.
 *
 * The last tests cover the snapshots of the timers (the file `groups` of a sealed segment), and
 * appends and log truncations (`cut`) that arrive while a snapshot is still being loaded.
 *
 * let_pass advances both clocks, and a change of `clock_ms` moves only the wall clock, by which
 * schedules are due. check_stream also takes the stream's first version. Segments have 16 KiB, and
 * `append` stores 600 bytes, so 20 fillers seal one. `timers_per_turn` limits how many timers a
 * start loads at once, and `no_room_in` makes new files under a path fail as on a full disk. */
#include "bucketd/core/bucket_internal.h"
#include "common/xxhash_inline.h"
#include "tests/sim/prng.h"
#include "tests/unit/bucketd/deletion_run.h"
#include "tests/unit/run.h"

#define DAY_NS  (24 * HOUR_NS)
#define STREAMS 200U

static uint64_t time_ms(const struct bucket_run *run)
{
    return run->clock_ms + run->now_ns / NS_PER_MS;
}

static struct msg schedule(struct bucket_run *run, const char *stream, uint64_t delay_ms)
{
    struct buf list = {0};
    extensions_add_schedule(&list, &(struct schedule){time_ms(run) + delay_ms, span_str("Due")});
    const struct msg reply = store(run, bucket_run_key(0), run->appended++,
                                   (struct rec_new_event){.stream = span_str(stream),
                                                          .name = span_str(SCHEDULED_NAME),
                                                          .payload = span_str("p"),
                                                          .extensions = buf_span(&list)},
                                   NULL);
    buf_release(&list);
    return reply;
}

static struct msg set_max_age(struct bucket_run *run, const char *stream, uint64_t seconds)
{
    const struct rec_deletion_ask wanted = {.kind = DELETION_CONFIGURE,
                                            .partition_key = bucket_run_key(0),
                                            .stream = span_str(stream),
                                            .max_age_s = seconds};
    return store(run, deletions_key(0), run->appended++,
                 (struct rec_new_event){.stream = span_str(DELETIONS_STREAM)}, &wanted);
}

static void check_refused(struct msg reply)
{
    ck_assert_int_eq(reply.tag, TAG_fail_reply);
    ck_assert_int_eq((enum err)reply.u.fail_reply.error, ERR_MAXSIZE);
    const struct span text = reply.u.fail_reply.text;
    ck_assert(memmem(text.ptr, text.len, PER_BUCKET_ADVICE, strlen(PER_BUCKET_ADVICE)) != NULL);
}

START_TEST(it_fires_at_its_time_also_after_a_restart)
{
    struct bucket_run *run = open_run("");
    const uint64_t due_ms = time_ms(run) + 3600000;
    schedule(run, "s", 3600000);
    for (int i = 0; i < _i * 20; i++)
        append(run, "filler");
    restart(run);
    let_pass(run, (due_ms - time_ms(run) - 1) * NS_PER_MS);
    check_stream(run, "s", 0, "e");
    let_pass(run, 3 * NS_PER_MS);
    check_stream(run, "s", 0, "ee");
    restart(run);
    let_pass(run, HOUR_NS);
    check_stream(run, "s", 0, "ee");
    bucket_run_free(run);
}
END_TEST

/* Returns how many milliseconds a burst of batches takes, each of which costs so much. A batch
 * is cut in two where a segment ends. */
static uint64_t burst_ms(unsigned batches, uint64_t cost_ms, bool appends)
{
    struct bucket_run *run = open_run("");
    for (unsigned i = 0; i < batches * 64; i++) {
        char name[16];
        (void)snprintf(name, sizeof name, "s%u", i);
        schedule(run, name, 1000);
    }
    let_pass(run, 999 * NS_PER_MS);
    run->step_cpu_ns = cost_ms * NS_PER_MS;
    uint64_t took_ms = 0;
    for (; stats_of(run).timers > 0; took_ms += 10) {
        if (appends)
            bucket_run_send(run, 0, "client", 1);
        let_pass(run, 10 * NS_PER_MS);
    }
    bucket_run_free(run);
    return took_ms;
}

/* The bucket's share is a quarter of a CPU, so 10 ms of writing, and its commit, take 56 ms. Late
 * schedules get twice that share after two seconds, and all after four. */
START_TEST(a_burst_keeps_to_the_budget_while_clients_append)
{
    ck_assert_uint_eq(burst_ms(10, 10, false), 10);
    const uint64_t took_ms = burst_ms(10, 10, true);
    ck_assert(took_ms > 9 * 56 && took_ms < 16 * 56);
    ck_assert_uint_lt(burst_ms(24, 40, true), 4300);
}
END_TEST

/* A schedule that replaces its stream's earlier one needs no further timer, and an append that
 * cancels one frees its timer. */
START_TEST(the_limit_refuses_only_further_timers)
{
    struct bucket_run *run = open_run("");
    run->config.timers_max = 2;
    run->config.timers_per_turn = 1;
    restart(run);
    append(run, "plain");
    ck_assert_int_eq(schedule(run, "a", 1000).tag, TAG_append_reply);
    ck_assert_int_eq(schedule(run, "b", 5000).tag, TAG_append_reply);
    restart(run);
    check_refused(schedule(run, "c", 1000));
    check_refused(set_max_age(run, "plain", 60));
    check_stream(run, "c", 0, "");
    ck_assert_int_eq(schedule(run, "a", 2000).tag, TAG_append_reply);
    append(run, "a");
    ck_assert_int_eq(schedule(run, "c", 1000).tag, TAG_append_reply);
    bucket_run_free(run);
}
END_TEST

START_TEST(it_waits_for_disk_space)
{
    /* Their events need more than the newest segment and the one that is prepared. */
    enum { SCHEDULES = 500 };
    struct bucket_run *run = open_run("");
    char name[16];
    for (unsigned i = 0; i < SCHEDULES; i++) {
        snprintf(name, sizeof name, "s%u", i);
        schedule(run, name, 60000);
    }
    run->no_room_in = "segments";
    let_pass(run, 120000 * NS_PER_MS);
    ck_assert_uint_gt(stats_of(run).timers, 0);
    run->no_room_in = NULL;
    let_pass(run, 60000 * NS_PER_MS);
    for (unsigned i = 0; i < SCHEDULES; i++) {
        snprintf(name, sizeof name, "s%u", i);
        check_stream(run, name, 0, "ee");
    }
    bucket_run_free(run);
}
END_TEST

START_TEST(a_clock_that_is_set_back_delays_it)
{
    struct bucket_run *run = open_run("");
    schedule(run, "s", 1000);
    run->clock_ms -= 3600000;
    let_pass(run, HOUR_NS);
    check_stream(run, "s", 0, "e");
    let_pass(run, 1002 * NS_PER_MS);
    check_stream(run, "s", 0, "ee");
    bucket_run_free(run);
}
END_TEST

static enum err admit_none(struct transactions *, const struct own_write *)
{
    return ERR_HELD;
}

/* The schedule's key is locked while the clock is a year ahead. */
START_TEST(a_schedule_that_a_wrong_clock_has_put_off_fires_at_its_time)
{
    struct bucket_run *run = open_run("");
    struct writer *writer = &run->bucket->writer;
    const __typeof__(writer->admit) admit = writer->admit;
    ck_assert_int_eq(schedule(run, "s", 3600000).tag, TAG_append_reply);
    writer->admit = admit_none;
    run->clock_ms += 365 * RETENTION_DAY_MS;
    let_pass(run, NS_PER_MS);
    run->clock_ms -= 365 * RETENTION_DAY_MS;
    writer->admit = admit;
    let_pass(run, HOUR_NS - (2 * NS_PER_MS));
    ck_assert_uint_eq(stats_of(run).timers, 1);
    let_pass(run, 2 * NS_PER_MS);
    ck_assert_uint_eq(stats_of(run).timers, 0);
    bucket_run_free(run);
}
END_TEST

/* A start reads the events of `$deletions`, the log of deletions and retention changes, that the
 * file `erased` doesn't cover. So a checkpoint advances that file after 8192 events. It reports no
 * entry as erased (`idx`), and the real compaction stays due. */
START_TEST(trims_are_checkpointed_long_before_a_compaction)
{
    struct bucket_run *run = open_run("other=1d");
    bucket_run_close(run);
    run->config.segment_bytes = 4U << 20;
    bucket_run_open(run);
    append(run, "s");
    for (unsigned i = 0; i < 8200; i++)
        set_max_age(run, "s", 86400 + i);
    ck_assert_uint_eq(erased_version(&run->bucket->deletions.done, 0), 8192);
    ck_assert_uint_eq(run->bucket->deletions.done.idx, 0);
    ck_assert_uint_ne(run->bucket->reclaim.due_ns, UINT64_MAX);
    bucket_run_free(run);
}
END_TEST

/* --- snapshots --- */

static void schedule_many(struct bucket_run *run, unsigned count)
{
    char name[16];
    for (unsigned i = 0; i < count; i++) {
        snprintf(name, sizeof name, "s%u", i);
        ck_assert_int_eq(schedule(run, name, RETENTION_DAY_MS).tag, TAG_append_reply);
    }
}

static void fill_segments(struct bucket_run *run, unsigned count)
{
    for (const uint64_t end = bucket_run_segments(run) + count; bucket_run_segments(run) < end;)
        append(run, "filler");
}

static struct buf *file_in(struct bucket_run *run, uint64_t segment, const char *name)
{
    char path[48];
    snprintf(path, sizeof path, "segments/%010lu/%s", segment, name);
    return mem_disk_bytes(run->mem, path);
}

static uint64_t large_snapshots(struct bucket_run *run)
{
    uint64_t count = 0;
    for (uint64_t segment = 0; segment < bucket_run_segments(run); segment++) {
        const struct buf *bytes = file_in(run, segment, "groups");
        count += bytes != NULL && bytes->len > 4096;
    }
    return count;
}

static void corrupt_newest_snapshots(struct bucket_run *run, unsigned count)
{
    for (uint64_t segment = bucket_run_segments(run); count > 0 && segment-- > 0;) {
        struct buf *bytes = file_in(run, segment, "groups");
        if (bytes != NULL) {
            bytes->ptr[bytes->len - 1] ^= 1;
            count--;
        }
    }
}

/* A snapshot of 300 schedules is over half as large as a segment. A large snapshot becomes needless
 * with the second one after it, so few stay. Without an intact one, a start replays the whole
 * log. */
START_TEST(old_snapshots_go_and_corrupt_ones_are_replaced)
{
    struct bucket_run *run = open_run("");
    schedule_many(run, 300);
    fill_segments(run, 60);
    ck_assert_uint_ge(large_snapshots(run), 3);
    ck_assert_uint_le(large_snapshots(run), 6);
    corrupt_newest_snapshots(run, (unsigned[]){0, 1, 100}[_i]);
    restart(run);
    ck_assert_uint_eq(stats_of(run).timers, 300);
    ck_assert_uint_le(large_snapshots(run), 6);
    bucket_run_free(run);
}
END_TEST

/* A large snapshot is due once the log has grown by twice its size, or by 16 segments. */
START_TEST(a_large_snapshot_waits_until_the_log_has_outgrown_it)
{
    struct bucket_run *run = open_run("");
    schedule_many(run, 800);
    uint64_t written = 0;
    for (unsigned i = 0; i < 12; i++) {
        fill_segments(run, 1);
        written += file_in(run, bucket_run_segments(run) - 2, "groups") != NULL;
        restart(run);
        ck_assert_uint_eq(stats_of(run).timers, 800);
    }
    ck_assert_uint_ge(written, 1);
    ck_assert_uint_le(written, 4);
    bucket_run_free(run);
}
END_TEST

/* Loads a snapshot with a schedule for each of STREAMS streams, whose names are one byte. */
static void load_all_streams(struct timer_table *table)
{
    struct buf bytes = {0};
    store_u64(buf_extend(&bytes, sizeof(uint64_t)), STREAMS);
    for (uint8_t stream = 0; stream < STREAMS; stream++) {
        const XXH128_hash_t hash = XXH3_128bits_withSeed(&stream, 1, table->seed);
        BUF_PUSH(struct stored_schedule, &bytes,
                 ((struct stored_schedule){{hash.low64, hash.high64}, 1000U + stream, stream, 0}));
    }
    ck_assert(timer_table_load(table, buf_span(&bytes)));
    buf_release(&bytes);
}

/* Beyond `defers_from` schedules, the table queues changes in a backlog, which timer_table_catch_up
 * applies. In the end, a stream has its schedule exactly if no append to it is left in `log`. */
START_TEST(appends_and_cuts_count_while_the_table_is_loading)
{
    struct prng prng = {.state = (uint64_t)_i};
    struct timer_table table = {.defers_from = 5};
    uint8_t log[STREAMS];
    uint64_t last = 0, committed = 0;
    load_all_streams(&table);
    ck_assert_uint_eq(timer_table_backlog(&table), STREAMS - 5);
    table.defers_from = _i % 2 == 0 ? 0 : 5;
    for (unsigned step = 1; step < STREAMS; step++) {
        const uint64_t choice = prng_below(&prng, 10);
        if (choice < 6) {
            log[++last] = (uint8_t)prng_below(&prng, STREAMS);
            timer_table_on_append(&table, last, 0, span_of(&log[last], 1));
        } else if (choice == 6) {
            last = prng_range(&prng, committed, last);
            timer_table_on_cut(&table, last + 1);
        } else if (choice == 7) {
            committed = prng_range(&prng, committed, last);
            timer_table_on_commit(&table, committed);
        } else {
            timer_table_catch_up(&table, prng_below(&prng, 14));
        }
    }
    timer_table_catch_up(&table, UINT64_MAX);
    for (uint8_t stream = 0; stream < STREAMS; stream++)
        ck_assert_int_eq(timer_table_schedule(&table, 0, span_of(&stream, 1)) == NULL,
                         memchr(log + 1, stream, last) != NULL);
    timer_table_clear(&table);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("firing");
    tcase_set_timeout(tcase, 60);
    tcase_add_loop_test(tcase, it_fires_at_its_time_also_after_a_restart, 0, 2);
    tcase_add_test(tcase, a_burst_keeps_to_the_budget_while_clients_append);
    tcase_add_test(tcase, the_limit_refuses_only_further_timers);
    tcase_add_test(tcase, it_waits_for_disk_space);
    tcase_add_test(tcase, a_clock_that_is_set_back_delays_it);
    tcase_add_test(tcase, a_schedule_that_a_wrong_clock_has_put_off_fires_at_its_time);
    SLOW(tcase_add_test(tcase, trims_are_checkpointed_long_before_a_compaction));
    tcase_add_loop_test(tcase, old_snapshots_go_and_corrupt_ones_are_replaced, 0, 3);
    tcase_add_test(tcase, a_large_snapshot_waits_until_the_log_has_outgrown_it);
    tcase_add_loop_test(tcase, appends_and_cuts_count_while_the_table_is_loading, 0, 10);
    return run_case(tcase);
}
