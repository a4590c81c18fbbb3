/* Tests sorted runs under faults: power cuts and errors at each disk operation, corruption, and a
 * full disk. Runs are derived copies of sealed segments, merged as in an LSM tree, and split into
 * files by the streams' hashes. An *output* is the run that an unfinished merge writes; a *small*
 * merge covers new segments, and a *large* one only runs. No fault may cost an event, or keep
 * deleted content in a run.
 *
 * model_fill appends to 24 streams until the log has so many segments, and model_check compares all
 * streams with a model. Merges and compactions are over after QUIET_NS, which model_check_merged
 * asserts. is_in_runs and is_on_disk search the runs, or the segments, for an event's payload.
 *
 * A bucket is one log, in files called segments. runs_end is the first segment that no complete run
 * covers, and run_hash_end tells how far an output has come. model_erase(model, stream, version)
 * erases an event, and model_trim moves a stream's first version. Setting `merge_retry.due_ns` to
 * UINT64_MAX pauses merges. `crash_at` and `fail_at` number a disk operation, and the seed of
 * mem_disk_crash chooses which unsynced writes survive: none for 0. */
#include "tests/unit/bucketd/runs_model.h"
#include "tests/unit/run.h"

/* Opens a copy of the model on another disk, which it takes over. */
static struct model *model_on(const struct model *model, struct mem_disk *mem,
                              enum run_content content)
{
    struct model *copy = malloc(sizeof *copy);
    ck_assert_ptr_nonnull(copy);
    *copy = *model;
    model_open(copy, bucket_run_on(mem), content);
    copy->run->appended = model->run->appended;
    return copy;
}

static void model_free_crashed(struct model *model)
{
    free_crashed(model->run);
    free(model);
}

/* Makes runs of 6 and 2 segments, and two more segments, so that the next merge takes all. Merges
 * are then paused. */
static struct model *before_a_wide_merge(void)
{
    struct model *model = model_new(RUN_CONTENT_EVENTS);
    for (uint64_t segments = 2; segments <= 9; segments++) {
        model_fill(model, segments);
        let_pass(model->run, QUIET_NS);
    }
    model->run->bucket->run_jobs.scheduler.merge_retry.due_ns = UINT64_MAX;
    model_fill(model, 11);
    ck_assert(runs_of(model)->count == 2 && stats_of(model->run).uncovered_segments == 2);
    return model;
}

/* At one byte a second, the merge rests for hours after its first piece. */
START_TEST(a_compaction_keeps_what_a_merge_has_written)
{
    struct model *model = model_new(RUN_CONTENT_NONE);
    model_fill(model, 8);
    model->run->config.merge_bytes_per_s = 1;
    model_restart(model, RUN_CONTENT_EVENTS);
    model_erase(model, 0, 0);
    ck_assert_ptr_nonnull(model->run->bucket->run_jobs.merge);
    ck_assert(!runs_have_files(runs_of(model)));
    let_pass(model->run, WITHIN_NS);
    ck_assert_uint_eq(stats_of(model->run).erasures_waiting, 0);
    ck_assert(runs_have_files(runs_of(model)) && !is_in_runs(model, 0, 0));
    model_check(model);
    model_free(model);
}
END_TEST

/* Erasures never stop, and rounds of compaction are so slow that they leave no gap. */
START_TEST(merges_go_on_between_rounds)
{
    struct model *model = model_new(RUN_CONTENT_NONE);
    struct bucket_run *run = model->run;
    model_fill(model, 8);
    run->config.run_file_bytes = 32U << 10;
    run->config.merge_bytes_per_s = 16U << 10;
    run->config.erase_bytes_per_s = 64U << 10;
    model_restart(model, RUN_CONTENT_EVENTS);
    for (uint32_t i = 0; runs_end(runs_of(model)) < 7; i++) {
        ck_assert_uint_lt(i, 200);
        run->event_ms = run->clock_ms + (run->now_ns / NS_PER_MS);
        model_append(model, i % MODEL_STREAMS, SMALL_BYTES);
        model_erase(model, i % MODEL_STREAMS, i / MODEL_STREAMS);
        let_pass(run, WITHIN_NS / 4);
    }
    model_check(model);
    model_free(model);
}
END_TEST

