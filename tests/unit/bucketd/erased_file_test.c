/* Tests that a start believes segments/erased, the record of compaction's progress, only for the
 * log and the files that it was made for. Each test mixes the files of two copies of a bucket.
 * Erased content must stay hidden, must not count as gone while a file has it, and must then go.
 *
 * Each store starts with 30 events, with the ids 0 to 29, in the streams a, b and c by turns. A
 * *round* is one pass of compaction, which is over WITHIN_NS after an erasure. */
#include "tests/unit/bucketd/mishaps.h"
#include "tests/unit/bucketd/runs_model.h"
#include "tests/unit/run.h"

#define OLD_LEN (sizeof(struct erased_header) + sizeof(uint64_t))

static struct bucket_run *open_settled(enum run_content content)
{
    struct bucket_run *run = open_filled();
    run->config.run_content = content;
    restart(run);
    let_pass(run, QUIET_NS);
    return run;
}

/* Erases the first event of a stream, and returns the erasure's idx. */
static uint64_t erase_first(struct bucket_run *run, const char *stream)
{
    ck_assert_uint_eq(delete_in(run, stream, DELETION_EVENTS, 0), 1);
    return stats_of(run).commit_idx;
}

static bool a_file_has(struct bucket_run *run, uint32_t id)
{
    char text[MARK_LEN];
    return is_on_disk(run, id) || run_dir_of(run->mem, mark_of(id, text)).has_sought;
}

/* Restarts a bucket that has erased the first event of "a" at this idx, and still has it in a
 * segment. */
static void check_erased_again(struct bucket_run *run, uint64_t idx)
{
    restart(run);
    ck_assert(is_on_disk(run, 0));
    ck_assert_uint_lt(erased_idx_of(run), idx);
    check_stream(run, "a", 0, "xeeeeeeeee");
    let_pass(run, QUIET_NS);
    ck_assert(!a_file_has(run, 0));
    ck_assert_uint_ge(erased_idx_of(run), idx);
    restart(run);
    ck_assert_uint_ge(erased_idx_of(run), idx);
}

/* Version 0.6.0 wrote only the beginning of the file. */
START_TEST(a_file_from_after_the_compaction_is_not_believed)
{
    struct bucket_run *run = open_settled(_i % 2 ? RUN_CONTENT_EVENTS : RUN_CONTENT_NONE);
    const uint64_t idx = erase_first(run, "a");
    begin_segment(run);
    struct bucket_run *later = open_copy(run);
    let_pass(later, QUIET_NS);
    copy_file(run->mem, later->mem, ERASED_PATH);
    if (_i >= 2)
        mem_disk_resize(run->mem, ERASED_PATH, OLD_LEN);
    check_erased_again(run, idx);
    bucket_run_free(later);
    bucket_run_free(run);
}
END_TEST

/* The other copy has no deletion, or one that rewrites no segment. */
START_TEST(a_file_of_a_copy_that_went_on_by_itself_is_not_believed)
{
    struct bucket_run *run = open_settled(RUN_CONTENT_NONE);
    struct bucket_run *other = open_copy(run);
    other->appended += 1000;
    if (_i == 1)
        delete_in(other, "b", DELETION_BELOW, 1);
    for (unsigned i = 0; i < 3; i++)
        append(other, "filler");
    let_pass(other, QUIET_NS);
    const uint64_t idx = erase_first(run, "a");
    begin_segment(run);
    ck_assert(erased_idx_of(other) >= idx && stats_of(other).rewritten_segments == 0);
    copy_file(run->mem, other->mem, ERASED_PATH);
    check_erased_again(run, idx);
    bucket_run_free(other);
    bucket_run_free(run);
}
END_TEST

START_TEST(a_file_that_is_ahead_of_the_log_confirms_no_later_erasure)
{
    struct bucket_run *run = open_settled(RUN_CONTENT_NONE);
    struct bucket_run *later = open_copy(run);
    begin_segment(later);
    begin_segment(later);
    let_pass(later, QUIET_NS);
    copy_file(run->mem, later->mem, ERASED_PATH);
    restart(run);
    const uint64_t idx = erase_first(run, "a");
    ck_assert(erased_idx_of(later) >= idx && erased_idx_of(run) < idx);
    bucket_run_free(later);
    bucket_run_free(run);
}
END_TEST

/* The old data comes with its own index, without any, or after it was missing for a round. */
START_TEST(a_segment_from_before_the_compaction_is_erased_again)
{
    struct bucket_run *run = open_settled(RUN_CONTENT_EVENTS);
    struct mem_disk *before = mem_disk_copy(run->mem);
    const uint64_t idx = erase_first(run, "a");
    let_pass(run, QUIET_NS);
    if (_i == 2) {
        lose_file(run->mem, path_in(0, "data.evts").text);
        restart(run);
        let_pass(run, QUIET_NS);
    }
    lose_index(run->mem, 0);
    copy_file(run->mem, before, path_in(0, "data.evts").text);
    for (unsigned i = 0; _i == 0 && i < INDEX_FILES; i++)
        copy_file(run->mem, before, path_in(0, index_file_names[i]).text);
    check_erased_again(run, idx);
    mem_disk_free(before);
    bucket_run_free(run);
}
END_TEST

