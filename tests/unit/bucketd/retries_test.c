/* Tests that a bucket's failed background work is retried with backoff, warns rarely, and blocks no
 * later work for good. That work writes the files that are derived from the log: indexes, their
 * summaries, snapshots, sorted runs and lookup tables; it also compacts segments.
 *
 * The bucket runs on a disk in memory, in virtual time. `no_room_in` makes new files under a path
 * prefix fail for lack of space. model_fill appends to 24 streams until the log has so many
 * segments, model_check compares all streams with a model, and model_check_merged asserts that
 * merges have caught up.
 *
 * A bucket is one log, in files called segments. A pause between tries starts at 0.1 s, and doubles
 * up to ten minutes (RETRY_PAUSE_NS_MAX). A warning comes with the first failure, and then with
 * each longest pause. Sorted runs are copies of segments, ordered by stream, and lookup tables find
 * event ids; both are removed when the disk needs their space. Without faults, all work is over
 * after QUIET_NS. model_erase(model, stream, version) erases an event, whose payload is_on_disk
 * seeks in the segments, and is_in_runs in the runs. */
#include "tests/unit/bucketd/runs_model.h"
#include "tests/unit/run.h"

#define SECOND_NS (1000 * NS_PER_MS)
#define FAULT_NS  (5 * SECOND_NS)
#define SEGMENT_1 "segments/0000000001/"

struct warnings {
    const char *about; /* Only lines with this text count. */
    unsigned count;
    char last[512];
};

static void count_warning(void *ctx, enum log_level level, const char *line)
{
    struct warnings *warnings = ctx;
    if (level < LOG_WARN || strstr(line, warnings->about) == NULL)
        return;
    warnings->count++;
    (void)snprintf(warnings->last, sizeof warnings->last, "%s", line);
}

static void watch_warnings(struct bucket_run *run, struct warnings *warnings)
{
    *warnings = (struct warnings){.about = ""};
    run->mem->log.sink = count_warning;
    run->mem->log.sink_ctx = warnings;
}

/* Each sealed segment also gets a snapshot of the consumer groups. */
static struct model *model_with_snapshots(void)
{
    struct model *model = model_new(RUN_CONTENT_EVENTS);
    restart(model->run);
    let_pass(model->run, QUIET_NS);
    return model;
}

static bool has_file(const struct model *model, const char *path)
{
    return mem_disk_bytes(model->run->mem, path) != NULL;
}

/* Asserts that each sealed segment has its index, its file of event types (names) and its snapshot,
 * that the summaries and tables cover them, and that no job awaits a retry. */
static void check_all_is_derived(struct model *model)
{
    const struct segments *segments = &model->run->bucket->segments;
    for (uint32_t i = 0; i + 1 < segments->count; i++) {
        const struct index *index = segments->list[i].index;
        char dir[32], path[64];
        ck_assert(index == NULL || index_in_files(index));
        (void)snprintf(path, sizeof path, "%s/" INDEX_NAMES_FILE, wal_segment_dir(i, dir));
        ck_assert_msg(has_file(model, path), "%s is missing", path);
        (void)snprintf(path, sizeof path, "%s/groups", dir);
        ck_assert_msg(has_file(model, path), "%s is missing", path);
    }
    for (uint32_t i = 0; i < (segments->count - 1) / INDEX_SUMMARY_SEGMENTS; i++)
        ck_assert(i < segments->summaries_len && segments->summaries[i].index != NULL);
    ck_assert_uint_le(stats_of(model->run).segments_without_ids, 1);
    ck_assert(!env_has_failed_jobs(model->run->bucket->env));
    model_check_merged(model);
    model_check(model);
}

static const struct {
    const char *path, *warning;
    uint64_t segments;
} refused[] = {
    {SEGMENT_1 "stream", "index.not_written", 7},
    {SEGMENT_1 INDEX_NAMES_FILE, "names.not_written", 7},
    {SEGMENT_1 "groups", "groups.not_written", 7},
    {INDEX_SUMMARY_DIR, "summary.not_written", INDEX_SUMMARY_SEGMENTS + 2},
    {RUNS_DIR "/" RUN_NEW_NAME, "run.not_merged", 7},
    {TABLES_DIR "/ids", "table.not_merged", 7},
};
#define REFUSED_COUNT ((int)(sizeof refused / sizeof *refused))