/* The merge must never need half as much space again as its result. */
START_TEST(a_merge_replaces_its_inputs_file_by_file)
{
    struct model *model = before_a_wide_merge();
    struct bucket_run *run = model->run;
    uint64_t most = 0;
    run->bucket->run_jobs.scheduler.merge_retry.due_ns = 0;
    while (runs_of(model)->count > 1) {
        let_pass(run, 100000);
        most = max_u64(most, run_dir_of(run->mem, (struct span){0}).bytes);
        model_check(model);
    }
    let_pass(run, QUIET_NS);
    model_check_merged(model);
    ck_assert_uint_lt(most, stats_of(run).run_bytes * 3 / 2);
    model_free(model);
}
END_TEST

/* No cut costs a run that was complete, or a file that the merge had finished. */
START_TEST(a_power_cut_at_each_operation_of_a_merge)
{
    struct model *model = before_a_wide_merge();
    unsigned resumed = 0;
    for (uint64_t at = 1;; at++) {
        struct model *cut = model_on(model, mem_disk_copy(model->run->mem), RUN_CONTENT_EVENTS);
        cut->run->mem->crash_at = cut->run->mem->ops + at;
        let_pass(cut->run, QUIET_NS);
        const bool has_crashed = cut->run->mem->crashed;
        const uint64_t reached = run_hash_end(runs_of(cut)->outputs);
        struct model *after =
            model_on(model, mem_disk_crash(cut->run->mem, at), RUN_CONTENT_EVENTS);
        const struct runs *runs = runs_of(after);
        ck_assert_uint_ge(runs_end(runs), 8);
        ck_assert(runs_end(runs) == 10 || run_hash_end(runs->outputs) >= reached);
        resumed += runs->output_count;
        model_check(after);
        let_pass(after->run, QUIET_NS);
        model_check_merged(after);
        model_check(after);
        ck_assert_uint_eq(stats_of(after->run).runs_damaged, 0);
        model_free(after);
        model_free_crashed(cut);
        if (!has_crashed)
            break;
    }
    ck_assert_uint_gt(resumed, 20);
    model_free(model);
}
END_TEST

/* Once the bucket has noted the erasure as done, no power cut brings the content back. */
START_TEST(a_fault_at_each_operation_of_an_erasure)
{
    struct model *model = model_new(RUN_CONTENT_EVENTS);
    model_fill(model, 5);
    let_pass(model->run, QUIET_NS);
    model_erase(model, 4, 0);
    for (uint64_t at = 1, ops = 1; at <= ops; at++) {
        struct model *hit = model_on(model, mem_disk_copy(model->run->mem), RUN_CONTENT_EVENTS);
        struct mem_disk *mem = hit->run->mem;
        const uint64_t before = mem->ops;
        *(_i == 0 ? &mem->crash_at : &mem->fail_at) = before + at;
        mem->fail_with = ERR_IO;
        mem->fail_drops = true;
        for (unsigned step = 0; step < 1000 && !mem->fatal; step++)
            let_pass(hit->run, QUIET_NS / 1000);
        ops = max_u64(ops, mem->ops - before + mem->crashed);
        struct model *after = model_on(model, mem_disk_crash(mem, at % 3 * at), RUN_CONTENT_EVENTS);
        ck_assert(stats_of(after->run).erasures_waiting > 0 || !is_in_runs(after, 4, 0));
        model_check(after);
        let_pass(after->run, QUIET_NS);
        ck_assert(stats_of(after->run).erasures_waiting == 0 && !is_in_runs(after, 4, 0));
        model_check_merged(after);
        model_free(after);
        model_free_crashed(hit);
    }
    model_free(model);
}
END_TEST

