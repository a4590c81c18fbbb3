/* Files of the log that are missing at a start, and fronts of segments that are damaged: nothing is
 * taken for a new log, and what is whole is read. */
#include <stdio.h>

#include "bucketd/core/log/internal.h"
#include "tests/unit/bucketd/wal_support.h"
#include "tests/unit/run.h"

#define NEWEST "segments/newest"

static struct run *run_of_segments(uint64_t *ret_newest, uint64_t *ret_last)
{
    struct run *run = run_new(8192, 60, NULL);
    struct wal_recovery recovery;
    ck_assert_int_eq(run_open(run, &recovery), ERR_OK);
    ck_assert(recovery.created && run_term(run));
    while (wal_segment(run->wal) < 5)
        ck_assert(run_append(run));
    run_flush(run);
    *ret_newest = wal_segment(run->wal);
    *ret_last = wal_last_idx(run->wal);
    run_kill(run);
    return run;
}

static const char *data_path(uint64_t segment, char path[static 64])
{
    char dir[32];
    snprintf(path, 64, "%s/data.evts", wal_segment_dir(segment, dir));
    return path;
}

static void lose(struct run *run, const char *path)
{
    ck_assert_int_eq(run->mem->disk.ops->unlink(&run->mem->disk, path), ERR_OK);
}

static struct wal_recovery open_it(struct run *run)
{
    struct wal_recovery recovery;
    ck_assert_int_eq(run_open(run, &recovery), ERR_OK);
    return recovery;
}

START_TEST(an_older_segment_is_missing)
{
    for (uint64_t segment = 0; segment < 3; segment += 2) {
        uint64_t newest, last;
        char path[64];
        struct run *run = run_of_segments(&newest, &last);
        lose(run, data_path(segment, path));
        struct wal_recovery recovery = open_it(run);
        ck_assert(!recovery.damaged && !recovery.created);
        ck_assert_uint_eq(recovery.segment, newest);
        ck_assert_msg(strstr(run->mem->last_error, path) != NULL, "%s", run->mem->last_error);
        ck_assert_uint_eq(wal_last_idx(run->wal), last);
        ck_assert(run_term(run) && run_append(run));
        run_free(run);
    }
}
END_TEST

static void expect_end_lost(struct run *run, uint64_t newest, uint64_t last)
{
    for (int start = 0; start < 2; start++) {
        struct wal_recovery recovery = open_it(run);
        ck_assert(recovery.damaged && recovery.lost_end && !recovery.created);
        ck_assert_uint_eq(recovery.segment, newest);
        ck_assert_int_eq(wal_fits(run->wal, 100, ROOM_WAIT), ERR_CORRUPT);
        ck_assert_int_eq(wal_fits(run->wal, WAL_TERM_BOUND, ROOM_MUST), ERR_CORRUPT);
        ck_assert_uint_eq(wal_last_idx(run->wal), last);
        run_kill(run);
    }
}

START_TEST(the_newest_segment_is_missing)
{
    uint64_t newest, last;
    char path[64];
    struct run *run = run_of_segments(&newest, &last);
    open_it(run);
    uint64_t first = run->wal->segment_first_idx;
    run_kill(run);
    lose(run, data_path(newest, path));
    expect_end_lost(run, newest, first - 1);
    run_free(run);
}
END_TEST

/* A killed process has written which segment is the newest, and not synced it: the next one reads
 * it, and makes sure that it stays. */
START_TEST(the_newest_segment_is_missing_after_a_kill_and_a_power_cut)
{
    uint64_t newest, last;
    char path[64];
    struct run *run = run_of_segments(&newest, &last);
    struct disk *disk = &run->mem->disk;
    struct file *file = NULL;
    uint8_t record[sizeof(struct newest_record)], zeros[sizeof record] = {0};
    uint64_t at = newest % 2 * FORMAT_BLOCK;
    memcpy(record, mem_disk_bytes(run->mem, NEWEST)->ptr + at, sizeof record);
    ck_assert_int_eq(disk->ops->open(disk, NEWEST, OPEN_WRITE, &file), ERR_OK);
    ck_assert_int_eq(disk->ops->pwrite(disk, file, at, zeros, sizeof zeros), ERR_OK);
    ck_assert_int_eq(disk->ops->sync(disk, file), ERR_OK);
    ck_assert_int_eq(disk->ops->pwrite(disk, file, at, record, sizeof record), ERR_OK);
    disk->ops->close(disk, file);
    open_it(run);
    uint64_t first = run->wal->segment_first_idx;
    run_move(run, mem_disk_crash(run->mem, 0));
    lose(run, data_path(newest, path));
    expect_end_lost(run, newest, first - 1);
    run_free(run);
}
END_TEST

/* Not the same for every disk. */
static void other_random(struct env *env, void *to, size_t len)
{
    (void)env;
    memset(to, 0x5f, len);
}

