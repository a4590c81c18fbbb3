/* Tests that deleted content leaves the file of a sorted run in place. A sorted run is a copy of
 * sealed segments in which a stream's events lie together, in a *slot* of the file. An erasure
 * rewrites only the slots that have erased events, and then syncs. is_in_runs(model, stream,
 * version) searches the runs' files for an event's payload, and is_on_disk searches the segments.
 *
 * Merges and compactions are over after QUIET_NS. `cost_bytes` counts the whole pages that an
 * erasure has written, or read in vain. A slot never moves or grows. It is rewritten even if its
 * events are empty already, because an earlier try may have reached only the page cache. */
#include "bucketd/core/runs/erase.h"
#include "tests/unit/bucketd/runs_model.h"
#include "tests/unit/run.h"

#define FILLER (MODEL_STREAMS - 1)

/* Gives streams 0 and 1 three events each, in a run of one file. */
static struct model *with_run(size_t payload_len)
{
    struct model *model = model_new(RUN_CONTENT_EVENTS);
    model->run->config.run_file_bytes = 1U << 20;
    restart(model->run);
    for (uint32_t i = 0; i < 6; i++)
        model_append(model, i % 2, payload_len);
    while (bucket_run_segments(model->run) < 3)
        model_append(model, FILLER, LARGE_BYTES);
    let_pass(model->run, QUIET_NS);
    ck_assert_uint_eq(run_file_count(runs_of(model)->list), 1);
    return model;
}

static const struct run_file *file_of(const struct model *model)
{
    return run_file_at(runs_of(model)->list, 0);
}

struct outcome {
    enum err err;
    uint64_t cost_bytes, operations;
};

/* Erases the versions `from` and `from` + 1 of the first `streams` streams from that file. The
 * outcome counts the disk's writes and syncs as operations. */
static struct outcome erase(struct model *model, uint32_t streams, uint64_t from)
{
    struct mem_disk *mem = model->run->mem;
    struct erasures waiting = {0};
    struct run_erasures batch = {0};
    for (uint32_t i = 0; i < 2 * streams; i++)
        erasures_add(&waiting, 0, span_str(model->streams[i / 2].name), from + (i % 2));
    for (size_t at = 0; run_erasures_take(&batch, &model->run->bucket->salt, &waiting, &at);)
        continue;
    const uint64_t ops = mem->ops;
    const int files_open = mem->files_open;
    const enum err err = run_erase(&mem->disk, file_of(model), &batch);
    const struct outcome outcome = {err, batch.cost_bytes, mem->ops - ops};
    ck_assert_int_eq(mem->files_open, files_open);
    run_erasures_clear(&batch);
    ck_assert(batch.cost_bytes == 0 && erasures_count(&batch.set) == 0);
    erasures_clear(&waiting);
    return outcome;
}

static void check_intact_and_durable(const struct model *model)
{
    struct mem_disk *after = mem_disk_crash(model->run->mem, 0);
    const struct run_file *file = file_of(model);
    uint64_t hash = 0;
    ck_assert_int_eq(run_file_check(&after->disk, file, 1U << 20, &hash), ERR_OK);
    ck_assert_uint_eq(mem_disk_hash(after, file->path), mem_disk_hash(model->run->mem, file->path));
    mem_disk_free(after);
}

/* The two slots share a page. Streams 2 and 3 have none. */
START_TEST(only_the_slots_with_erased_events_are_written_and_each_once)
{
    struct model *model = with_run(SMALL_BYTES);
    struct outcome outcome = erase(model, 4, 3);
    ck_assert(outcome.err == ERR_OK && outcome.operations == 0);
    ck_assert_uint_eq(outcome.cost_bytes, FORMAT_BLOCK);
    for (unsigned time = 0; time < 2; time++) {
        outcome = erase(model, 4, 1);
        ck_assert_int_eq(outcome.err, ERR_OK);
        ck_assert_uint_eq(outcome.operations, 2 + 1);
        ck_assert_uint_eq(outcome.cost_bytes, FORMAT_BLOCK);
        for (uint32_t i = 0; i < 6; i++)
            ck_assert(is_in_runs(model, i % 2, i / 2) == (i < 2));
        check_intact_and_durable(model);
    }
    model_free(model);
}
END_TEST

/* An emptied event is longer than one of a single byte, so the slot drops all of its copies. The
 * stream still reads as three events ("eee"), because only the run was erased. */
START_TEST(a_slot_that_would_grow_leaves_its_events_to_the_segments)
{
    struct model *model = with_run(1);
    for (unsigned time = 0; time < 2; time++) {
        const struct outcome outcome = erase(model, 1, 0);
        ck_assert(outcome.err == ERR_OK && outcome.operations == 2);
        check_intact_and_durable(model);
    }
    restart(model->run);
    check_stream(model->run, "s0", 0, "eee");
    model_free(model);
}
END_TEST

START_TEST(each_failed_read_or_write_is_reported)
{
    struct model *model = with_run(SMALL_BYTES);
    struct bucket_run *run = model->run;
    for (uint64_t n = 1; n <= 4; n++) {
        run->fail_read_at = run->reads + n;
        ck_assert_int_ne(erase(model, 2, 0).err, ERR_OK);
    }
    run->mem->fail_with = ERR_IO;
    for (uint64_t n = 1; n <= 3; n++) {
        run->mem->fail_at = run->mem->ops + n;
        ck_assert_int_eq(erase(model, 2, 0).err, ERR_IO);
    }
    model_free(model);
}
END_TEST

/* If the trimmed events left the log first, nobody could find them in the run afterwards. The run
 * here is corrupt, so it can't be rewritten, and its file can't be removed either. */
START_TEST(trimmed_events_stay_in_the_log_while_a_run_cannot_lose_them)
{
    struct model *model = with_run(SMALL_BYTES);
    struct bucket_run *run = model->run;
    const struct buf *bytes = mem_disk_bytes(run->mem, file_of(model)->path);
    char text[MARK_LEN];
    const struct span mark = mark_of(0, text);
    model_trim(model, 0, 3);
    model_trim(model, 1, 3);
    uint8_t *found = memmem(bytes->ptr, bytes->len, mark.ptr, mark.len);
    ck_assert_ptr_nonnull(found);
    found[mark.len] ^= 1;
    run->no_unlink_in = RUNS_DIR;
    let_pass(run, WITHIN_NS);
    ck_assert(is_in_runs(model, 0, 0) && is_on_disk(run, 0));
    run->no_unlink_in = NULL;
    let_pass(run, 10 * QUIET_NS);
    ck_assert(!is_in_runs(model, 0, 0) && !is_on_disk(run, 0));
    model_free(model);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("run_erase");
    tcase_add_test(tcase, only_the_slots_with_erased_events_are_written_and_each_once);
    tcase_add_test(tcase, a_slot_that_would_grow_leaves_its_events_to_the_segments);
    tcase_add_test(tcase, each_failed_read_or_write_is_reported);
    tcase_add_test(tcase, trimmed_events_stay_in_the_log_while_a_run_cannot_lose_them);
    return run_case(tcase);
}