/* A run that can't be read may have the content. */
START_TEST(an_erasure_waits_for_a_damaged_run_that_cannot_be_removed)
{
    struct model *model = model_new(RUN_CONTENT_EVENTS);
    model_fill(model, 5);
    let_pass(model->run, QUIET_NS);
    model_erase(model, 4, 0);
    const struct run *first = runs_of(model)->list;
    for (size_t k = 0; k < run_file_count(first); k++)
        mem_disk_resize(model->run->mem, run_file_at(first, k)->path, 1);
    model->run->no_unlink_in = RUNS_DIR;
    let_pass(model->run, QUIET_NS);
    ck_assert_uint_eq(stats_of(model->run).erasures_waiting, 1);
    model->run->no_unlink_in = NULL;
    let_pass(model->run, 5 * QUIET_NS);
    ck_assert(stats_of(model->run).erasures_waiting == 0 && !is_in_runs(model, 4, 0));
    model_check(model);
    model_free(model);
}
END_TEST

static void hold_merges(struct model *model, bool are_held)
{
    model->run->bucket->run_jobs.scheduler.merge_retry.due_ns = are_held ? UINT64_MAX : 0;
}

/* Lets merges go on until there are so many outputs, and the newest one has so many files. */
static void merge_until(struct model *model, uint32_t outputs, size_t files, bool is_large)
{
    const struct runs *runs = runs_of(model);
    hold_merges(model, false);
    for (unsigned step = 0;
         runs->output_count != outputs || run_file_count(&runs->outputs[outputs - 1]) < files ||
         (runs_merged_segments(runs) == 0) != is_large;
         step++) {
        ck_assert_uint_lt(step, 100000);
        let_pass(model->run, 10000);
        runs_check_invariants(runs);
    }
    hold_merges(model, true);
}

/* Pauses an unfinished large merge. After it lie a complete run and an unfinished small merge. */
static struct model *amid_two_merges(void)
{
    struct model *model = model_new(RUN_CONTENT_EVENTS);
    const struct runs *runs = runs_of(model);
    hold_merges(model, true);
    model_fill(model, 25);
    merge_until(model, 1, 3, true);
    model_fill(model, bucket_run_segments(model->run) + 9);
    while (runs_end(runs) < runs->outputs[0].to + 3) {
        hold_merges(model, false);
        let_pass(model->run, 10000);
    }
    merge_until(model, 2, 1, false);
    return model;
}

START_TEST(small_merges_go_on_during_a_large_one_and_through_a_start)
{
    struct model *model = amid_two_merges();
    const uint64_t end = runs_end(runs_of(model)), bytes = runs_of(model)->bytes;
    model_check(model);
    restart(model->run);
    const struct runs *runs = runs_of(model);
    ck_assert(runs->output_count == 2 && runs_end(runs) == end && runs->bytes == bytes);
    while (stats_of(model->run).merging_segments > 0) {
        runs_check_invariants(runs);
        model_check(model);
        let_pass(model->run, 4 * NS_PER_MS);
    }
    let_pass(model->run, QUIET_NS);
    model_check_merged(model);
    ck_assert_uint_eq(stats_of(model->run).runs_damaged, 0);
    model_free(model);
}
END_TEST

START_TEST(any_file_of_two_merges_may_be_lost)
{
    struct model *model = amid_two_merges();
    for (uint32_t i = 0; i < runs_any_count(runs_of(model)); i++) {
        const struct run *run = runs_any(runs_of(model), i);
        for (size_t k = 0; k < run_file_count(run); k++) {
            struct mem_disk *mem = mem_disk_copy(model->run->mem);
            ck_assert_int_eq(mem->disk.ops->unlink(&mem->disk, run_file_at(run, k)->path), ERR_OK);
            struct model *after = model_on(model, mem, RUN_CONTENT_EVENTS);
            runs_check_invariants(runs_of(after));
            model_check(after);
            let_pass(after->run, QUIET_NS);
            model_check_merged(after);
            model_check(after);
            model_free(after);
        }
    }
    model_free(model);
}
END_TEST