START_TEST(all_segments_are_missing)
{
    uint64_t newest, last;
    char path[64];
    struct run *run = run_of_segments(&newest, &last);
    open_it(run);
    uint64_t id = wal_disk_id(run->wal);
    run_kill(run);
    for (uint64_t segment = 0; segment <= newest; segment++)
        lose(run, data_path(segment, path));
    expect_end_lost(run, newest, 0);
    lose(run, NEWEST);
    run->config.had_log = true;
    expect_end_lost(run, 0, 0);
    /* With other replicas it is a new disk. */
    run->config.replica_count = 3;
    struct env_ops ops = *run->mem->env.ops;
    ops.random = other_random;
    run->mem->env.ops = &ops;
    struct wal_recovery recovery = open_it(run);
    ck_assert(recovery.created && !recovery.damaged && wal_disk_id(run->wal) != id);
    run_free(run);
}
END_TEST

START_TEST(the_front_of_the_newest_segment_is_damaged)
{
    static const size_t places[][3] = {
        {30, 30, 30}, {4096 + 50, 8192 + 50, 4096 + 50}, {30, 4096 + 50, 8192 + 50}};
    for (size_t i = 0; i < 3; i++) {
        uint64_t newest, last;
        char path[64];
        struct run *run = run_of_segments(&newest, &last);
        for (size_t k = 0; k < 3; k++)
            mem_disk_bytes(run->mem, data_path(newest, path))->ptr[places[i][k]] = 0xa5;
        open_it(run);
        uint64_t id = wal_disk_id(run->wal);
        run_kill(run);
        run->mem->last_error[0] = '\0';
        struct wal_recovery recovery = open_it(run);
        ck_assert_str_eq(run->mem->last_error, ""); /* it was written again */
        ck_assert(!recovery.damaged);
        ck_assert_uint_eq(wal_last_idx(run->wal), last);
        ck_assert_uint_eq(wal_disk_id(run->wal), id);
        ck_assert(run_term(run) && run_append(run));
        run_free(run);
    }
}
END_TEST

START_TEST(a_front_is_written_again_whenever_the_power_fails)
{
    uint64_t newest, last;
    char path[64];
    struct run *run = run_of_segments(&newest, &last);
    for (size_t at = 30; at < 12288; at += 4096)
        mem_disk_bytes(run->mem, data_path(newest, path))->ptr[at] ^= 1;
    struct mem_disk *damaged = mem_disk_copy(run->mem);
    for (uint64_t crash_at = 1, over = 0; over == 0; crash_at++) {
        run_move(run, mem_disk_copy(damaged));
        run->mem->crash_at = run->mem->ops + crash_at;
        struct wal_recovery recovery;
        enum err err = run_open(run, &recovery);
        over = !run->mem->crashed;
        ck_assert(err == ERR_OK || run->mem->crashed);
        struct mem_disk *left = mem_disk_crash(run->mem, crash_at);
        run_kill(run);
        run_move(run, left);
        recovery = open_it(run);
        ck_assert(!recovery.damaged);
        ck_assert_uint_eq(wal_last_idx(run->wal), last);
        run_kill(run);
    }
    mem_disk_free(damaged);
    run_free(run);
}
END_TEST

START_TEST(the_record_of_the_newest_segment_is_lost_or_damaged)
{
    uint64_t newest, last;
    char path[64];
    struct run *run = run_of_segments(&newest, &last);
    if (_i == 0) {
        lose(run, NEWEST);
        ck_assert(!open_it(run).damaged);
        run_kill(run);
    }
    ck_assert_ptr_nonnull(mem_disk_bytes(run->mem, NEWEST));
    /* One copy tells of this segment, the other one of the one before. */
    mem_disk_bytes(run->mem, NEWEST)->ptr[newest % 2 * 4096 + 20] ^= 1;
    if (_i == 0) { /* A start writes the copy again. */
        ck_assert(!open_it(run).damaged);
        run_kill(run);
    }
    lose(run, data_path(newest, path));
    ck_assert(open_it(run).lost_end);
    run_free(run);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("wal_lost");
    tcase_set_timeout(tcase, 100);
    tcase_add_test(tcase, an_older_segment_is_missing);
    tcase_add_test(tcase, the_newest_segment_is_missing);
    tcase_add_test(tcase, the_newest_segment_is_missing_after_a_kill_and_a_power_cut);
    tcase_add_test(tcase, all_segments_are_missing);
    tcase_add_test(tcase, the_front_of_the_newest_segment_is_damaged);
    tcase_add_test(tcase, a_front_is_written_again_whenever_the_power_fails);
    tcase_add_loop_test(tcase, the_record_of_the_newest_segment_is_lost_or_damaged, 0, 2);
    return run_case(tcase);
}
