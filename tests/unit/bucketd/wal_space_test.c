/* Tests the log's disk space: what it preallocates and counts, and how it lives through a full
 * disk. Background jobs *prepare* zeroed space ahead of the writes, and the next segment's file.
 * wal_fits says whether an entry can be appended now: ERR_AGAIN while space is being prepared, and
 * ERR_FULL if there is none. The log is *stuck* while a write itself finds no space, until
 * wal_retry_space.
 *
 * The disk is in memory, and its jobs run when the test says so. wal_leave asks to seal the newest
 * segment. small_log_new(replicas) makes a log of three segments that ends with entry 13.
 *
 * A segment is one file of the log, whose batches begin at SMALL_DATA_START. The next segment is
 * prepared once the newest is half full, by its bytes or by its index's memory (`memory_percent`).
 * run_append appends one transaction, and run->spaces counts the log's notices that its space has
 * changed. A *witness* is an empty batch that confirms the last sync, and wal_flush_witness returns
 * whether one was started. A *brief* flush runs in the caller's thread. `fatal` with ERR_OK asks
 * for a restart. */
#include "bucketd/core/log/prepare.h"
#include "bucketd/core/log/snapshot.h"
#include "tests/unit/bucketd/small_log.h"

#define KIB UINT64_C(1024)

static uint64_t time_ns;
static bool makes_room;
static unsigned memory_percent;
static const struct disk_ops *inner;
static enum err write_result;

static uint64_t now_ns(struct env *)
{
    return time_ns;
}

static bool make_room(void *)
{
    return makes_room;
}

static unsigned memory_used(void *)
{
    return memory_percent;
}

static void on_space(void *ctx)
{
    ((struct run *)ctx)->spaces++;
}

/* Writes of batches fail even over existing bytes, as where a file system copies on write. */
static enum err failing_pwrite(struct disk *disk, struct file *file, uint64_t offset,
                               const void *from, size_t len)
{
    return write_result != ERR_OK && offset >= SMALL_DATA_START
               ? write_result
               : inner->pwrite(disk, file, offset, from, len);
}

static void control_time_and_writes(struct mem_disk *mem)
{
    static struct env_ops env_ops;
    static struct disk_ops disk_ops;
    env_ops = *mem->env.ops;
    env_ops.now_ns = env_ops.clock_ms = now_ns;
    mem->env.ops = &env_ops;
    inner = mem->disk.ops;
    disk_ops = *inner;
    disk_ops.pwrite = failing_pwrite;
    mem->disk.ops = &disk_ops;
    write_result = ERR_OK;
    time_ns = 1;
}

/* Opens a new log. If segments have 2 MiB, space is prepared in steps of 128 KiB. */
static struct run *open_log(uint64_t segment_bytes)
{
    struct run *run = run_new(segment_bytes, 20, NULL);
    struct wal_recovery recovery;
    control_time_and_writes(run->mem);
    makes_room = false;
    memory_percent = 0;
    run->wal = wal_new(
        &run->config, &run->mem->env,
        &(struct wal_callbacks){
            .ctx = run, .on_space = on_space, .make_room = make_room, .memory_used = memory_used});
    ck_assert_int_eq(wal_open(run->wal, &recovery), ERR_OK);
    return run;
}

static uint64_t size_of(struct run *run, uint64_t segment, bool is_new)
{
    char path[48];
    wal_data_path(segment, is_new, path);
    const struct buf *file = mem_disk_bytes(run->mem, path);
    return file != NULL ? file->len : 0;
}

static void expect_sizes(struct run *run)
{
    const struct lsn end = wal_durable(run->wal);
    uint64_t sealed = 0;
    for (uint64_t segment = 0; segment < end.segment; segment++)
        sealed += size_of(run, segment, false);
    ck_assert_uint_eq(wal_written_bytes(run->wal), sealed + end.offset);
    ck_assert_uint_eq(wal_disk_bytes(run->wal), sealed + size_of(run, end.segment, false) +
                                                    size_of(run, end.segment + 1, true));
}