START_TEST(a_power_cut_at_each_operation_of_two_merges)
{
    struct model *model = amid_two_merges();
    for (uint64_t at = 1, end = 0; end == 0; at += 1 + at / 64) {
        struct model *cut = model_on(model, mem_disk_copy(model->run->mem), RUN_CONTENT_EVENTS);
        cut->run->mem->crash_at = cut->run->mem->ops + at;
        let_pass(cut->run, QUIET_NS);
        end = !cut->run->mem->crashed;
        struct model *after =
            model_on(model, mem_disk_crash(cut->run->mem, at), RUN_CONTENT_EVENTS);
        runs_check_invariants(runs_of(after));
        ck_assert_uint_ge(runs_end(runs_of(after)), runs_end(runs_of(cut)));
        model_check(after);
        ck_assert_uint_eq(stats_of(after->run).runs_damaged, 0);
        model_free(after);
        model_free_crashed(cut);
    }
    model_free(model);
}
END_TEST

/* The failure of a run behind a large merge must not spare what that merge has written. */
START_TEST(an_erasure_reaches_every_output_whichever_run_fails)
{
    struct model *model = amid_two_merges();
    const struct runs *runs = runs_of(model);
    uint32_t i = 0;
    while (run_hash(&runs->segments->salt, 0, span_str(model->streams[i].name)) >=
           run_hash_end(runs->outputs))
        ck_assert_uint_lt(++i, MODEL_STREAMS);
    for (uint64_t version = 0; version < model->streams[i].next; version++)
        model_erase(model, i, version);
    const struct run *behind = &runs->list[runs_find(runs, runs->outputs[0].to)];
    for (size_t k = 0; _i == 1 && k < run_file_count(behind); k++)
        mem_disk_resize(model->run->mem, run_file_at(behind, k)->path, 1);
    let_pass(model->run, 5 * QUIET_NS);
    runs_check_invariants(runs);
    ck_assert(stats_of(model->run).erasures_waiting == 0 && runs->output_count > 0);
    ck_assert_uint_eq(stats_of(model->run).runs_damaged, _i == 1);
    for (uint64_t version = 0; version < model->streams[i].next; version++)
        ck_assert(!is_in_runs(model, i, version));
    model_check(model);
    model_free(model);
}
END_TEST

START_TEST(a_full_disk_ends_all_merges)
{
    struct model *model = amid_two_merges();
    struct bucket_run *run = model->run;
    hold_merges(model, false);
    ck_assert(scheduler_make_room(&run->bucket->run_jobs.scheduler));
    run->mem->capacity = 1;
    let_pass(run, QUIET_NS);
    runs_check_invariants(runs_of(model));
    ck_assert_uint_eq(run_dir_of(run->mem, (struct span){0}).files, 0);
    run->mem->capacity = 0;
    let_pass(run, 2 * QUIET_NS);
    model_check_merged(model);
    model_check(model);
    model_free(model);
}
END_TEST

/* Asserts that no run has a trimmed event that the segments have lost. No later erasure could find
 * it there. */
static void check_runs_follow_log(const struct model *model)
{
    for (uint32_t i = 0; i < MODEL_STREAMS; i++) {
        for (uint64_t version = 0; version < model->streams[i].first; version++)
            ck_assert(is_on_disk(model->run, model->streams[i].ids[version]) ||
                      !is_in_runs(model, i, version));
    }
}

/* Trims all of segment 0. That is too little for the runs to be merged anew. */
static struct model *with_trimmed_segment(void)
{
    struct model *model = model_new(RUN_CONTENT_EVENTS);
    model_fill(model, 2);
    const uint32_t count = model->run->appended;
    model_fill(model, 11);
    let_pass(model->run, QUIET_NS);
    for (uint32_t i = 0; i < count; i++)
        model_trim(model, i, 1);
    ck_assert(is_in_runs(model, 0, 0));
    return model;
}

