/* Tests the merge policy of sorted runs and its rate limiter under steady appends, at real sizes
 * and in virtual time. Runs are copies of sealed segments, merged as in an LSM tree. Here a run is
 * only a *width*, the number of segments that it covers, and merging a segment means being charged
 * for its bytes. The *backlog* is the number of sealed segments that no run covers yet. It must
 * stay bounded, while merges read only a small multiple of what is appended.
 *
 * A bucket is one log, in files called segments. A merge writes files in the order of the streams'
 * hashes, so `hash_end` tells its progress, and it is charged piece by piece. Its rate starts at
 * the bucket's even share of the node's budget, and doubles for each segment of backlog above
 * MERGE_BACKLOG_USUAL (3), up to the granted share. While clients append, both shares count only to
 * a quarter, unless the appends need more. */
#include "bucketd/core/merges/pace.h"
#include "bucketd/core/runs/policy.h"
#include "tests/unit/run.h"

#define NS_PER_S      (1000 * NS_PER_MS)
#define MIB           (1ULL << 20)
#define SEGMENT_BYTES (48 * MIB)
#define FILE_BYTES    (256 * MIB)
#define PIECE_BYTES   (8 * MIB)
#define STEP_NS_MAX   (50 * NS_PER_MS)
/* The default rate limit of a node's merges, and the share of each of four buckets. */
#define NODE_BYTES_PER_S (96 * MIB)
#define EVEN_BYTES_PER_S (NODE_BYTES_PER_S / 4)

struct store {
    struct runs runs;
    struct run_file files[RUN_MERGES_MAX]; /* Each tells how far its merge has come. */
    uint64_t done_bytes[RUN_MERGES_MAX];
    uint64_t file_left_bytes; /* 0 between two files */
    struct merge_pace pace;
    struct merge_share share;
    uint64_t now_ns, log_bytes, read_bytes;
    uint64_t uncovered_max, widest_merge, rate_max;
};

/* The bucket's share of the node's budget. Merges may exceed the default share to keep up with
 * appends, but never a limit that the operator has set. */
static const struct merge_share BY_DEFAULT = {NODE_BYTES_PER_S, false};
static const struct merge_share AS_LIMIT = {NODE_BYTES_PER_S, true};

static void store_init(struct store *store, uint64_t segments, struct merge_share share)
{
    *store =
        (struct store){.share = share, .now_ns = NS_PER_S, .log_bytes = segments * SEGMENT_BYTES};
    merge_pace_init(&store->pace, EVEN_BYTES_PER_S);
}

static void store_release(struct store *store)
{
    for (uint32_t i = 0; i < store->runs.output_count; i++)
        buf_release(&store->runs.outputs[i].files);
}

static uint64_t uncovered_of(const struct store *store)
{
    return store->log_bytes / SEGMENT_BYTES - runs_end(&store->runs);
}

static bool begin_file(struct store *store)
{
    struct runs *runs = &store->runs;
    const struct merge_choice choice =
        merge_policy_choose(runs, (struct merge_candidates){.segments = uncovered_of(store)});
    if (choice.action == MERGE_NOTHING)
        return false;
    if (choice.action == MERGE_BEGIN) {
        const uint32_t i = runs->output_count;
        runs_begin_merge(runs, choice.from, choice.to);
        store->done_bytes[i] = store->files[i].header.hash_end = 0;
        run_add_file(&runs->outputs[i], &store->files[i]);
    }
    store->file_left_bytes = FILE_BYTES;
    return true;
}

static void end_merge(struct store *store, struct run *output)
{
    struct runs *runs = &store->runs;
    const uint32_t first = runs_find(runs, output->from), end = runs_find(runs, output->to);
    memmove(runs->list + first + 1, runs->list + end, (runs->count - end) * sizeof *runs->list);
    runs->count = first + 1 + runs->count - end;
    runs->list[first] = (struct run){.from = output->from, .to = output->to};
    store->widest_merge = max_u64(store->widest_merge, output->to - output->from);
    ck_assert_uint_lt(runs->count, RUNS_MAX);
    buf_release(&output->files);
    runs->output_count--;
    store->file_left_bytes = 0;
}

static void merge_piece(struct store *store)
{
    const uint32_t i = store->runs.output_count - 1;
    struct run *output = &store->runs.outputs[i];
    const uint64_t bytes = (output->to - output->from) * SEGMENT_BYTES;
    store->rate_max = max_u64(store->rate_max, merge_pace_rate(&store->pace, store->now_ns));
    merge_pace_charge(&store->pace, MERGE_RUNS, store->now_ns, PIECE_BYTES);
    merge_pace_set_share(&store->pace, store->share);
    store->read_bytes += PIECE_BYTES;
    store->done_bytes[i] += PIECE_BYTES;
    store->file_left_bytes -= PIECE_BYTES;
    if (store->done_bytes[i] == bytes)
        end_merge(store, output);
    else if (store->file_left_bytes == 0)
        store->files[i].header.hash_end = store->done_bytes[i] / MIB * RUN_HASH_END / (bytes / MIB);
}