/* Limits the disk, so that it has about this many bytes free. */
static void leave_free(struct run *run, uint64_t bytes)
{
    run->mem->capacity = wal_disk_bytes(run->wal) + 2 * FORMAT_BLOCK + bytes;
}

static struct wal_scan_result scan(struct run *run, uint64_t segment)
{
    const struct format_salt salt = wal_salt(&run->config, segment);
    struct wal_scan_result result;
    ck_assert_int_eq(
        wal_scan_segment(&run->mem->disk, segment, &salt, &(struct wal_scan){0}, &result), ERR_OK);
    ck_assert_uint_eq(result.problems, 0);
    return result;
}

START_TEST(space_is_prepared_a_step_ahead_and_the_next_segment_from_half_full_on)
{
    struct run *run = open_log(2048 * KIB);
    ck_assert_uint_eq(size_of(run, 0, false), SMALL_DATA_START + 128 * KIB);
    for (memory_percent = 50; memory_percent <= 51; memory_percent++) {
        ck_assert(run_append(run));
        wal_flush(run->wal);
        ck_assert_uint_eq(run->mem->jobs_count, 2);
        ck_assert_int_eq(run->mem->jobs[1]->kind, JOB_SPACE);
        ck_assert(mem_disk_run_job(run->mem, 0) && wal_busy(run->wal));
        mem_disk_settle(run->mem);
        ck_assert_uint_eq(size_of(run, 0, false), SMALL_DATA_START + 256 * KIB);
        ck_assert_uint_eq(size_of(run, 1, true),
                          memory_percent == 50 ? 0 : SMALL_DATA_START + 128 * KIB);
        expect_sizes(run);
    }
    memory_percent = 100;
    for (time_ns = 5; time_ns < 7; time_ns++)
        ck_assert_int_eq(wal_fits(run->wal, 200 * KIB, ROOM_WAIT), ERR_AGAIN);
    ck_assert_uint_eq(run->mem->jobs[0]->awaited_ns, 5);
    mem_disk_settle(run->mem);
    ck_assert(wal_fits(run->wal, 200 * KIB, ROOM_WAIT) == ERR_OK && wal_segment(run->wal) == 1 &&
              !wal_pending(run->wal));
    memory_percent = 0;
    ck_assert(run_append(run));
    run_flush(run);
    expect_sizes(run);
    ck_assert(scan(run, 0).header.begun_ms == 1 && scan(run, 1).header.begun_ms == 7);
    wal_on_resized(run->wal, size_of(run, 0, false), 100);
    mem_disk_resize(run->mem, small_log_path(0), 100);
    expect_sizes(run);
    small_log_flip(run, 1, 0);
    small_log_reopen(run);
    expect_sizes(run);
    ck_assert_uint_eq(scan(run, 1).header.begun_ms, 7);
    wal_count_segment(run->wal, 5, ERR_NOTFOUND, 0);
    ck_assert_ptr_nonnull(strstr(run->mem->last_error, small_log_path(5)));
    run_free(run);
}
END_TEST

START_TEST(a_full_disk_gets_one_try_between_retries_and_its_last_space_is_used)
{
    struct run *run = open_log(2048 * KIB);
    leave_free(run, 0);
    ck_assert_int_eq(wal_fits(run->wal, 130 * KIB, ROOM_WAIT), ERR_AGAIN);
    mem_disk_settle(run->mem);
    ck_assert(wal_disk_full(run->wal) && !wal_stuck(run->wal) && run->spaces == 1);
    for (int i = 0; i < 4; i++) {
        ck_assert_int_eq(wal_fits(run->wal, 130 * KIB, ROOM_WAIT), ERR_FULL);
        ck_assert(wal_busy(run->wal) == (i % 2 == 0));
        if (i == 1)
            wal_retry_space(run->wal);
        mem_disk_settle(run->mem);
    }
    expect_sizes(run);
    ck_assert_int_eq(wal_fits_with_spare(run->wal, 100 * KIB, 20 * KIB), ERR_OK);
    ck_assert_int_eq(wal_fits_with_spare(run->wal, 100 * KIB, 30 * KIB), ERR_FULL);
    ck_assert_int_eq(wal_fits_with_spare(run->wal, wal_entry_max(run->wal) + 1, 1), ERR_MAXSIZE);
    leave_free(run, 40 * KIB);
    wal_retry_space(run->wal);
    mem_disk_settle(run->mem);
    ck_assert(!wal_disk_full(run->wal) && wal_fits(run->wal, 150 * KIB, ROOM_WAIT) == ERR_OK);
    expect_sizes(run);
    run_free(run);
}
END_TEST

