/* Tests the search for the entry at which a position in the global order cuts a log, as backups and
 * restores need it. The cut lies after the last transaction that begins at or below the position.
 * The log has several segments, truncated (dead) entries, and events without positions before entry
 * RUN_FIRST_STAMPED. run->positions and run->segments say where each entry lies in the files; those
 * positions are file offsets. A cut's `last` is that transaction, with idx 0 if it isn't among the
 * searched entries, (after_idx, last_idx]. The search goes backwards from the newest segment, and
 * on_beyond gets each transaction after the cut. */
#include "bucketd/readonly/cut_point.h"
#include "tests/unit/bucketd/wal_support.h"

#define ENTRIES   60U
#define CUT_EVERY 13U

/* Writes a log in memory, with segments of 32 KiB, in which every 13th entry is truncated again.
 * Each entry after the first is one transaction. */
static struct run *log_new(void)
{
    struct run *run = run_new(32U << 10, 400, NULL);
    struct wal_recovery recovery;
    run->config.replica_count = 3;
    for (uint32_t i = 0; i < 3; i++)
        run->config.replicas[i] = i;
    run->commits = true;
    ck_assert_int_eq(run_open(run, &recovery), ERR_OK);
    ck_assert(run_term(run));
    for (unsigned i = 1; i <= ENTRIES; i++) {
        ck_assert(run_append(run));
        if (i % CUT_EVERY == 0)
            run_cut(run, wal_last_idx(run->wal));
        run_flush(run);
    }
    ck_assert_uint_gt(wal_segment(run->wal), 1);
    return run;
}

static uint64_t first_position(const struct run *run, uint64_t idx)
{
    struct run_tx tx = {0};
    run_tx_make(run, idx, &tx);
    buf_release(&tx.bytes);
    return tx.events[0].position;
}

static void count(void *ctx, const struct wal_entry *)
{
    ++*(uint64_t *)ctx;
}

static struct cut_point_search search_of(const struct run *run, uint64_t position)
{
    return (struct cut_point_search){.disk = &run->mem->disk,
                                     .wal = &run->config,
                                     .position = position,
                                     .last_idx = wal_last_idx(run->wal),
                                     .segment = wal_segment(run->wal)};
}

START_TEST(the_cut_is_behind_the_last_transaction_that_begins_at_or_below)
{
    struct run *run = log_new();
    for (uint64_t idx = RUN_FIRST_STAMPED; idx <= wal_last_idx(run->wal); idx++) {
        for (uint64_t below = 0; below < 2; below++) {
            struct cut_point_search search = search_of(run, first_position(run, idx) - below);
            struct cut_point cut;
            uint64_t beyond = 0;
            search.on_beyond = count;
            search.ctx = &beyond;
            ck_assert_int_eq(cut_point_find(&search, &cut), ERR_OK);
            ck_assert_uint_eq(cut.last.idx, idx - below);
            ck_assert_uint_eq(cut.segment, run->segments[idx - below]);
            ck_assert_uint_eq(cut.last_chain, wal_last_chain(run->wal));
            ck_assert_uint_eq(beyond, search.last_idx - cut.last.idx);
        }
    }
    run_free(run);
}
END_TEST

START_TEST(only_the_given_entries_count)
{
    struct run *run = log_new();
    struct cut_point_search search = search_of(run, POSITION_MAX);
    struct cut_point cut;
    search.after_idx = 10;
    search.last_idx = 20;
    ck_assert_int_eq(cut_point_find(&search, &cut), ERR_OK);
    ck_assert_uint_eq(cut.last.idx, 20);
    search.position = first_position(run, 10);
    ck_assert_int_eq(cut_point_find(&search, &cut), ERR_OK);
    ck_assert_uint_eq(cut.last.idx, 0);
    search.last_idx = wal_last_idx(run->wal) + 1;
    ck_assert_int_eq(cut_point_find(&search, &cut), ERR_CORRUPT);
    run_free(run);
}
END_TEST

START_TEST(corruption_matters_only_on_the_way_to_the_cut)
{
    struct run *run = log_new();
    struct cut_point cut;
    const uint64_t idx = RUN_FIRST_STAMPED;
    char path[48];
    wal_data_path(run->segments[idx], false, path);
    mem_disk_bytes(run->mem, path)->ptr[run->positions[idx][0]] ^= 1;
    struct cut_point_search search = search_of(run, POSITION_MAX);
    ck_assert_int_eq(cut_point_find(&search, &cut), ERR_OK);
    search.position = first_position(run, idx - 1);
    ck_assert_int_eq(cut_point_find(&search, &cut), ERR_CORRUPT);
    run_free(run);
}
END_TEST

int main(void)
{
    const TTest *const all[] = {the_cut_is_behind_the_last_transaction_that_begins_at_or_below,
                                only_the_given_entries_count,
                                corruption_matters_only_on_the_way_to_the_cut};
    return run_tests("cut_point", all, sizeof all / sizeof all[0]);
}
