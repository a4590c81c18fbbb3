/* Tests the log's readers, its recovery and its change of segments (*roll*) when any one disk
 * operation fails. An error is reported as what it is, never as corruption or as the log's end, and
 * leaves no file open. A *history* read fetches older entries from the files for another replica.
 *
 * small_log_new(replicas) makes three segments, with the entries 1 to 5, 6 to 9 and 10 to 13, in
 * the terms 1 to 3. The last three of each are transactions with a batch each. small_log_flip flips
 * a bit at a segment's offset, and run->positions[idx][0] is the offset of an entry. run_check
 * verifies the log against a model, and returns its last index.
 *
 * A segment has a header and two copies of a checkpoint (its *front*), and then batches. wal_leave
 * asks for a roll, run_term begins a new term with an entry, and small_log_reopen restarts the log.
 * run_move goes on with another disk, and mem_disk_crash(mem, 0) keeps only what was synced.
 * wal_fits says whether an entry can be appended. */
#include "bucketd/core/log/entries.h"
#include "tests/unit/bucketd/small_log.h"

/* These wrappers count and fail the operations that mem_disk doesn't count. */
static struct {
    const struct disk_ops *inner;
    struct disk_ops ops;
    uint64_t count, fail_at;
    const char *broken_path; /* can't be opened */
} reads;

static bool fails(void)
{
    return ++reads.count == reads.fail_at;
}

static enum err failing_open(struct disk *disk, const char *path, enum open_mode mode,
                             struct file **ret_file)
{
    const bool is_broken = reads.broken_path != NULL && strcmp(path, reads.broken_path) == 0;
    return fails() || is_broken ? ERR_IO : reads.inner->open(disk, path, mode, ret_file);
}

static enum err failing_size(struct disk *disk, struct file *file, uint64_t *ret_size)
{
    return fails() ? ERR_IO : reads.inner->size(disk, file, ret_size);
}

static enum err failing_pread(struct disk *disk, struct file *file, uint64_t offset, void *to,
                              size_t len, size_t *ret_len)
{
    return fails() ? ERR_IO : reads.inner->pread(disk, file, offset, to, len, ret_len);
}

static enum err failing_list(struct disk *disk, const char *path,
                             void (*each)(void *ctx, const char *name), void *ctx)
{
    return fails() ? ERR_IO : reads.inner->list(disk, path, each, ctx);
}

static void fail_read(struct mem_disk *mem, uint64_t at)
{
    if (reads.inner == NULL)
        reads.inner = mem->disk.ops;
    reads.ops = *reads.inner;
    reads.ops.open = failing_open;
    reads.ops.size = failing_size;
    reads.ops.pread = failing_pread;
    reads.ops.list = failing_list;
    mem->disk.ops = &reads.ops;
    reads.count = 0;
    reads.fail_at = at;
}

static void fail_write(struct mem_disk *mem, uint64_t at, enum err err)
{
    mem->ops = 0;
    mem->fail_at = at;
    mem->fail_with = err;
}

enum flaw { INTACT, TORN, FRONT, BATCH, NEWEST_MISSING, ALL_MISSING, FLAWS };

static struct run *flawed_log(enum flaw flaw)
{
    struct run *run = small_log_new(3);
    run_kill(run);
    if (flaw == TORN || flaw == BATCH)
        small_log_flip(run, 2, small_log_batch(run, flaw == TORN ? 13 : 11));
    if (flaw == FRONT) {
        small_log_flip(run, 2, 0);
        small_log_flip_checkpoints(run, 2);
    }
    for (uint64_t segment = 0; segment < 3; segment++) {
        if (flaw == ALL_MISSING || (flaw == NEWEST_MISSING && segment == 2))
            small_log_remove(run, segment);
    }
    return run;
}

/* A torn last batch is truncated, a corrupt front is rebuilt, and an earlier corrupt batch or a
 * missing newest segment leaves the log `damaged`. Without any segment, a new log begins. */