/* `makes_room` says that the bucket is removing derived files, and wal_on_room_made that it has. */
START_TEST(records_wait_while_space_is_being_freed)
{
    struct run *run = open_log(2048 * KIB);
    leave_free(run, 0);
    makes_room = true;
    for (int i = 0; i < 2; i++) {
        ck_assert_int_eq(wal_fits(run->wal, 130 * KIB, ROOM_WAIT), ERR_AGAIN);
        ck_assert(mem_disk_run_job(run->mem, 0) == (i == 0) && run->spaces == 0);
    }
    run->mem->capacity = 0;
    wal_on_room_made(run->wal);
    ck_assert_uint_eq(run->spaces, 1);
    mem_disk_settle(run->mem);
    ck_assert_int_eq(wal_fits(run->wal, 130 * KIB, ROOM_WAIT), ERR_OK);
    run_free(run);
}
END_TEST

START_TEST(a_next_segment_that_finds_no_space_leaves_nothing_behind)
{
    struct run *run = open_log(24 * KIB);
    ck_assert_int_eq(wal_fits(run->wal, wal_entry_max(run->wal), ROOM_WAIT), ERR_AGAIN);
    leave_free(run, FORMAT_BLOCK);
    mem_disk_settle(run->mem);
    ck_assert(wal_disk_full(run->wal) && mem_disk_bytes(run->mem, "segments/0000000001") == NULL);
    expect_sizes(run);
    leave_free(run, 24 * KIB);
    wal_retry_space(run->wal);
    mem_disk_settle(run->mem);
    ck_assert(!wal_disk_full(run->wal) &&
              wal_fits(run->wal, wal_entry_max(run->wal), ROOM_WAIT) == ERR_OK);
    run_free(run);
}
END_TEST

START_TEST(a_flush_without_space_is_tried_again_and_timed_anew)
{
    struct run *run = open_log(24 * KIB);
    ck_assert(run_append(run));
    run_flush(run);
    wal_set_brief(run->wal, true);
    ck_assert(run_append(run) && !wal_flush_witness(run->wal));
    time_ns = 10;
    wal_flush(run->wal);
    ck_assert(run->mem->jobs[0]->brief && run->mem->jobs[0]->kind == JOB_FLUSH &&
              wal_busy(run->wal));
    ck_assert(wal_flush_waits_ns(run->wal, 15) == 5 && wal_flush_waits_ns(run->wal, 9) == 0 &&
              !wal_flush_witness(run->wal));
    write_result = ERR_FULL;
    run->spaces = 0;
    mem_disk_settle(run->mem);
    ck_assert(wal_stuck(run->wal) && wal_disk_full(run->wal) && run->spaces == 1 &&
              wal_durable_idx(run->wal) == 2);
    ck_assert(wal_flush_waits_ns(run->wal, 15) == 0 &&
              wal_fits(run->wal, 1, ROOM_MUST) == ERR_FULL);
    wal_leave(run->wal);
    wal_go_on_leaving(run->wal);
    ck_assert_uint_eq(wal_segment(run->wal), 0);
    write_result = ERR_OK;
    time_ns = 20;
    wal_retry_space(run->wal);
    wal_retry_space(run->wal);
    ck_assert(run->mem->jobs_count == 1 && !run->mem->jobs[0]->brief && !wal_stuck(run->wal));
    time_ns = 30;
    mem_disk_settle(run->mem);
    ck_assert(!wal_disk_full(run->wal) && wal_durable_idx(run->wal) == 3 &&
              wal_flush_started_ns(run->wal) == 20 && wal_flush_ended_ns(run->wal) == 30);
    wal_go_on_leaving(run->wal);
    wal_flush(run->wal);
    ck_assert(!run->mem->jobs[0]->brief); /* this flush begins a segment */
    run_free(run);
}
END_TEST

