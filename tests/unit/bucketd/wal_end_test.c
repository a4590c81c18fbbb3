/* Tests how a start tells a newest segment that has lost its end from a torn write, with the end
 * records of segments/newest and without them.
 *
 * An *image* is a log that has ended in one of the ways of `enum ending`. Each round harms a copy
 * of its disk, and starts on it. */
#include "bucketd/core/log/internal.h"
#include "tests/unit/bucketd/wal_support.h"
#include "tests/unit/run.h"

#define NEWEST        "segments/newest"
#define SEGMENT_BYTES (160U << 10)
#define FOOTER_BYTES  sizeof(struct segment_footer)
#define BATCHES_MAX   512U

enum ending { ENDING_KILLED, ENDING_POWER_CUT, ENDING_IDLE_KILLED, ENDING_STOPPED, ENDINGS };

struct image {
    struct run *run;
    struct mem_disk *disk;
    char path[48]; /* of the newest segment, which is 1 */
    uint64_t last_idx, data_start, size;
    uint64_t last_batch, records_end; /* where the last batch with records begins and ends */
    struct run_batch batches[BATCHES_MAX];
    size_t batches_count; /* without the witness */
};

static struct wal_recovery open_log(struct run *run)
{
    struct wal_recovery recovery;
    ck_assert_int_eq(run_open(run, &recovery), ERR_OK);
    return recovery;
}

static void append_batch(struct run *run)
{
    for (int i = 0; i < 4; i++)
        ck_assert(run_append(run));
    run_flush(run);
    wal_commit(run->wal, wal_durable_idx(run->wal));
}

static void write_witness(struct run *run)
{
    ck_assert(wal_flush_witness(run->wal));
    mem_disk_settle(run->mem);
}

/* The log has outgrown the space that its newest segment began with. */
static void image_make(struct image *image, enum ending ending, uint32_t replicas)
{
    struct run *run = run_new(SEGMENT_BYTES, 400, NULL);
    run->config.replica_count = replicas;
    for (uint32_t i = 1; i < replicas; i++)
        run->config.replicas[i] = run->config.node + i;
    run->commits = true;
    *image = (struct image){.run = run, .data_start = open_log(run).data_start};
    ck_assert(run_term(run));
    while (wal_segment(run->wal) == 0 || wal_durable(run->wal).offset < 90U << 10U) {
        image->last_batch = wal_durable(run->wal).offset;
        append_batch(run);
    }
    image->records_end = wal_durable(run->wal).offset;
    image->last_idx = wal_last_idx(run->wal);
    if (ending >= ENDING_IDLE_KILLED)
        write_witness(run);
    if (ending == ENDING_STOPPED)
        wal_record_stop(run->wal);
    const bool is_power_lost = ending == ENDING_POWER_CUT || ending == ENDING_STOPPED;
    image->disk = is_power_lost ? mem_disk_crash(run->mem, 0) : mem_disk_copy(run->mem);
    wal_data_path(1, false, image->path);
    const struct buf *file = mem_disk_bytes(image->disk, image->path);
    image->size = file->len;
    image->batches_count = run_batches(file, &run->config, 1, image->batches, BATCHES_MAX) -
                           (ending >= ENDING_IDLE_KILLED);
}

static void image_release(struct image *image)
{
    mem_disk_free(image->disk);
    run_free(image->run);
}

/* Returns the newest segment's bytes on a new copy of the disk. */
static uint8_t *image_reset(struct image *image)
{
    run_move(image->run, mem_disk_copy(image->disk));
    return mem_disk_bytes(image->run->mem, image->path)->ptr;
}

static void image_cut(struct image *image, uint64_t size)
{
    image_reset(image);
    mem_disk_resize(image->run->mem, image->path, size);
}

/* Neither a start nor a stop may destroy the evidence. */
static void expect_loss(struct run *run)
{
    for (int start = 0; start < 2; start++) {
        const struct wal_recovery recovery = open_log(run);
        ck_assert(recovery.damaged && (recovery.is_cut_short || recovery.lost_end));
        ck_assert_uint_eq(recovery.hole_last, UINT64_MAX);
        ck_assert_uint_eq(recovery.torn_bytes + run->seen_wrong, 0);
        ck_assert_int_eq(wal_fits(run->wal, WAL_TERM_BOUND, ROOM_MUST), ERR_CORRUPT);
        wal_record_stop(run->wal);
        run_kill(run);
    }
}