START_TEST(trimmed_content_leaves_the_runs_in_place)
{
    struct model *model = with_trimmed_segment();
    const uint64_t merged = stats_of(model->run).merged_bytes;
    let_pass(model->run, QUIET_NS);
    ck_assert(!is_on_disk(model->run, model->streams[0].ids[0]));
    check_runs_follow_log(model);
    ck_assert_uint_eq(stats_of(model->run).merged_bytes, merged);
    restart(model->run);
    ck_assert_uint_ge(runs_end(runs_of(model)), 10);
    model_check(model);
    model_free(model);
}
END_TEST

/* `trim_bytes` is what rewriting single slots has cost this compaction. Beyond the cost of a
 * rebuild, the runs are dropped instead. */
START_TEST(runs_are_built_anew_where_that_is_cheaper)
{
    struct model *model = with_trimmed_segment();
    const uint64_t merged = stats_of(model->run).merged_bytes;
    model->run->bucket->run_jobs.trim_bytes = 3 * stats_of(model->run).run_bytes;
    let_pass(model->run, QUIET_NS);
    check_runs_follow_log(model);
    ck_assert_uint_gt(stats_of(model->run).merged_bytes, merged);
    model_check_merged(model);
    model_check(model);
    model_free(model);
}
END_TEST

START_TEST(a_fault_at_each_operation_of_a_trim)
{
    struct model *model = with_trimmed_segment();
    for (uint64_t at = 1, ops = 1; at <= ops; at++) {
        struct model *hit = model_on(model, mem_disk_copy(model->run->mem), RUN_CONTENT_EVENTS);
        struct mem_disk *mem = hit->run->mem;
        const uint64_t before = mem->ops;
        *(_i == 0 ? &mem->crash_at : &mem->fail_at) = before + at;
        mem->fail_with = ERR_IO;
        mem->fail_drops = true;
        for (unsigned step = 0; step < 1000 && !mem->fatal; step++)
            let_pass(hit->run, QUIET_NS / 1000);
        ops = max_u64(ops, mem->ops - before + mem->crashed);
        struct model *after = model_on(model, mem_disk_crash(mem, at % 3 * at), RUN_CONTENT_EVENTS);
        check_runs_follow_log(after);
        let_pass(after->run, QUIET_NS);
        ck_assert(!is_in_runs(after, 0, 0));
        model_check(after);
        model_free(after);
        model_free_crashed(hit);
    }
    model_free(model);
}
END_TEST

/* After a kill, the first compaction meets segments whose indexes of event types (names) are still
 * to be built. `building` keeps that job from starting. Once the compacted segment waits for its
 * other index files (`sealing`), the job must not take it. */
START_TEST(no_index_of_names_is_built_before_the_others)
{
    struct model *model = with_trimmed_segment();
    struct bucket_run *run = model->run;
    struct segments *segments = &run->bucket->segments;
    segments->building = true;
    while (run->bucket->reclaim.segments == 0) {
        building_want_all(segments, &segments->list[0]);
        const uint64_t next = bucket_turn(run->bucket);
        if (run->bucket->reclaim.segments == 0 && !mem_disk_run_job(run->mem, 0))
            run->now_ns = max_u64(next, run->now_ns + 1);
    }
    segments->building = false;
    building_turn(segments);
    ck_assert(segments->list[0].sealing);
    ck_assert(!segments->building || run->mem->jobs[run->mem->jobs_count - 1]->segment != 0);
    let_pass(run, QUIET_NS);
    ck_assert_ptr_nonnull(mem_disk_bytes(run->mem, "segments/0000000000/" INDEX_NAMES_FILE));
    model_free(model);
}
END_TEST

/* A start, a read or the scrubber finds it. The padding before the file's directory is never
 * read. */