struct run_copy {
    struct mem_disk *to, *from;
};

static void copy_run(void *ctx, const char *name)
{
    const struct run_copy *copy = ctx;
    char path[RUN_PATH_LEN];
    if (run_file_path_of_name(name, path))
        copy_file(copy->to, copy->from, path);
}

/* Opens a bucket whose oldest run is so large that the next segments aren't merged into it. */
static struct bucket_run *open_merged(void)
{
    struct bucket_run *run = open_settled(RUN_CONTENT_EVENTS);
    const struct runs *runs = &run->bucket->runs;
    while (runs->count != 1 || runs->list[0].to < 12) {
        begin_segment(run);
        let_pass(run, QUIET_NS);
    }
    return run;
}

/* Both copies have compacted up to the same segment, but for different erasures. */
START_TEST(the_runs_of_a_copy_that_has_erased_something_else_are_dropped)
{
    struct bucket_run *run = open_merged();
    struct bucket_run *other = open_copy(run);
    other->appended += 1000;
    erase_first(other, "b");
    erase_first(run, "a");
    let_pass(other, QUIET_NS);
    let_pass(run, QUIET_NS);
    struct run_copy copy = {run->mem, other->mem};
    ck_assert_int_eq(other->mem->disk.ops->list(&other->mem->disk, RUNS_DIR, copy_run, &copy),
                     ERR_OK);
    ck_assert(a_file_has(run, 0));
    restart(run);
    check_stream(run, "a", 0, "xeeeeeeeee");
    check_stream(run, "b", 0, "eeeeeeeeee");
    let_pass(run, QUIET_NS);
    ck_assert(!a_file_has(run, 0));
    bucket_run_free(other);
    bucket_run_free(run);
}
END_TEST

START_TEST(the_runs_of_a_later_copy_hide_no_event_that_this_log_keeps)
{
    struct bucket_run *run = open_merged();
    struct bucket_run *later = open_copy(run);
    struct log_count drops = {.text = "run.outdated"};
    erase_first(later, "a");
    let_pass(later, QUIET_NS);
    struct run_copy copy = {run->mem, later->mem};
    ck_assert_int_eq(later->mem->disk.ops->list(&later->mem->disk, RUNS_DIR, copy_run, &copy),
                     ERR_OK);
    if (_i == 1)
        lose_file(run->mem, ERASED_PATH);
    log_count_begin(run, &drops);
    restart(run);
    ck_assert_uint_gt(drops.lines, 0);
    check_stream(run, "a", 0, "eeeeeeeeee");
    bucket_run_free(later);
    bucket_run_free(run);
}
END_TEST

START_TEST(the_file_outlasts_a_crash_at_any_operation_of_the_next_round)
{
    struct bucket_run *model = open_settled(RUN_CONTENT_NONE);
    const uint64_t idx = erase_first(model, "a");
    let_pass(model, QUIET_NS);
    erase_first(model, "b");
    bool has_crashed = true;
    for (uint64_t n = 1; has_crashed; n++) {
        struct bucket_run *run = open_copy(model);
        run->mem->crash_at = run->mem->ops + n;
        let_pass(run, QUIET_NS);
        has_crashed = run->mem->crashed;
        struct bucket_run *after = bucket_run_on(mem_disk_crash(run->mem, n));
        after->config = run->config;
        bucket_run_open(after);
        ck_assert_uint_ge(erased_idx_of(after), idx);
        bucket_run_free(after);
        free_crashed(run);
    }
    bucket_run_free(model);
}
END_TEST

START_TEST(an_upgrade_looks_again_at_once_but_rewrites_nothing)
{
    struct bucket_run *run = open_settled(RUN_CONTENT_EVENTS);
    const uint64_t idx = erase_first(run, "a");
    let_pass(run, QUIET_NS);
    mem_disk_resize(run->mem, ERASED_PATH, OLD_LEN);
    restart(run);
    ck_assert(erased_idx_of(run) == 0 && !stats_of(run).erasing_late);
    let_pass(run, WITHIN_NS / 10);
    ck_assert_uint_ge(erased_idx_of(run), idx);
    ck_assert_uint_eq(stats_of(run).rewritten_segments, 0);
    bucket_run_free(run);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("erased_file");
    tcase_set_timeout(tcase, 120);
    tcase_add_loop_test(tcase, a_file_from_after_the_compaction_is_not_believed, 0, 4);
    tcase_add_loop_test(tcase, a_file_of_a_copy_that_went_on_by_itself_is_not_believed, 0, 2);
    tcase_add_test(tcase, a_file_that_is_ahead_of_the_log_confirms_no_later_erasure);
    tcase_add_loop_test(tcase, a_segment_from_before_the_compaction_is_erased_again, 0, 3);
    tcase_add_test(tcase, the_runs_of_a_copy_that_has_erased_something_else_are_dropped);
    tcase_add_loop_test(tcase, the_runs_of_a_later_copy_hide_no_event_that_this_log_keeps, 0, 2);
    tcase_add_test(tcase, the_file_outlasts_a_crash_at_any_operation_of_the_next_round);
    tcase_add_test(tcase, an_upgrade_looks_again_at_once_but_rewrites_nothing);
    return run_case(tcase);
}