static void expect_intact(struct run *run, uint64_t last_idx)
{
    for (int start = 0; start < 2; start++) {
        ck_assert(!open_log(run).damaged);
        ck_assert_uint_eq(wal_last_idx(run->wal), last_idx);
        ck_assert_int_eq(wal_fits(run->wal, WAL_TERM_BOUND, ROOM_MUST), ERR_OK);
        run_kill(run);
    }
}

static void expect_cut_is_loss(struct image *image, uint64_t size)
{
    image_cut(image, size);
    expect_loss(image->run);
}

/* _i gives the ending, and whether there are other replicas. */
START_TEST(a_cut_that_takes_a_record_is_a_loss)
{
    struct image image;
    image_make(&image, (enum ending)(_i % ENDINGS), _i < ENDINGS ? 1 : 3);
    for (uint64_t size = 0; size < image.records_end;
         size += (uint64_t)FORMAT_BLOCK * test_stride())
        expect_cut_is_loss(&image, size);
    for (size_t i = 0; i < image.batches_count; i += 4 * (size_t)test_stride())
        expect_cut_is_loss(&image, image.batches[i].offset);
    const uint64_t last = image.last_batch;
    const uint64_t sizes[] = {
        1,        FORMAT_BLOCK + 100,      image.data_start,    last,
        last + 1, last + BATCH_MARK_BYTES, last + FOOTER_BYTES, image.records_end - 1};
    for (size_t i = 0; i < sizeof sizes / sizeof *sizes; i++)
        expect_cut_is_loss(&image, sizes[i]);
    image_release(&image);
}
END_TEST

/* After a kill, the file might be an older copy, from before it was extended. */
START_TEST(only_a_clean_stop_proves_that_a_cut_has_taken_nothing)
{
    struct image image;
    image_make(&image, (enum ending)_i, 1);
    const uint64_t end = image.records_end;
    const uint64_t sizes[] = {end, end + 1, end + BATCH_MARK_BYTES, align_up(end, FORMAT_BLOCK),
                              image.size - 1};
    for (size_t i = 0; i < sizeof sizes / sizeof *sizes; i++) {
        image_cut(&image, sizes[i]);
        if (_i == ENDING_STOPPED)
            expect_intact(image.run, image.last_idx);
        else
            expect_loss(image.run);
    }
    image_release(&image);
}
END_TEST

/* Zeros from a batch's start on are also what an older copy of the same length has. */
START_TEST(a_zeroed_or_corrupt_end_is_a_loss_once_a_witness_was_written)
{
    struct image image;
    image_make(&image, (enum ending)_i, 3);
    const uint64_t end = image.records_end;
    const uint64_t places[] = {image.data_start, image.batches[3].offset + BATCH_MARK_BYTES + 9,
                               image.last_batch, image.last_batch + BATCH_MARK_BYTES};
    for (size_t i = 0; i < sizeof places / sizeof *places; i++) {
        memset(image_reset(&image) + places[i], 0, image.size - places[i]);
        expect_loss(image.run);
    }
    uint8_t *file = image_reset(&image);
    file[end - 1] ^= 1U;
    file[end + 9] ^= 1U;
    expect_loss(image.run);
    image_reset(&image)[end + 9] ^= 1U; /* The witness has no records. */
    expect_intact(image.run, image.last_idx);
    image_release(&image);
}
END_TEST

START_TEST(a_torn_write_behind_the_records_is_removed)
{
    struct image image;
    image_make(&image, (enum ending)_i, 1);
    memset(image_reset(&image) + image.records_end + BATCH_MARK_BYTES, 0x5a, 700);
    ck_assert_uint_gt(open_log(image.run).torn_bytes, 0);
    run_kill(image.run);
    expect_intact(image.run, image.last_idx);
    image_release(&image);
}
END_TEST

static uint64_t clock_ns;

static uint64_t read_clock(struct env *)
{
    return clock_ns;
}