START_TEST(corruption_anywhere_is_found_and_costs_no_event)
{
    struct model *model = model_new(RUN_CONTENT_EVENTS);
    model_fill(model, 3);
    let_pass(model->run, QUIET_NS);
    const struct run_file *file = run_file_at(runs_of(model)->list, 0);
    const uint64_t offsets[] = {0,
                                offsetof(struct run_header, chain),
                                sizeof file->header,
                                sizeof file->header + 100,
                                file->header.directory + 9,
                                run_file_bytes(file) - 1};
    for (unsigned i = 0; i < sizeof offsets / sizeof *offsets; i++) {
        struct mem_disk *mem = mem_disk_copy(model->run->mem);
        mem_disk_bytes(mem, file->path)->ptr[offsets[i]] ^= 1;
        struct bucket_run *run = bucket_run_on(mem);
        struct model damaged = *model;
        run->config.scrub_bytes_per_s = _i == 1 ? 1U << 30 : 0;
        model_open(&damaged, run, RUN_CONTENT_EVENTS);
        if (_i == 0)
            model_check(&damaged);
        let_pass(run, QUIET_NS);
        ck_assert_uint_eq(stats_of(run).runs_damaged, 1);
        model_check_merged(&damaged);
        model_check(&damaged);
        ck_assert_uint_eq(stats_of(run).runs_damaged, 1);
        bucket_run_free(run);
    }
    model_free(model);
}
END_TEST

/* Runs have other events if somebody has put the segments of an older copy back, and the log has
 * gone on. */
START_TEST(runs_of_other_events_are_not_taken)
{
    struct model *model = model_new(RUN_CONTENT_EVENTS);
    model_append(model, 0, SMALL_BYTES);
    struct model *other = model_on(model, mem_disk_copy(model->run->mem), RUN_CONTENT_EVENTS);
    other->run->appended += 1000;
    struct model *both[] = {model, other};
    for (unsigned i = 0; i < 2; i++) {
        model_fill(both[i], 3);
        let_pass(both[i]->run, QUIET_NS);
    }
    const char *path = run_file_at(runs_of(model)->list, 0)->path;
    const struct buf *theirs = mem_disk_bytes(other->run->mem, path);
    mem_disk_resize(model->run->mem, path, theirs->len);
    memcpy(mem_disk_bytes(model->run->mem, path)->ptr, theirs->ptr, theirs->len);
    restart(model->run);
    ck_assert_uint_eq(runs_of(model)->count, 0);
    model_check(model);
    model_free(other);
    model_free(model);
}
END_TEST

START_TEST(a_damaged_segment_keeps_no_other_event_out_of_runs)
{
    struct model *model = model_new(RUN_CONTENT_NONE);
    char text[MARK_LEN];
    model_fill(model, 5);
    const struct span mark = mark_of(model->streams[0].ids[0], text);
    struct buf *bytes = mem_disk_bytes(model->run->mem, "segments/0000000000/data.evts");
    *(uint8_t *)memmem(bytes->ptr, bytes->len, mark.ptr, mark.len) ^= 1;
    mem_disk_bytes(model->run->mem, "segments/0000000002/stream.sidx")->ptr[FORMAT_BLOCK] ^= 1;
    model_restart(model, RUN_CONTENT_EVENTS);
    let_pass(model->run, QUIET_NS);
    model_check_merged(model);
    ck_assert_int_eq(bucket_run_scan(model->run, 0, "s0", 0, false, 1).err, ERR_READ);
    for (uint32_t i = 0; i < MODEL_STREAMS; i++)
        model_check_range(model, i, i == 0, false, MODEL_VERSIONS);
    model_free(model);
}
END_TEST

/* Case 0 lets no time pass in which the bucket could check the free space. Both buckets get 200,000
 * bytes beyond their other files, of which the runs take a part at first. */