/* A start writes the last batch again, since its sync may have failed. A replica among several
 * doesn't count it as durable until then. The retry succeeds only with two replicas, and with three
 * the batch is lost. */
START_TEST(a_start_without_space_to_rewrite_the_last_batch_begins_again_when_there_is)
{
    for (uint32_t replicas = 1; replicas <= 3; replicas++) {
        struct run *run = small_log_new(replicas);
        const uint64_t batch = wal_open_batch(run->wal);
        const bool is_alone = replicas == 1;
        ck_assert(run_append(run));
        run->mem->fail_at = run->mem->ops + 2; /* the sync */
        run->mem->fail_with = ERR_IO;
        run->mem->fail_drops = !is_alone;
        run_flush(run);
        control_time_and_writes(run->mem);
        write_result = ERR_FULL;
        small_log_reopen(run);
        wal_retry_space(run->wal);
        mem_disk_settle(run->mem);
        ck_assert(wal_stuck(run->wal) && wal_disk_full(run->wal) && !run->mem->fatal &&
                  wal_last_idx(run->wal) == 14);
        ck_assert(wal_durable_idx(run->wal) == 14U - !is_alone &&
                  wal_durable_batch(run->wal) == batch - !is_alone);
        write_result = replicas == 2 ? ERR_OK : ERR_IO;
        wal_retry_space(run->wal);
        mem_disk_settle(run->mem);
        ck_assert(run->mem->fatal && run->mem->fatal_err == write_result);
        run_move(run, mem_disk_crash(run->mem, 0));
        ck_assert_uint_eq(run_check(run), replicas == 3 ? 13 : 14);
        run_free(run);
    }
}
END_TEST

START_TEST(a_torn_end_that_cannot_be_zeroed_is_cut_off)
{
    struct run *run = small_log_new(1);
    const uint64_t end = wal_durable(run->wal).offset;
    small_log_flip(run, 2, end);
    struct mem_disk *torn = mem_disk_copy(run->mem);
    unsigned cut_off = 0;
    for (uint64_t at = 1; at < 15; at++) {
        struct wal_recovery recovery;
        run_move(run, mem_disk_copy(torn));
        run->mem->fail_at = at;
        run->mem->fail_with = ERR_FULL;
        if (run_open(run, &recovery) != ERR_OK || size_of(run, 2, false) != end)
            continue;
        cut_off++;
        ck_assert(wal_disk_full(run->wal) && !wal_flush_witness(run->wal));
        expect_sizes(run);
        wal_retry_space(run->wal);
        mem_disk_settle(run->mem);
        ck_assert(!wal_disk_full(run->wal) && wal_flush_witness(run->wal));
    }
    ck_assert_uint_eq(cut_off, 1);
    mem_disk_free(torn);
    run_free(run);
}
END_TEST

/* Compaction needs such a segment sealed, because truncated entries and the prepares of two-phase
 * commits hold copies of events. wal_leave returns the segment that will be the newest. */