START_TEST(flushes_record_the_end_now_and_then_without_a_sync)
{
    struct run *run = run_new(4U << 20U, 60, NULL);
    struct env_ops ops = *run->mem->env.ops;
    ops.now_ns = read_clock;
    run->mem->env.ops = &ops;
    open_log(run);
    ck_assert(run_term(run));
    append_batch(run);
    const struct format_salt salt = wal_salt(&run->config, 0);
    for (unsigned flush = 1; flush <= 8; flush++) {
        struct wal_ends ends;
        const uint64_t syncs = run->mem->sync_count;
        clock_ns = 50 * NS_PER_MS * flush;
        append_batch(run);
        ck_assert_uint_eq(run->mem->sync_count, syncs + 1);
        ck_assert_int_eq(wal_ends_read(&run->mem->disk, &salt, &ends), ERR_OK);
        ck_assert_int_eq(ends.by[END_BY_FLUSH].synced == wal_durable(run->wal).offset,
                         flush % 2 == 0);
    }
    run_free(run);
}
END_TEST

/* _i: the process starts again, or goes on writing after its stop was recorded. */
START_TEST(a_clean_stop_counts_only_until_the_next_write)
{
    struct image image;
    image_make(&image, ENDING_STOPPED, 1);
    struct run *run = image.run;
    if (_i == 0) {
        image_reset(&image);
        open_log(run);
    }
    append_batch(run);
    run_move(run, mem_disk_crash(run->mem, 0));
    mem_disk_resize(run->mem, image.path, image.records_end + BATCH_MARK_BYTES);
    expect_loss(run);
    image_release(&image);
}
END_TEST

/* _i: how the records are lost. Versions up to 0.6.0 write segments/newest as the last way does. */
static void lose_records(struct image *image, int way)
{
    struct mem_disk *mem = image->run->mem;
    const struct format_salt salt = wal_salt(&image->run->config, 0);
    struct newest_record record;
    ck_assert_int_eq(wal_newest_read(&mem->disk, &salt, &record), ERR_OK);
    if (way == 0)
        ck_assert_int_eq(wal_newest_forget(&mem->disk), ERR_OK);
    else if (way == 1)
        mem_disk_resize(mem, NEWEST, 0);
    else if (way == 2)
        for (enum end_writer writer = 0; writer < END_WRITERS; writer++)
            mem_disk_bytes(mem, NEWEST)->ptr[END_RECORD_AT(writer) + 45] ^= 1U;
    else
        ck_assert_int_eq(wal_newest_write(&mem->disk, &salt, 1, record.disk_id), ERR_OK);
}

START_TEST(without_records_a_file_that_no_crash_leaves_is_a_loss)
{
    struct image image;
    image_make(&image, ENDING_STOPPED, 1);
    const uint64_t last = image.last_batch;
    const uint64_t sizes[] = {0,    100,      2 * (uint64_t)FORMAT_BLOCK, image.data_start,
                              last, last + 1, last + FOOTER_BYTES,        image.records_end - 1};
    for (size_t i = 0; i < sizeof sizes / sizeof *sizes; i++) {
        image_cut(&image, sizes[i]);
        lose_records(&image, _i);
        expect_loss(image.run);
    }
    /* A repair and a restore end the file with a witness. A full disk may leave any zeros. Without
     * segments/newest, only enough zeros show that no batch has followed. */
    const uint64_t end = image.records_end + BATCH_MARK_BYTES;
    const uint64_t intact[] = {end, end + 1, end + 999, image.size};
    for (size_t i = 0; i < sizeof intact / sizeof *intact; i++) {
        image_cut(&image, intact[i]);
        lose_records(&image, _i);
        if (_i < 2 && intact[i] < end + BATCH_MARK_BYTES)
            expect_loss(image.run);
        else
            expect_intact(image.run, image.last_idx);
    }
    image_release(&image);
}
END_TEST

START_TEST(without_records_a_cut_at_any_block_is_a_loss)
{
    struct image image;
    image_make(&image, ENDING_STOPPED, 1);
    for (uint64_t size = 0; size < image.records_end; size += FORMAT_BLOCK) {
        image_cut(&image, size);
        lose_records(&image, _i);
        expect_loss(image.run);
    }
    image_release(&image);
}
END_TEST

/* An older version has allocated space for a large batch without a sync, and the power has failed.
 * _i: 0 if segments/newest is lost too. */