/* No append follows the fault, so only the retry's own timer can bring the file. */
START_TEST(a_file_that_found_no_room_is_written_later_and_warns_once)
{
    struct model *model = model_with_snapshots();
    struct warnings warnings;
    watch_warnings(model->run, &warnings);
    model->run->no_room_in = refused[_i].path;
    model_fill(model, refused[_i].segments);
    let_pass(model->run, FAULT_NS);
    model_check(model);
    model->run->no_room_in = NULL;
    let_pass(model->run, FAULT_NS);
    check_all_is_derived(model);
    ck_assert_uint_eq(warnings.count, 1);
    ck_assert_ptr_nonnull(strstr(warnings.last, refused[_i].warning));
    model_free(model);
}
END_TEST

START_TEST(a_lasting_fault_costs_few_tries_and_keeps_warning)
{
    struct model *model = model_with_snapshots();
    struct warnings warnings;
    watch_warnings(model->run, &warnings);
    model->run->no_room_in = SEGMENT_1 "stream";
    model_fill(model, 3);
    const uint64_t syncs = model->run->mem->sync_count;
    let_pass(model->run, HOUR_NS);
    ck_assert_uint_lt(model->run->mem->sync_count - syncs, 100);
    ck_assert(warnings.count >= 4 && warnings.count <= 7);
    model->run->no_room_in = NULL;
    let_pass(model->run, RETRY_PAUSE_NS_MAX + QUIET_NS);
    check_all_is_derived(model);
    model_free(model);
}
END_TEST

/* A start can't write the older index at once, and a job takes over. */
START_TEST(an_index_that_a_start_could_not_write_is_written_later)
{
    struct model *model = model_with_snapshots();
    model->run->no_room_in = SEGMENT_1 "stream";
    model_fill(model, 7);
    restart(model->run);
    let_pass(model->run, FAULT_NS);
    ck_assert(!has_file(model, SEGMENT_1 "stream.sidx"));
    model->run->no_room_in = NULL;
    let_pass(model->run, FAULT_NS);
    check_all_is_derived(model);
    model_free(model);
}
END_TEST

/* Compaction may be what frees the room, so it must not wait for the index. */
START_TEST(a_segment_is_compacted_while_its_index_waits)
{
    struct model *model = model_new(RUN_CONTENT_EVENTS);
    model->run->no_room_in = "segments/0000000000/stream";
    model_fill(model, 5);
    model_erase(model, 0, 0);
    let_pass(model->run, FAULT_NS);
    ck_assert(!is_on_disk(model->run, model->streams[0].ids[0]));
    model->run->no_room_in = NULL;
    let_pass(model->run, FAULT_NS);
    ck_assert(!env_has_failed_jobs(model->run->bucket->env) && !is_in_runs(model, 0, 0));
    model_check_merged(model);
    model_check(model);
    model_free(model);
}
END_TEST

/* The sorted runs are removed to free space for the compaction, and stay away until it has
 * succeeded. */
START_TEST(a_compaction_is_retried_long_before_its_deadline)
{
    struct model *model = model_new(RUN_CONTENT_EVENTS);
    struct bucket_run *run = model->run;
    struct warnings warnings;
    run->config.erase_within_ns = 24 * HOUR_NS;
    restart(run);
    model_fill(model, 7);
    model_erase(model, 0, 0);
    watch_warnings(run, &warnings);
    run->no_room_in = "repair/";
    while (!stats_of(run).erasing_lacks_room)
        let_pass(run, SECOND_NS);
    let_pass(run, FAULT_NS);
    ck_assert(stats_of(run).runs == 0 && is_on_disk(run, model->streams[0].ids[0]));
    ck_assert_uint_eq(warnings.count, 3); /* the segment, the compaction, and the runs */
    run->no_room_in = NULL;
    let_pass(run, 2 * FAULT_NS);
    ck_assert(!is_on_disk(run, model->streams[0].ids[0]));
    model_check_merged(model);
    model_free(model);
}
END_TEST

/* The log may end the process because of the error. Otherwise all work must get done. */
START_TEST(any_one_operation_may_fail)
{
    unsigned survived = 0;
    for (uint64_t at = 1, ops = 1; at <= ops; at++) {
        struct model *model = model_with_snapshots();
        struct mem_disk *mem = model->run->mem;
        model_fill(model, 4);
        while (bucket_run_segments(model->run) == 4) {
            bucket_run_send(model->run, 0, "other", 600);
            while (bucket_turn(model->run->bucket) == 0 || bucket_run_segments(model->run) == 4) {
                if (!mem_disk_run_job(mem, 0))
                    break;
            }
        }
        const uint64_t before = mem->ops;
        mem->fail_at = before + at;
        mem->fail_with = _i == 0 ? ERR_FULL : ERR_IO;
        for (unsigned step = 0; step < 100 && !mem->fatal; step++)
            let_pass(model->run, QUIET_NS / 100);
        ops = max_u64(ops, mem->ops - before);
        mem->fail_at = 0;
        survived += !mem->fatal;
        if (mem->fatal) {
            free_crashed(model->run);
            free(model);
            continue;
        }
        check_all_is_derived(model);
        model_free(model);
    }
    ck_assert_uint_gt(survived, 40);
}
END_TEST