START_TEST(a_start_reports_any_error_and_the_next_one_finds_the_same_log)
{
    const uint64_t last_idx[FLAWS] = {13, 12, 13, 13, 9, 1};
    for (enum flaw flaw = 0; flaw < FLAWS; flaw++) {
        struct run *run = flawed_log(flaw);
        struct mem_disk *before = mem_disk_copy(run->mem);
        fail_read(run->mem, 0);
        ck_assert_uint_eq(small_log_reopen(run).created, flaw == ALL_MISSING);
        const uint64_t read_count = reads.count, count = read_count + run->mem->ops;
        for (uint64_t at = 1; at <= count; at++) {
            struct wal_recovery recovery;
            run_move(run, mem_disk_copy(before));
            if (at <= read_count)
                fail_read(run->mem, at);
            else
                fail_write(run->mem, at - read_count, ERR_IO);
            ck_assert_int_eq(run_open(run, &recovery), ERR_IO);
            ck_assert_uint_eq(small_log_reopen(run).damaged,
                              flaw == BATCH || flaw == NEWEST_MISSING);
            ck_assert_uint_eq(wal_last_idx(run->wal), last_idx[flaw]);
            run_kill(run);
            ck_assert_int_eq(run->mem->files_open, 0);
        }
        mem_disk_free(before);
        run_free(run);
    }
}
END_TEST

/* Appends an entry in the next segment. Returns false if the log has failed. */
static bool append_across_a_roll(struct run *run)
{
    ck_assert_uint_eq(wal_leave(run->wal), 3);
    for (int tries = 0; tries < 4; tries++) {
        if (wal_last_idx(run->wal) == SMALL_LAST_IDX)
            run_term(run);
        run_flush(run);
        wal_retry_space(run->wal);
        mem_disk_settle(run->mem);
    }
    return !run->mem->fatal;
}

START_TEST(a_roll_outlasts_a_full_disk_and_ends_at_any_other_error)
{
    struct run *run = flawed_log(INTACT);
    struct mem_disk *before = mem_disk_copy(run->mem);
    run->commits = true;
    for (uint64_t round = 1, has_failed = true; has_failed; round++) {
        const enum err err = round % 2 ? ERR_IO : ERR_FULL;
        run_move(run, mem_disk_copy(before));
        small_log_reopen(run);
        fail_write(run->mem, (round + 1) / 2, err);
        const bool goes_on = append_across_a_roll(run);
        has_failed = run->mem->ops >= run->mem->fail_at;
        ck_assert_int_eq(run->mem->fatal_err, has_failed && err == ERR_IO ? ERR_IO : ERR_OK);
        ck_assert(!wal_busy(run->wal) && !wal_flushing(run->wal) && !wal_disk_full(run->wal));
        ck_assert_int_eq(wal_fits(run->wal, 1, ROOM_MUST), goes_on ? ERR_OK : ERR_IO);
        const uint64_t durable_idx = wal_durable_idx(run->wal);
        ck_assert(!goes_on || durable_idx == SMALL_LAST_IDX + 1);
        run_kill(run);
        ck_assert_int_eq(run->mem->files_open, 0);
        run_move(run, mem_disk_crash(run->mem, 0));
        ck_assert_uint_eq(run_check(run), durable_idx);
        if (!goes_on)
            continue;
        /* A separate file records the newest segment, so its loss is noticed. */
        small_log_remove(run, 3);
        ck_assert(small_log_reopen(run).lost_end);
    }
    mem_disk_free(before);
    run_free(run);
}
END_TEST

START_TEST(a_file_beside_the_log_is_replaced_whole_or_not_at_all)
{
    struct mem_disk *mem = mem_disk_new();
    struct disk *disk = &mem->disk;
    ck_assert(disk->ops->mkdir(disk, "d") == ERR_OK && disk->ops->sync_dir(disk, ".") == ERR_OK);
    ck_assert_int_eq(wal_file_write(disk, "d", "f", span_str("old")), ERR_OK);
    for (uint64_t at = 1, has_failed = true; has_failed; at++) {
        fail_write(mem, at, ERR_IO);
        const enum err err = wal_file_write(disk, "d", "f", span_str("new"));
        has_failed = mem->ops >= at;
        ck_assert_int_eq(err, has_failed ? ERR_IO : ERR_OK);
        ck_assert(mem->files_open == 0 && mem_disk_bytes(mem, "d/f.new") == NULL);
        mem_disk_kill(mem);
        ck_assert_int_eq(disk->ops->sync_dir(disk, "d"), ERR_OK);
        struct mem_disk *after = mem_disk_crash(mem, 0);
        ck_assert(span_equal(buf_span(mem_disk_bytes(after, "d/f")),
                             span_str(has_failed ? "old" : "new")));
        mem_disk_free(after);
    }
    mem_disk_free(mem);
}
END_TEST

/* --- readers: each checks its result, unless it gets an error --- */

static void begin_history(struct run *run, struct history_read *read)
{
    const struct format_salt salt = wal_salt(&run->config, 0);
    history_init(read, &salt);
    read->durable = wal_durable(run->wal);
    read->bytes = WAL_READ_BYTES;
}