START_TEST(a_large_batch_may_outrun_the_length_only_beside_an_intact_record)
{
    struct image image;
    image_make(&image, ENDING_STOPPED, 1);
    struct run *run = image.run;
    image_reset(&image);
    open_log(run);
    wal_leave(run->wal);
    append_batch(run);
    const uint64_t last_idx = wal_last_idx(run->wal), begin = wal_durable(run->wal).offset;
    const uint64_t size = align_up(begin + WAL_STEP_MIN, FORMAT_BLOCK);
    while (batch_next_offset(&run->wal->open->batch) <= size)
        if (wal_fits(run->wal, 8192, ROOM_WAIT) == ERR_OK)
            ck_assert(run_append(run));
        else
            mem_disk_settle(run->mem);
    run_flush(run);
    run_kill(run);
    wal_data_path(2, false, image.path);
    mem_disk_resize(run->mem, image.path, size);
    run_forget_ends(run, 2);
    if (_i == 0) {
        ck_assert_int_eq(wal_newest_forget(&run->mem->disk), ERR_OK);
        expect_loss(run);
    } else {
        expect_intact(run, last_idx);
    }
    image_release(&image);
}
END_TEST

static void put_file(struct run *run, const char *dir, const char *name, struct span bytes)
{
    struct disk *disk = &run->mem->disk;
    ck_assert_int_eq(disk->ops->mkdir(disk, dir), ERR_OK);
    ck_assert_int_eq(wal_file_write(disk, dir, name, bytes), ERR_OK);
}

START_TEST(without_the_file_a_torn_end_is_a_loss)
{
    struct image image;
    image_make(&image, ENDING_KILLED, 1);
    memset(image_reset(&image) + image.records_end - 100, 0, 100);
    lose_records(&image, _i);
    expect_loss(image.run);
    image_release(&image);
}
END_TEST

/* _i: how the file is lost, and whether there are other replicas. */
START_TEST(without_the_file_a_sealed_last_segment_is_a_loss)
{
    struct image image;
    image_make(&image, ENDING_STOPPED, _i < 2 ? 1 : 3);
    image_reset(&image);
    struct disk *disk = &image.run->mem->disk;
    lose_records(&image, _i % 2);
    ck_assert_int_eq(wal_dir_remove(disk, "segments/0000000001", false), ERR_OK);
    const enum err err = wal_dir_remove(disk, "segments/0000000002", false);
    ck_assert(err == ERR_OK || err == ERR_NOTFOUND);
    expect_loss(image.run);
    image_release(&image);
}
END_TEST

/* The last segment, which is 1, ends plainly, as an earlier copy of it would. */
START_TEST(without_the_file_any_sign_of_a_later_segment_is_a_loss)
{
    static const struct {
        const char *dir, *name;
        bool is_sign;
    } files[] = {
        {"segments/0000000001", "index.eidx", true},
        {"segments/0000000002", "stream.sidx", true},
        {"segments/0000000003", "data.new", true},
        {"segments/runs", "0000000000-0000000002-0000abcd.run", true},
        {"segments/runs", "ids-0000000001-0000000002.table", true},
        {"segments/0000000000", "index.eidx", false},
        {"segments/0000000002", "data.new", false},
        {"segments/runs", "0000000000-0000000001-99999999.run", false},
        {"segments/runs", "terms-0000000000-0000000001.table", false},
    };
    struct image image;
    image_make(&image, ENDING_STOPPED, 1);
    for (size_t i = 0; i < sizeof files / sizeof *files; i++) {
        image_reset(&image);
        lose_records(&image, _i);
        put_file(image.run, files[i].dir, files[i].name, span_of("x", 1));
        if (files[i].is_sign)
            expect_loss(image.run);
        else
            expect_intact(image.run, image.last_idx);
    }
    image_release(&image);
}
END_TEST

/* _i: bit 0 says that compaction knows of a later entry, and bit 1 that it was of another log. */
START_TEST(without_the_file_an_erased_that_reaches_further_is_a_loss)
{
    struct image image;
    struct segment_header header;
    image_make(&image, ENDING_STOPPED, 1);
    memcpy(&header, image_reset(&image), sizeof header);
    lose_records(&image, 0);
    const struct erased_header erased = {.magic = ERASED_MAGIC,
                                         .disk_id = header.disk_id + (uint64_t)_i / 2,
                                         .idx = image.last_idx + (uint64_t)_i % 2};
    put_file(image.run, "segments", ERASED_FILE, span_of(&erased, sizeof erased));
    if (_i == 1) {
        expect_loss(image.run);
        /* The loss stays known when its sign is gone. */
        struct disk *disk = &image.run->mem->disk;
        ck_assert_int_eq(disk->ops->unlink(disk, "segments/" ERASED_FILE), ERR_OK);
        expect_loss(image.run);
    } else {
        expect_intact(image.run, image.last_idx);
    }
    image_release(&image);
}
END_TEST