/* Appends so many segments, and records the maxima of that time. */
static void append(struct store *store, uint64_t segments, uint64_t bytes_per_s)
{
    const uint64_t end = store->log_bytes + segments * SEGMENT_BYTES;
    store->uncovered_max = store->widest_merge = store->rate_max = 0;
    while (store->log_bytes < end) {
        const uint64_t sealed = store->log_bytes / SEGMENT_BYTES;
        (void)merge_pace_turn(&store->pace, store->now_ns, store->log_bytes);
        merge_pace_set_backlog(&store->pace, MERGE_RUNS,
                               (struct merge_backlog){uncovered_of(store),
                                                      merge_policy_overdue(&store->runs, sealed)});
        store->uncovered_max = max_u64(store->uncovered_max, uncovered_of(store));
        if (store->now_ns >= merge_pace_due_ns(&store->pace, MERGE_RUNS) &&
            (store->file_left_bytes > 0 || begin_file(store)))
            merge_piece(store);
        const uint64_t due_ns = merge_pace_due_ns(&store->pace, MERGE_RUNS);
        const uint64_t step_ns =
            due_ns > store->now_ns ? min_u64(due_ns - store->now_ns, STEP_NS_MAX) : STEP_NS_MAX;
        store->now_ns += step_ns;
        store->log_bytes += step_ns * bytes_per_s / NS_PER_S;
    }
}

/* A bucket has about 1,300 segments when a default node holds a billion events. */
START_TEST(the_backlog_levels_off_also_through_a_merge_of_the_largest_run)
{
    static const uint64_t rates[] = {4 * MIB, 16 * MIB, 64 * MIB};
    struct store store;
    store_init(&store, 0, BY_DEFAULT);
    append(&store, 300, rates[_i]);
    const uint64_t early = store.uncovered_max;
    append(&store, 1700, rates[_i]);
    ck_assert_uint_gt(store.widest_merge, 1000);
    ck_assert_uint_le(store.uncovered_max, min_u64(early + 1, 11));
    ck_assert_uint_lt(store.read_bytes, 8 * store.log_bytes);
    store_release(&store);
}
END_TEST

/* Each wide run should be three times as wide as the next, whereas narrow ones wait until four can
 * be merged (*tiers*). Without tiers, merges would read each byte more than eight times. */
START_TEST(narrow_runs_are_merged_in_tiers_and_wide_ones_stay_few)
{
    struct store store;
    store_init(&store, 0, BY_DEFAULT);
    while (store.log_bytes < 2000 * SEGMENT_BYTES) {
        append(&store, 1, MIB);
        const struct runs *runs = &store.runs;
        uint32_t wide = 0;
        for (uint32_t i = 0; i < runs->count; i++)
            wide += runs->list[i].to - runs->list[i].from > runs_end(runs) / 16;
        ck_assert(runs->output_count > 0 || (runs->count <= 12 && wide <= 4));
    }
    ck_assert_uint_lt(store.read_bytes, 7 * store.log_bytes);
    store_release(&store);
}
END_TEST

/* Merges read about seven times what is appended, so this limit leaves them no time to waste. */
START_TEST(one_busy_bucket_keeps_up_with_the_whole_limit)
{
    struct store store;
    store_init(&store, 0, AS_LIMIT);
    append(&store, 2000, NODE_BYTES_PER_S / 10);
    ck_assert(store.widest_merge > 1000 && store.rate_max == NODE_BYTES_PER_S);
    ck_assert_uint_le(store.uncovered_max, 8);
    store_release(&store);
}
END_TEST

/* The limit is twice the rate of the appends, so the backlog grows, but wide merges must end. */
START_TEST(large_merges_end_though_appends_outpace_the_limit)
{
    struct store store;
    store_init(&store, 0, AS_LIMIT);
    append(&store, 1000, NODE_BYTES_PER_S / 2);
    ck_assert(store.uncovered_max > 100 && store.widest_merge > 200);
    ck_assert_uint_le(store.read_bytes, 2 * store.log_bytes + PIECE_BYTES);
    store_release(&store);
}
END_TEST

START_TEST(merges_that_are_in_time_stay_slow)
{
    struct store store;
    store_init(&store, 0, BY_DEFAULT);
    append(&store, 40, MIB / 2);
    ck_assert_uint_eq(store.rate_max, EVEN_BYTES_PER_S / 4);
    store_release(&store);
}
END_TEST