static enum err read_range(struct run *run, struct history_read *read, uint64_t from_idx,
                           uint64_t to_idx)
{
    read->from_idx = from_idx;
    read->to_idx = to_idx;
    history_work(&read->job, &run->mem->disk);
    return read->err;
}

static enum err read_history(struct run *run)
{
    struct history_read read;
    begin_history(run, &read);
    const enum err err = read_range(run, &read, 8, 9);
    ck_assert(err != ERR_OK || read.count == 2);
    history_release(&read);
    return err;
}

static enum err read_entries(struct run *run)
{
    struct entries entries;
    struct entry_head head;
    struct span entry;
    enum err err = entries_open(&entries, &run->mem->disk, &run->config, 1);
    if (err != ERR_OK)
        return err;
    for (uint64_t idx = 6; idx <= 9 && err == ERR_OK; idx++) {
        err = entries_next(&entries, 9, &head, &entry);
        ck_assert(err != ERR_OK || (head.idx == idx && entry.len == head.len));
    }
    entries_close(&entries);
    return err;
}

/* The front of segment 2 has the last position in the global order (`reached`) and each partition's
 * next sequence, as of entry 9. */
static enum err peek_at_the_front(struct run *run)
{
    const struct format_salt salt = wal_salt(&run->config, 2);
    struct disk *disk = &run->mem->disk;
    struct segment_header header = {0};
    struct wal_start start = {0};
    uint64_t sequence = 0, bytes = 0;
    struct run_tx tx;
    run_tx_make(run, 9, &tx);
    buf_release(&tx.bytes);
    run->mem->reads.bytes = 0;
    enum err err = wal_header_peek(disk, &salt, &header);
    if (err == ERR_OK)
        err = wal_read_start(disk, &run->config, 2, &start);
    if (err == ERR_OK)
        err = wal_peek_next_seq(disk, 2, tx.partition, run->config.bucket_count, &sequence);
    if (err == ERR_OK)
        err = wal_data_bytes(disk, 2, &bytes);
    if (err != ERR_OK)
        return err;
    ck_assert(header.segment == 2 && bytes == small_log_file(run, 2)->len);
    ck_assert(start.reached == tx.events[tx.count - 1].position &&
              start.reached == wal_checkpoint_reached(run->wal));
    ck_assert_uint_eq(sequence, run->first_seq[9] + tx.count);
    ck_assert_uint_eq(sequence, wal_checkpoint_seq(run->wal, tx.partition));
    ck_assert_uint_lt(run->mem->reads.bytes, 2 * FORMAT_BLOCK);
    return ERR_OK;
}

START_TEST(a_reader_reports_any_error)
{
    enum err (*const readers[])(struct run *) = {read_history, read_entries, peek_at_the_front};
    struct run *run = small_log_new(3);
    const int files_open = run->mem->files_open;
    small_log_flip(run, 2, FORMAT_BLOCK); /* the second copy stands in */
    for (size_t i = 0; i < sizeof readers / sizeof *readers; i++) {
        for (uint64_t at = 1; at == 1 || reads.count >= reads.fail_at; at++) {
            fail_read(run->mem, at);
            const enum err err = readers[i](run);
            ck_assert_int_eq(err, reads.count >= at ? ERR_IO : ERR_OK);
            ck_assert_int_eq(run->mem->files_open, files_open);
        }
    }
    uint64_t number;
    fail_read(run->mem, 0);
    ck_assert_int_eq(wal_peek_next_seq(&run->mem->disk, 1, 2, run->config.bucket_count, &number),
                     ERR_CORRUPT);
    mem_disk_resize(run->mem, small_log_path(1), FORMAT_BLOCK);
    ck_assert_int_eq(wal_peek_chain(&run->mem->disk, 1, &number), ERR_CORRUPT);
    run_free(run);
}
END_TEST

/* A reader's window has room for the whole of a small file. So the test shortens it. */
START_TEST(a_pass_reports_an_error_in_the_middle_of_a_file)
{
    struct run *run = small_log_new(3);
    for (size_t held = 0; held < 2000; held += BATCH_MARK_BYTES) {
        const struct wal_scan scan = {0};
        struct wal_reader reader;
        struct wal_front front;
        struct wal_pass pass;
        ck_assert_int_eq(
            wal_pass_open(&pass, &reader, &run->mem->disk, &run->config, 2, &scan, &front), ERR_OK);
        reader.window.len = SMALL_DATA_START + held;
        fail_read(run->mem, 1);
        ck_assert_int_eq(wal_pass_run(&pass), ERR_IO);
        ck_assert_uint_eq(pass.problems, 0);
        wal_pass_close(&pass);
    }
    run_free(run);
}
END_TEST