/* The record is of segment 0, and the lost segment is 3. */
START_TEST(a_long_outdated_record_hides_no_loss)
{
    struct image image;
    image_make(&image, ENDING_STOPPED, 1);
    struct run *run = image.run;
    image_reset(&image);
    open_log(run);
    while (wal_segment(run->wal) < 3) {
        wal_leave(run->wal);
        append_batch(run);
    }
    run_kill(run);
    run_forget_ends(run, 0);
    ck_assert_int_eq(wal_dir_remove(&run->mem->disk, "segments/0000000003", false), ERR_OK);
    expect_loss(run);
    image_release(&image);
}
END_TEST

/* The older version has shortened the file on a full disk, and has left the records as they were.
 */
START_TEST(records_from_before_a_downgrade_do_not_count)
{
    struct image image;
    image_make(&image, ENDING_IDLE_KILLED, 1);
    image_cut(&image, align_up(image.records_end + BATCH_MARK_BYTES, FORMAT_BLOCK));
    lose_records(&image, 3);
    expect_intact(image.run, image.last_idx);
    image_release(&image);
}
END_TEST

START_TEST(an_older_record_raises_no_alarm_and_its_stop_hides_no_cut)
{
    struct image image;
    image_make(&image, ENDING_STOPPED, 1);
    struct run *run = image.run;
    image_reset(&image);
    open_log(run);
    append_batch(run);
    const uint64_t last_idx = wal_last_idx(run->wal);
    run_kill(run);
    const struct buf *older = mem_disk_bytes(image.disk, NEWEST);
    memcpy(mem_disk_bytes(run->mem, NEWEST)->ptr, older->ptr, older->len);
    struct mem_disk *cut = mem_disk_copy(run->mem);
    expect_intact(run, last_idx);
    run_move(run, cut);
    mem_disk_resize(cut, image.path, image.records_end + BATCH_MARK_BYTES + 20);
    expect_loss(run);
    image_release(&image);
}
END_TEST

/* Starts, appends into the next segment, and stops. Returns at the first failure. */
static void live(struct run *run)
{
    struct wal_recovery recovery;
    bool is_alive = run_open(run, &recovery) == ERR_OK && run_term(run);
    while (is_alive && wal_segment(run->wal) == 1)
        is_alive = run_append(run) && !run->mem->crashed;
    run_flush(run);
    if (is_alive && wal_flush_witness(run->wal))
        mem_disk_settle(run->mem);
    if (is_alive)
        wal_record_stop(run->wal);
}

/* The start lowers the recorded length, the file is extended, sealed and followed by another, and
 * the log stops. _i: the power fails, or first an operation finds the disk full. */
START_TEST(no_crash_leaves_a_file_that_falls_short_of_its_records)
{
    struct image image;
    image_make(&image, ENDING_STOPPED, 1);
    struct run *run = image.run;
    run->adopts = true;
    bool has_failed = true;
    for (uint64_t op = 1; has_failed; op++) {
        image_cut(&image, image.records_end + BATCH_MARK_BYTES + 9);
        memset(mem_disk_bytes(run->mem, image.path)->ptr + image.records_end, 0x5a, 20);
        run->acked = image.last_idx;
        run->mem->fail_with = ERR_FULL;
        run->mem->fail_at = _i == 1 ? run->mem->ops + op : 0;
        run->mem->crash_at = run->mem->ops + op + (uint64_t)_i * 3;
        live(run);
        has_failed = run->mem->crashed;
        const uint64_t acked = run->acked;
        struct mem_disk *left[6];
        for (uint64_t i = 0; i < 6; i++)
            left[i] = mem_disk_crash(run->mem, i < 2 ? i : (op * 6) + i);
        for (uint64_t i = 0; i < 6; i++) {
            run_move(run, left[i]);
            ck_assert_msg(!open_log(run).damaged, "at %lu: %s", op, run->mem->last_error);
            ck_assert_uint_ge(wal_last_idx(run->wal), acked);
        }
    }
    image_release(&image);
}
END_TEST