START_TEST(runs_cost_no_append_its_room)
{
    uint64_t stored[2];
    for (unsigned has_runs = 0; has_runs < 2; has_runs++) {
        struct model *model = model_new(has_runs ? RUN_CONTENT_EVENTS : RUN_CONTENT_NONE);
        struct bucket_run *run = model->run;
        model_fill(model, 9);
        let_pass(run, QUIET_NS);
        const uint64_t run_bytes = stats_of(run).run_bytes;
        ck_assert((run_bytes > 0) == has_runs);
        run->mem->capacity = UINT32_MAX;
        run->mem->capacity -= run->disk_ops.room(&run->mem->disk) - (has_runs ? 0 : 200000);
        run->mem->capacity += has_runs ? 200000 - run_bytes : 0;
        for (uint32_t i = 0; model_try(model, i % MODEL_STREAMS, 600); i++)
            let_pass(run, _i == 0 ? 0 : WITHIN_NS / 8);
        ck_assert_uint_eq(run_dir_of(run->mem, (struct span){0}).files, 0);
        stored[has_runs] = stats_of(run).events;
        model_check(model);
        run->mem->capacity = 0;
        let_pass(run, 5 * QUIET_NS);
        ck_assert((stats_of(run).runs > 0) == has_runs);
        model_free(model);
    }
    ck_assert_uint_ge(stored[1], stored[0]);
}
END_TEST

/* Another bucket may need the room, and has no way to tell this one. The bucket checks the free
 * space each second. */
START_TEST(an_idle_bucket_gives_up_its_runs_on_a_disk_that_fills)
{
    struct model *model = model_new(RUN_CONTENT_EVENTS);
    struct bucket_run *run = model->run;
    model_fill(model, 9);
    let_pass(run, QUIET_NS);
    run->mem->capacity = UINT32_MAX;
    run->mem->capacity -= run->disk_ops.room(&run->mem->disk) - run->config.run_file_bytes;
    const uint64_t merged = stats_of(run).merged_bytes;
    let_pass(run, 1100 * NS_PER_MS);
    ck_assert_uint_eq(run_dir_of(run->mem, (struct span){0}).files, 0);
    let_pass(run, 100 * WITHIN_NS);
    ck_assert(stats_of(run).merging_lacks_room && stats_of(run).merged_bytes == merged);
    model_check(model);
    model_free(model);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("runs_fault");
    tcase_add_test(tcase, a_compaction_keeps_what_a_merge_has_written);
    tcase_add_test(tcase, merges_go_on_between_rounds);
    tcase_add_test(tcase, a_merge_replaces_its_inputs_file_by_file);
    SLOW(tcase_add_test(tcase, a_power_cut_at_each_operation_of_a_merge));
    SLOW(tcase_add_loop_test(tcase, a_fault_at_each_operation_of_an_erasure, 0, 2));
    tcase_add_test(tcase, an_erasure_waits_for_a_damaged_run_that_cannot_be_removed);
    tcase_add_test(tcase, small_merges_go_on_during_a_large_one_and_through_a_start);
    SLOW(tcase_add_test(tcase, any_file_of_two_merges_may_be_lost));
    SLOW(tcase_add_test(tcase, a_power_cut_at_each_operation_of_two_merges));
    tcase_add_loop_test(tcase, an_erasure_reaches_every_output_whichever_run_fails, 0, 2);
    SLOW(tcase_add_test(tcase, a_full_disk_ends_all_merges));
    tcase_add_test(tcase, trimmed_content_leaves_the_runs_in_place);
    tcase_add_test(tcase, runs_are_built_anew_where_that_is_cheaper);
    SLOW(tcase_add_loop_test(tcase, a_fault_at_each_operation_of_a_trim, 0, 2));
    tcase_add_test(tcase, no_index_of_names_is_built_before_the_others);
    tcase_add_loop_test(tcase, corruption_anywhere_is_found_and_costs_no_event, 0, 2);
    tcase_add_test(tcase, runs_of_other_events_are_not_taken);
    tcase_add_test(tcase, a_damaged_segment_keeps_no_other_event_out_of_runs);
    tcase_add_loop_test(tcase, runs_cost_no_append_its_room, 0, 2);
    tcase_add_test(tcase, an_idle_bucket_gives_up_its_runs_on_a_disk_that_fills);
    return run_case(tcase);
}