/* Two segments lose their data. The first run and the first table each end right before one. */
START_TEST(merges_go_past_a_lost_segment)
{
    struct model *model = model_new(RUN_CONTENT_EVENTS);
    struct bucket_run *run = model->run;
    struct disk *disk = &run->mem->disk;
    run->no_room_in = RUNS_DIR;
    model_fill(model, _i == 0 ? 8 : 24);
    for (unsigned segment = 3; segment <= 4; segment++) {
        char path[48];
        wal_data_path(segment, false, path);
        ck_assert_int_eq(disk->ops->unlink(disk, path), ERR_OK);
    }
    run->no_room_in = NULL;
    let_pass(run, FAULT_NS);
    model_check_merged(model);
    ck_assert_uint_le(stats_of(run).segments_without_ids, 1);
    model_free(model);
}
END_TEST

/* Runs with far more bytes than the log are usually full of trimmed events, and are rebuilt. Here
 * they have the only copy of the lost segments' events. */
START_TEST(a_run_that_is_larger_than_the_log_stays_if_the_log_has_lost_data)
{
    struct model *model = model_new(RUN_CONTENT_EVENTS);
    struct disk *disk = &model->run->mem->disk;
    model->run->config.segment_bytes = 128U << 10;
    restart(model->run);
    model_fill(model, 9);
    let_pass(model->run, QUIET_NS);
    bucket_run_close(model->run);
    for (unsigned segment = 0; segment < 7; segment++) {
        char path[48];
        wal_data_path(segment, false, path);
        ck_assert_int_eq(disk->ops->unlink(disk, path), ERR_OK);
    }
    bucket_run_open(model->run);
    let_pass(model->run, FAULT_NS);
    ck_assert_uint_gt(runs_of(model)->copied_bytes, 2 * wal_written_bytes(model->run->bucket->wal));
    ck_assert(is_in_runs(model, 0, 40) && !is_on_disk(model->run, model->streams[0].ids[40]));
    model_free(model);
}
END_TEST

/* The disk has enough bytes, so only the count of inodes tells that rebuilt files would be removed
 * again. */
START_TEST(without_inodes_the_files_are_removed_once_and_the_warning_says_why)
{
    struct model *model = model_new(RUN_CONTENT_EVENTS);
    struct bucket_run *run = model->run;
    struct warnings warnings;
    model_fill(model, 9);
    let_pass(run, QUIET_NS);
    const uint64_t merged = stats_of(run).merged_bytes;
    watch_warnings(run, &warnings);
    warnings.about = ".removed";
    run->mem->names_max = UINT32_MAX;
    run->mem->names_max -= run->disk_ops.inodes(&run->mem->disk);
    for (uint32_t i = 0; model_try(model, i % MODEL_STREAMS, 600); i++)
        let_pass(run, 100 * NS_PER_MS);
    ck_assert(stats_of(run).tables == 0 && stats_of(run).merged_bytes == merged);
    ck_assert(warnings.count == 1 && strstr(warnings.last, "inodes") != NULL);
    warnings.about = "";
    let_pass(run, FAULT_NS);
    ck_assert_uint_eq(warnings.count, 1);
    run->mem->names_max = 0;
    let_pass(run, FAULT_NS);
    ck_assert_uint_le(stats_of(run).segments_without_ids, 1);
    model_check_merged(model);
    model_check(model);
    model_free(model);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("retries");
    tcase_add_loop_test(tcase, a_file_that_found_no_room_is_written_later_and_warns_once, 0,
                        REFUSED_COUNT);
    tcase_add_test(tcase, a_lasting_fault_costs_few_tries_and_keeps_warning);
    tcase_add_test(tcase, an_index_that_a_start_could_not_write_is_written_later);
    tcase_add_test(tcase, a_segment_is_compacted_while_its_index_waits);
    tcase_add_test(tcase, a_compaction_is_retried_long_before_its_deadline);
    SLOW(tcase_add_loop_test(tcase, any_one_operation_may_fail, 0, 2));
    tcase_add_test(tcase, without_inodes_the_files_are_removed_once_and_the_warning_says_why);
    tcase_add_loop_test(tcase, merges_go_past_a_lost_segment, 0, 2);
    tcase_add_test(tcase, a_run_that_is_larger_than_the_log_stays_if_the_log_has_lost_data);
    return run_case(tcase);
}