START_TEST(a_segment_is_left_on_request_if_it_has_content_even_dead_or_prepared)
{
    enum { NOTHING, CUT, PREPARE, CASES };
    for (int i = 0; i < 2 * CASES; i++) {
        const int has = i / 2;
        struct run *run = open_log(24 * KIB);
        struct wal_entry entry;
        if (has == CUT) {
            ck_assert(run_append(run));
            run_cut(run, 2);
        }
        if (has == PREPARE)
            wal_append_prepare(run->wal, &(struct prepare){.position = POSITION_FLOOR}, &entry);
        run_flush(run);
        if (i % 2)
            small_log_reopen(run);
        ck_assert_uint_eq(wal_leave(run->wal), has != NOTHING);
        for (int turn = 0; turn < 4; turn++) {
            wal_go_on_leaving(run->wal);
            run_flush(run);
        }
        ck_assert_uint_eq(wal_leave(run->wal), has != NOTHING);
        ck_assert(has == NOTHING || scan(run, 0).footer.cuts == CUTS_SOME);
        small_log_reopen(run);
        ck_assert_uint_eq(wal_checkpoint_prepares(run->wal), has == PREPARE);
        ck_assert(has == NOTHING || !wal_flush_witness(run->wal));
        run_free(run);
    }
}
END_TEST

/* A snapshot stores derived state at a segment's end. The two newest stay, and so does any that
 * fits one block. A larger one stays if the log since the last large one that was kept is
 * SNAPSHOT_KEPT_RATIO times its size. */
START_TEST(old_snapshots_are_kept_where_they_are_cheap)
{
    enum { SMALL = FORMAT_BLOCK, LARGE = SMALL + 1, ENOUGH = LARGE * SNAPSHOT_KEPT_RATIO };
    const struct {
        size_t log_bytes, bytes;
        bool is_kept;
    } segments[] = {
        {1, SMALL, true},  {ENOUGH - 2, LARGE, false}, {1, LARGE, true},
        {1, LARGE, false}, {1, LARGE, true},           {1, 0, false},
        {1, LARGE, true},
    };
    static uint8_t zeros[ENOUGH];
    struct mem_disk *mem = mem_disk_new();
    struct disk *disk = &mem->disk;
    char path[48];
    ck_assert_int_eq(disk->ops->mkdir(disk, "segments"), ERR_OK);
    for (size_t i = 0; i < sizeof segments / sizeof *segments; i++) {
        ck_assert_int_eq(disk->ops->mkdir(disk, wal_segment_dir(i, path)), ERR_OK);
        ck_assert_int_eq(
            wal_file_write(disk, path, "data.evts", span_of(zeros, segments[i].log_bytes)), ERR_OK);
        if (segments[i].bytes > 0)
            ck_assert_int_eq(wal_file_write(disk, path, "state", span_of(zeros, segments[i].bytes)),
                             ERR_OK);
    }
    snapshot_prune(disk, "state", sizeof segments / sizeof *segments);
    for (size_t i = 0; i < sizeof segments / sizeof *segments; i++) {
        stpcpy(path + strlen(wal_segment_dir(i, path)), "/state");
        ck_assert((mem_disk_bytes(mem, path) != NULL) == segments[i].is_kept);
    }
    ck_assert_int_eq(mem->files_open, 0);
    mem_disk_free(mem);
}
END_TEST

START_TEST(a_segment_without_batches_waits_for_space_to_zero_its_torn_one)
{
    struct run *run = small_log_new(3);
    mem_disk_resize(run->mem, small_log_path(2), SMALL_DATA_START + 3);
    run_kill(run);
    struct mem_disk *torn = mem_disk_copy(run->mem);
    unsigned waited = 0;
    for (uint64_t at = 1; at < 10; at++) {
        struct wal_recovery recovery;
        run_move(run, mem_disk_copy(torn));
        run->mem->fail_at = at;
        run->mem->fail_with = ERR_FULL;
        if (run_open(run, &recovery) != ERR_OK || !wal_stuck(run->wal))
            continue;
        waited++;
        wal_retry_space(run->wal);
        mem_disk_settle(run->mem);
        ck_assert(run->mem->fatal && run->mem->fatal_err == ERR_OK);
        ck_assert_uint_eq(small_log_reopen(run).torn_bytes, 0);
    }
    ck_assert_uint_gt(waited, 0);
    mem_disk_free(torn);
    run_free(run);
}
END_TEST