START_TEST(an_old_backlog_costs_a_light_load_a_quarter_of_the_budget)
{
    struct store store;
    store_init(&store, 200, BY_DEFAULT);
    append(&store, 30, MIB / 2);
    ck_assert_uint_eq(store.rate_max, NODE_BYTES_PER_S / 4);
    ck_assert_uint_le(uncovered_of(&store), MERGE_BACKLOG_USUAL);
    store_release(&store);
}
END_TEST

/* The classes are, by priority, the lookup tables of ids, those of tags (terms), and the runs. A
 * piece delays its own class and the later ones, here by a second for each MiB. */
START_TEST(each_class_gets_what_the_earlier_ones_leave)
{
    struct merge_pace pace;
    merge_pace_init(&pace, MIB);
    merge_pace_charge(&pace, MERGE_RUNS, 0, 5 * MIB);
    ck_assert_uint_eq(merge_pace_due_ns(&pace, MERGE_IDS), 0);
    merge_pace_charge(&pace, MERGE_IDS, 0, MIB);
    ck_assert_uint_eq(merge_pace_due_ns(&pace, MERGE_IDS), NS_PER_S);
    ck_assert_uint_eq(merge_pace_due_ns(&pace, MERGE_TERMS), NS_PER_S);
    ck_assert_uint_eq(merge_pace_due_ns(&pace, MERGE_RUNS), 6 * NS_PER_S);
}
END_TEST

/* merge_pace_turn returns when it wants to be called again: here, when the bucket no longer counts
 * as merging. */
START_TEST(a_bucket_gives_its_share_back_when_it_stops_merging)
{
    struct merge_pace pace;
    merge_pace_init(&pace, MIB);
    merge_pace_set_backlog(&pace, MERGE_IDS, (struct merge_backlog){.uncovered = 100});
    merge_pace_charge(&pace, MERGE_IDS, 0, MIB);
    merge_pace_set_share(&pace, AS_LIMIT);
    const uint64_t end_ns = merge_pace_turn(&pace, 0, 0);
    ck_assert(merge_pace_is_active(&pace) && merge_pace_rate(&pace, 0) == NODE_BYTES_PER_S);
    (void)merge_pace_turn(&pace, end_ns, 0);
    ck_assert(!merge_pace_is_active(&pace) && merge_pace_rate(&pace, end_ns) == MIB);
}
END_TEST

/* A class is reported as behind once it has left 20 segments uncovered for 5 s, and until fewer
 * than 10 are. `overdue`, a large merge's delay, doesn't count. MERGE_CLASSES means that none is
 * behind. */
START_TEST(a_large_backlog_is_told_when_it_lasts_and_until_it_has_halved)
{
    const enum merge_class which = (enum merge_class)_i;
    struct merge_pace pace;
    merge_pace_init(&pace, MIB);
    merge_pace_set_backlog(&pace, which, (struct merge_backlog){.uncovered = 19, .overdue = 100});
    ck_assert_uint_eq(merge_pace_turn(&pace, 0, 0), UINT64_MAX);
    merge_pace_set_backlog(&pace, which, (struct merge_backlog){.uncovered = 20});
    const uint64_t told_ns = merge_pace_turn(&pace, 0, 0);
    ck_assert_uint_eq(merge_pace_first_behind(&pace), MERGE_CLASSES);
    for (uint64_t uncovered = 20; uncovered > 0; uncovered--) {
        merge_pace_set_backlog(&pace, which, (struct merge_backlog){.uncovered = uncovered});
        (void)merge_pace_turn(&pace, told_ns, 0);
        ck_assert_uint_eq(merge_pace_first_behind(&pace), uncovered >= 10 ? which : MERGE_CLASSES);
    }
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("merges");
    tcase_add_loop_test(tcase, the_backlog_levels_off_also_through_a_merge_of_the_largest_run, 0,
                        3);
    tcase_add_test(tcase, one_busy_bucket_keeps_up_with_the_whole_limit);
    tcase_add_test(tcase, large_merges_end_though_appends_outpace_the_limit);
    tcase_add_test(tcase, merges_that_are_in_time_stay_slow);
    tcase_add_test(tcase, an_old_backlog_costs_a_light_load_a_quarter_of_the_budget);
    tcase_add_test(tcase, each_class_gets_what_the_earlier_ones_leave);
    tcase_add_test(tcase, a_bucket_gives_its_share_back_when_it_stops_merging);
    tcase_add_loop_test(tcase, a_large_backlog_is_told_when_it_lasts_and_until_it_has_halved, 0,
                        MERGE_CLASSES);
    tcase_add_test(tcase, narrow_runs_are_merged_in_tiers_and_wide_ones_stay_few);
    return run_case(tcase);
}