/* A disk that keeps what a power cut leaves at the moment when a file is about to be shortened. */
struct sealing {
    struct disk_ops ops; /* must be the first member */
    const struct disk_ops *inner;
    struct mem_disk *mem, *left;
    uint64_t size;
};

static enum err truncate_watched(struct disk *disk, struct file *file, uint64_t size)
{
    struct sealing *sealing = (struct sealing *)disk->ops;
    ck_assert_ptr_null(sealing->left);
    sealing->left = mem_disk_crash(sealing->mem, 0);
    sealing->size = size;
    return sealing->inner->truncate(disk, file, size);
}

/* A file system may shorten a file in several steps, each of which is durable. */
START_TEST(a_power_cut_may_leave_any_length_while_a_segment_is_sealed)
{
    struct image image;
    image_make(&image, ENDING_KILLED, 1);
    struct run *run = image.run;
    const struct disk_ops *inner = run->mem->disk.ops;
    struct sealing sealing = {.ops = *inner, .inner = inner, .mem = run->mem};
    sealing.ops.truncate = truncate_watched;
    run->mem->disk.ops = &sealing.ops;
    uint64_t last_idx = 0;
    while (sealing.left == NULL) {
        last_idx = wal_last_idx(run->wal);
        ck_assert(run_append(run));
        run_flush(run);
    }
    run->mem->disk.ops = inner;
    const uint64_t allocated = mem_disk_bytes(sealing.left, image.path)->len;
    ck_assert_uint_gt(allocated, sealing.size + 1);
    const uint64_t sizes[] = {sealing.size + 1, (sealing.size + allocated) / 2, allocated - 1};
    for (size_t i = 0; i < sizeof sizes / sizeof *sizes; i++) {
        run_move(run, mem_disk_copy(sealing.left));
        mem_disk_resize(run->mem, image.path, sizes[i]);
        expect_intact(run, last_idx);
    }
    mem_disk_free(sealing.left);
    image_release(&image);
}
END_TEST

int main(void)
{
    TCase *tests = tcase_create("wal_end");
    tcase_set_timeout(tests, 100);
    tcase_add_loop_test(tests, a_cut_that_takes_a_record_is_a_loss, 0, 2 * ENDINGS);
    tcase_add_loop_test(tests, only_a_clean_stop_proves_that_a_cut_has_taken_nothing, 0, ENDINGS);
    tcase_add_loop_test(tests, a_zeroed_or_corrupt_end_is_a_loss_once_a_witness_was_written,
                        ENDING_IDLE_KILLED, ENDINGS);
    tcase_add_loop_test(tests, a_torn_write_behind_the_records_is_removed, 0, ENDINGS);
    tcase_add_test(tests, flushes_record_the_end_now_and_then_without_a_sync);
    tcase_add_loop_test(tests, a_clean_stop_counts_only_until_the_next_write, 0, 2);
    tcase_add_loop_test(tests, without_records_a_file_that_no_crash_leaves_is_a_loss, 0, 4);
    tcase_add_loop_test(tests, without_records_a_cut_at_any_block_is_a_loss, 0, 4);
    tcase_add_loop_test(tests, a_large_batch_may_outrun_the_length_only_beside_an_intact_record, 0,
                        2);
    tcase_add_loop_test(tests, without_the_file_a_torn_end_is_a_loss, 0, 2);
    tcase_add_loop_test(tests, without_the_file_a_sealed_last_segment_is_a_loss, 0, 4);
    tcase_add_loop_test(tests, without_the_file_any_sign_of_a_later_segment_is_a_loss, 0, 2);
    tcase_add_loop_test(tests, without_the_file_an_erased_that_reaches_further_is_a_loss, 0, 4);
    tcase_add_test(tests, a_long_outdated_record_hides_no_loss);
    tcase_add_test(tests, records_from_before_a_downgrade_do_not_count);
    tcase_add_test(tests, an_older_record_raises_no_alarm_and_its_stop_hides_no_cut);
    tcase_add_test(tests, a_power_cut_may_leave_any_length_while_a_segment_is_sealed);
    SLOW(tcase_add_loop_test(tests, no_crash_leaves_a_file_that_falls_short_of_its_records, 0, 2));
    return run_case(tests);
}