START_TEST(a_retry_prepares_what_is_missing_and_then_what_is_needed_soon)
{
    struct run *run = open_log(256 * KIB);
    leave_free(run, 0);
    ck_assert(run_append(run));
    wal_flush(run->wal);
    ck_assert(mem_disk_run_job(run->mem, 0));
    ck_assert_uint_eq(run->mem->jobs_count, 2); /* one for each file */
    mem_disk_settle(run->mem);
    ck_assert(wal_disk_full(run->wal));
    leave_free(run, 64 * KIB);
    wal_retry_space(run->wal);
    mem_disk_settle(run->mem);
    ck_assert(wal_disk_full(run->wal) && size_of(run, 1, true) == 0);
    run->mem->capacity = 0;
    wal_retry_space(run->wal);
    mem_disk_settle(run->mem);
    ck_assert(!wal_disk_full(run->wal) && size_of(run, 1, true) > 0);
    ck_assert_uint_eq(size_of(run, 0, false), SMALL_DATA_START + 128 * KIB);
    run_free(run);
}
END_TEST

START_TEST(the_disk_is_not_full_for_a_record_of_a_segment_that_was_left)
{
    struct run *run = open_log(256 * KIB);
    ck_assert(run_append(run));
    run_flush(run);
    leave_free(run, 0);
    ck_assert_int_eq(wal_fits(run->wal, 200 * KIB, ROOM_WAIT), ERR_AGAIN);
    mem_disk_settle(run->mem);
    wal_leave(run->wal);
    ck_assert(run_append(run));
    run_flush(run);
    leave_free(run, 140 * KIB);
    wal_retry_space(run->wal);
    mem_disk_settle(run->mem);
    ck_assert(!wal_disk_full(run->wal) && wal_segment(run->wal) == 1);
    ck_assert_uint_eq(size_of(run, 1, false), SMALL_DATA_START + 128 * KIB);
    run_free(run);
}
END_TEST

START_TEST(a_start_writes_zeros_only_over_a_torn_end)
{
    struct run *run = small_log_new(1);
    small_log_reopen(run);
    small_log_reopen(run);
    const uint64_t intact_ops = run->mem->ops;
    small_log_flip(run, 2, wal_durable(run->wal).offset);
    ck_assert_uint_eq(small_log_reopen(run).torn_bytes, 1);
    ck_assert_uint_eq(run->mem->ops, intact_ops + 1);
    run_free(run);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("wal_space");
    tcase_set_timeout(tcase, 120);
    tcase_add_test(tcase, space_is_prepared_a_step_ahead_and_the_next_segment_from_half_full_on);
    tcase_add_test(tcase, a_full_disk_gets_one_try_between_retries_and_its_last_space_is_used);
    tcase_add_test(tcase, records_wait_while_space_is_being_freed);
    tcase_add_test(tcase, a_next_segment_that_finds_no_space_leaves_nothing_behind);
    tcase_add_test(tcase, a_flush_without_space_is_tried_again_and_timed_anew);
    tcase_add_test(tcase,
                   a_start_without_space_to_rewrite_the_last_batch_begins_again_when_there_is);
    tcase_add_test(tcase, a_torn_end_that_cannot_be_zeroed_is_cut_off);
    tcase_add_test(tcase, a_segment_is_left_on_request_if_it_has_content_even_dead_or_prepared);
    tcase_add_test(tcase, old_snapshots_are_kept_where_they_are_cheap);
    tcase_add_test(tcase, a_segment_without_batches_waits_for_space_to_zero_its_torn_one);
    tcase_add_test(tcase, a_retry_prepares_what_is_missing_and_then_what_is_needed_soon);
    tcase_add_test(tcase, the_disk_is_not_full_for_a_record_of_a_segment_that_was_left);
    tcase_add_test(tcase, a_start_writes_zeros_only_over_a_torn_end);
    return run_case(tcase);
}