START_TEST(history_names_the_segment_that_cannot_be_read)
{
    struct run *run = small_log_new(3);
    struct history_read read;
    begin_history(run, &read);
    fail_read(run->mem, 0);
    for (uint64_t segment = 0; segment < 3; segment++) {
        reads.broken_path = small_log_path(segment);
        ck_assert_int_eq(read_range(run, &read, 4 * segment + 4, SMALL_LAST_IDX), ERR_IO);
        ck_assert_uint_eq(read.damaged_segment, segment);
    }
    reads.broken_path = NULL;
    history_release(&read);
    run_free(run);
}
END_TEST

/* `searches` counts the searches for an entry's place. history_rewind names the entry before the
 * next read, which needs no search if the reader still knows that entry's place. */
START_TEST(history_goes_on_only_from_an_entry_that_it_has_found)
{
    struct run *run = small_log_new(3);
    struct history_read read;
    begin_history(run, &read);
    for (int tries = 0; tries < 2; tries++) {
        ck_assert_int_eq(read_range(run, &read, 15, 15), ERR_NOTFOUND);
        ck_assert(!read.prev_known);
    }
    ck_assert_int_eq(read_range(run, &read, 7, 7), ERR_OK);
    const struct wal_point six = {6, read.prev_term, read.prev_chain};
    const struct wal_point seven = {7, read.last_term, read.last_chain};
    read.searches = 0;
    for (uint64_t to_idx = 8; to_idx <= 9; to_idx++) {
        ck_assert_int_eq(read_range(run, &read, 8, to_idx), ERR_OK);
        ck_assert(read.prev_known && read.prev_term == 2 && read.prev_chain == seven.chain &&
                  read.count == to_idx - 7);
        history_rewind(&read, &seven);
    }
    ck_assert_uint_eq(read.searches, 0);
    history_rewind(&read, &six);
    ck_assert_int_eq(read_range(run, &read, 7, 9), ERR_OK);
    ck_assert(read.searches == 1 && read.count == 3);
    const struct wal_point nine = {9, read.last_term, read.last_chain};
    ck_assert_int_eq(read_range(run, &read, 10, 13), ERR_OK);
    history_rewind(&read, &nine);
    ck_assert_int_eq(read_range(run, &read, 10, 13), ERR_OK);
    ck_assert(read.searches == 1 && read.count == 4 && read.prev_term == 2);
    history_release(&read);
    run_free(run);
}
END_TEST

/* A row has the segment and offset to corrupt, the first entry to read, and the entry that the read
 * reports as hidden. */
START_TEST(history_names_the_entry_that_corruption_hides)
{
    struct run *run = small_log_new(3);
    struct history_read read;
    begin_history(run, &read);
    ck_assert_int_eq(read_range(run, &read, 8, 7), ERR_NOTFOUND);
    const struct {
        uint64_t segment, offset, from_idx, hole_idx;
    } cases[] = {
        {0, 0, 4, 4},
        {1, 0, 6, 6},
        {1, run->positions[8][0], 8, 8},
        {1, run->positions[8][0], 9, 8},
        {1, run->positions[9][0], 9, 9},
        {1, small_log_batch(run, 8), 7, 6},
        {2, run->positions[13][0], 13, 13},
        {2, small_log_batch(run, 13), 14, 13},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        small_log_flip(run, cases[i].segment, cases[i].offset);
        history_release(&read);
        ck_assert_int_eq(read_range(run, &read, cases[i].from_idx, 99), ERR_CORRUPT);
        ck_assert_uint_eq(read.hole_idx, cases[i].hole_idx);
        ck_assert_uint_eq(read.damaged_segment, cases[i].segment);
        small_log_flip(run, cases[i].segment, cases[i].offset);
    }
    history_release(&read);
    run_free(run);
}
END_TEST

START_TEST(a_read_that_finds_nothing_new_reads_no_batch_again)
{
    struct run *run = small_log_new(3);
    struct history_read read;
    begin_history(run, &read);
    ck_assert_int_eq(read_range(run, &read, 12, 99), ERR_OK);
    history_rewind(&read, &(struct wal_point){read.last_idx, read.last_term, read.last_chain});
    small_log_flip(run, 2, run->positions[13][0]);
    ck_assert_int_eq(read_range(run, &read, 14, 99), ERR_NOTFOUND);
    ck_assert_uint_eq(read.searches, 1);
    history_release(&read);
    run_free(run);
}
END_TEST

START_TEST(a_whole_log_is_removed_with_all_its_files)
{
    struct run *run = flawed_log(INTACT);
    struct disk *disk = &run->mem->disk;
    ck_assert_int_eq(wal_file_write(disk, "segments", ERASED_FILE, span_str("x")), ERR_OK);
    ck_assert_int_eq(disk->ops->unlink(disk, "segments/0000000003/data.new"), ERR_OK);
    ck_assert_int_eq(wal_publish(disk, 3), ERR_NOTFOUND);
    ck_assert_int_eq(wal_dir_remove(disk, "segments", true), ERR_OK);
    ck_assert_ptr_null(mem_disk_bytes(run->mem, "segments"));
    run_free(run);
}
END_TEST

/* The record of the newest segment must be rewritable on a full disk, which a capacity of 1 stands
 * for. */
START_TEST(a_first_start_is_durable_and_reserves_the_record_of_the_newest_segment)
{
    struct run *run = run_new(1, 1, NULL);
    const struct format_salt salt = wal_salt(&run->config, 9);
    struct newest_record record;
    small_log_reopen(run);
    run_move(run, mem_disk_crash(run->mem, 0));
    ck_assert_uint_eq(run_check(run), 1);
    run->mem->capacity = 1;
    for (uint64_t segment = 0; segment < 3; segment++) {
        ck_assert_int_eq(wal_newest_read(&run->mem->disk, &salt, &record), ERR_OK);
        ck_assert_uint_eq(record.segment, segment);
        ck_assert_int_eq(wal_newest_write(&run->mem->disk, &salt, segment + 1, 1), ERR_OK);
    }
    run_free(run);
}
END_TEST

/* A sync of the roll fails and drops its pages. Whichever it is, what the next start finds is
 * durable. */
START_TEST(a_start_makes_an_interrupted_roll_durable)
{
    struct run *run = flawed_log(INTACT);
    struct mem_disk *before = mem_disk_copy(run->mem);
    run->commits = true;
    for (uint64_t at = 1, has_failed = true; has_failed; at++) {
        run_move(run, mem_disk_copy(before));
        small_log_reopen(run);
        fail_write(run->mem, at, ERR_IO);
        run->mem->fail_drops = true;
        has_failed = !append_across_a_roll(run);
        small_log_reopen(run);
        ck_assert(run_term(run));
        run_flush(run);
        const uint64_t last_idx = wal_last_idx(run->wal);
        run_move(run, mem_disk_crash(run->mem, 0));
        ck_assert_uint_eq(run_check(run), last_idx);
    }
    mem_disk_free(before);
    run_free(run);
}
END_TEST

START_TEST(a_kill_while_the_next_segment_is_prepared_leaves_no_file_open)
{
    struct run *run = run_new(1, 1, NULL);
    small_log_reopen(run);
    ck_assert_int_eq(wal_fits(run->wal, wal_entry_max(run->wal), ROOM_WAIT), ERR_AGAIN);
    struct job *job = run->mem->jobs[0];
    job->work(job, &run->mem->disk);
    run_kill(run);
    ck_assert_int_eq(run->mem->files_open, 0);
    run_free(run);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("wal_errors");
    tcase_set_timeout(tcase, 120);
    tcase_add_test(tcase, a_start_reports_any_error_and_the_next_one_finds_the_same_log);
    tcase_add_test(tcase, a_roll_outlasts_a_full_disk_and_ends_at_any_other_error);
    tcase_add_test(tcase, a_file_beside_the_log_is_replaced_whole_or_not_at_all);
    tcase_add_test(tcase, a_reader_reports_any_error);
    tcase_add_test(tcase, a_pass_reports_an_error_in_the_middle_of_a_file);
    tcase_add_test(tcase, history_names_the_segment_that_cannot_be_read);
    tcase_add_test(tcase, history_goes_on_only_from_an_entry_that_it_has_found);
    tcase_add_test(tcase, history_names_the_entry_that_corruption_hides);
    tcase_add_test(tcase, a_read_that_finds_nothing_new_reads_no_batch_again);
    tcase_add_test(tcase, a_whole_log_is_removed_with_all_its_files);
    tcase_add_test(tcase, a_first_start_is_durable_and_reserves_the_record_of_the_newest_segment);
    tcase_add_test(tcase, a_start_makes_an_interrupted_roll_durable);
    tcase_add_test(tcase, a_kill_while_the_next_segment_is_prepared_leaves_no_file_open);
    return run_case(tcase);
}
