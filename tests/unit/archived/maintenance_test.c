/* Tests which objects the archive's planner merges, replaces and deletes, and how it retries that.
 * The archive is a copy of a log in object storage. An object is deleted only when it has a
 * *cover*: intact objects of higher numbers with the same entries. If its content differs from the
 * log's, it stays until the cover is 10 s old, so that a restore can undo a deletion of events. An
 * object's `level` counts its merges, and its `position` names the consistent cut that it ends,
 * where a restore can stop.
 *
 * The plan starts with an empty archive. add(a, b) adds an object of size 100 with the entries in
 * (a, b]; objects are numbered from 1. BEGIN asserts the next step and starts it, and EXPECT only
 * asserts it. "compare #2" checks that object against the log, and waits are in ms.
 *
 * "write 5-9" uploads the entries in (5, 9], and "idle" means no step until new facts come.
 * plan_on_rewritten says that compaction may have changed a range of entries. tell_erased(n) says
 * that it has removed what the entries up to n erase, and an object without such content is clean
 * up to n. A foreign object is of another log. After a failure, other deletions or rewrites pause
 * for 1 s. The failed one is retried after 1 s, doubling up to 60 s, which ERR_IO (a refusal) gets
 * at once. */
#include "tests/unit/archived/planner.h"

/* Adds `count` objects of one entry each, after those that are there. */
static void add_run(unsigned count, uint64_t level, uint64_t size)
{
    for (unsigned i = 0; i < count; i++) {
        struct listed *listed = add(plan.number, plan.number + 1);
        listed->name.level = level;
        listed->name.size = size;
    }
}

/* Ends a comparison with the log's size and hash. Those of an object from add are 100 and 0. */
static void compare(struct step step, uint64_t size, uint64_t hash)
{
    plan_on_compared(&plan, &step, &(struct reading){.name = {.size = size, .hash = {0, hash}}});
    end(step, ERR_OK);
}

/* A run is adjacent objects of one level. It is merged when it has MERGE_COUNT (30) objects, when
 * the next would take it beyond OBJECT_BYTES, or when it has three and a final object or one of a
 * higher level follows. An object is final at level 2, or from half of OBJECT_BYTES on. */
START_TEST(small_objects_are_merged_when_their_run_is_long_or_full_or_closed)
{
    static const struct {
        struct {
            unsigned count, level, size;
        } runs[2];
        const char *next;
        uint64_t level;
    } rows[] = {
        {{{MERGE_COUNT - 1, 0, 10}}, "idle", 0},
        {{{MERGE_COUNT + 1, 0, 10}}, "write 0-30", 1},
        {{{MERGE_COUNT, 1, 10}}, "write 0-30", 2},
        {{{MERGE_COUNT, 2, 10}}, "idle", 0},
        {{{5, 1, 10}, {MERGE_COUNT, 0, 10}}, "write 5-35", 1},
        {{{4, 0, OBJECT_BYTES / 4}}, "idle", 0},
        {{{4, 0, OBJECT_BYTES / 4}, {1, 0, 1}}, "write 0-4", 1},
        {{{3, 0, 10}, {1, 0, OBJECT_BYTES / 2}}, "write 0-3", 1},
        {{{2, 0, 10}, {1, 0, OBJECT_BYTES / 2}}, "idle", 0},
        {{{3, 0, 10}, {1, 1, 10}}, "write 0-3", 1},
        {{{1, 0, OBJECT_BYTES / 2}, {MERGE_COUNT, 0, 10}}, "write 1-31", 1},
    };
    for (size_t i = 0; i < sizeof rows / sizeof *rows; i++) {
        listing_release(&plan.listing);
        plan.number = 0;
        for (unsigned k = 0; k < 2; k++)
            add_run(rows[i].runs[k].count, rows[i].runs[k].level, rows[i].runs[k].size);
        ck_assert_uint_eq(EXPECT(MAINTENANCE, rows[i].next).level, rows[i].level);
    }
}
END_TEST

/* `rewrites_wait` holds merges back until the next cut is uploaded, here as an empty object. */
START_TEST(a_merge_takes_over_the_cut_and_its_parts_go_at_once)
{
    plan.config.merge_count = 2;
    add(0, 5)->name.position = 70;
    add(5, 9);
    plan.rewrites_wait = true;
    EXPECT(MAINTENANCE, "idle");
    plan_on_cut(&plan, &(struct cut){.first_idx = 9, .position = 80});
    store(BEGIN(URGENT, "write 9-9"));
    const struct step merge = BEGIN(MAINTENANCE, "write 0-9");
    EXPECT(MAINTENANCE, "idle");
    const struct object_name name = store(merge);
    ck_assert(name.position == 80 && name.level == 1 && name.after_chain == chain_at(0));
    delete_object(BEGIN(MAINTENANCE, "delete #1"));
    BEGIN(MAINTENANCE, "delete #2");
    BEGIN(MAINTENANCE, "delete #3");
    EXPECT(MAINTENANCE, "idle");
}
END_TEST

START_TEST(no_merge_spans_a_gap_or_entries_that_cannot_be_read)
{
    plan.config.merge_count = 4;
    add_run(3, 0, 10);
    add(4, 5);
    EXPECT(MAINTENANCE, "idle");
    add(3, 4)->rewrite_failed_ms = now_ms;
    object(4)->name.level = 1;
    EXPECT(MAINTENANCE, "idle");
}
END_TEST

START_TEST(only_intact_and_higher_objects_of_this_log_are_a_cover)
{
    add(4, 5)->owner = OWNER_FOREIGN;
    add(0, 9);
    add(0, 4);
    add(5, 9);
    add(4, 5)->owner = OWNER_FOREIGN;
    damage(add(4, 5), DAMAGE_CORRUPT);
    EXPECT(MAINTENANCE, "idle");
    add(4, 5);
    EXPECT(MAINTENANCE, "delete #2");
}
END_TEST

START_TEST(the_latest_cut_moves_to_an_empty_object_before_its_own_goes)
{
    add(0, 5)->name.position = 80;
    add(0, 9);
    ck_assert_uint_eq(store(BEGIN(MAINTENANCE, "write 5-5")).position, 80);
    delete_object(BEGIN(MAINTENANCE, "delete #1"));
    EXPECT(MAINTENANCE, "idle");
    add(9, 12)->name.position = 90;
    EXPECT(MAINTENANCE, "delete #3");
}
END_TEST

START_TEST(overlapping_objects_are_compared_before_one_goes)
{
    add(0, 5)->content = CONTENT_UNKNOWN;
    add(5, 9)->content = CONTENT_UNKNOWN;
    add(5, 9)->content = CONTENT_UNKNOWN;
    add(9, 12)->content = CONTENT_UNKNOWN;
    object(2)->name.key_id = OLD_KEY;
    ck_assert_uint_eq(EXPECT(MAINTENANCE, "compare #2").key_id, OLD_KEY);
    compare(BEGIN(MAINTENANCE, "compare #2"), 100, 0);
    compare(BEGIN(MAINTENANCE, "compare #3"), 100, 0);
    delete_object(BEGIN(MAINTENANCE, "delete #2"));
    EXPECT(MAINTENANCE, "idle");
}
END_TEST

START_TEST(a_merge_does_not_restart_the_undo_time)
{
    add(0, 5)->content = CONTENT_DIFFERS;
    add(0, 5)->stored_ms = now_ms - 1000;
    add(5, 9);
    add(0, 9)->stored_ms = plan.current_ms = now_ms;
    delete_object(BEGIN(MAINTENANCE, "delete #3"));
    now_ms = EXPECT(MAINTENANCE, "wait 9000").until_ms;
    delete_object(BEGIN(MAINTENANCE, "delete #1"));
    EXPECT(MAINTENANCE, "delete #2");
}
END_TEST

START_TEST(a_compacted_object_is_replaced_if_it_has_shrunk_by_a_quarter)
{
    add(0, 5);
    add(5, 9)->name.level = 2;
    add(9, 12);
    plan.log.rewritten_idx = 12;
    plan_on_rewritten(&plan, 5, 9);
    compare(BEGIN(MAINTENANCE, "compare #2"), 76, 0);
    EXPECT(MAINTENANCE, "idle");
    plan_on_rewritten(&plan, 5, 9);
    const struct step outdated = BEGIN(MAINTENANCE, "compare #2");
    plan_on_rewritten(&plan, 8, 9);
    compare(outdated, 76, 0);
    compare(BEGIN(MAINTENANCE, "compare #2"), 75, 0);
    ck_assert_uint_eq(store(BEGIN(MAINTENANCE, "write 5-9")).level, 2);
    EXPECT(MAINTENANCE, "wait 10000");
}
END_TEST

/* The status waits for the undo time of the changed object, and afterwards only for the next
 * check. */
START_TEST(an_erasure_replaces_only_the_objects_that_it_has_changed)
{
    add(0, 5);
    add(5, 9);
    add(9, 12);
    plan_on_rewritten(&plan, 0, 12);
    tell_erased(9);
    compare(BEGIN(MAINTENANCE, "compare #1"), 100, 0);
    compare(BEGIN(MAINTENANCE, "compare #2"), 100, 1);
    ck_assert(listed_clean_idx(object(1)) == 9 && listed_clean_idx(object(2)) == 5);
    EXPECT(MAINTENANCE, "write 5-9");
    ck_assert_int_eq(status().waits, ARCHIVE_WAIT_UNDO);
    object(2)->clean_idx = 9;
    EXPECT(MAINTENANCE, "list");
    ck_assert_int_eq(status().waits, ARCHIVE_WAIT_CHECK);
}
END_TEST

/* An empty object under the old key is replaced by one with its last entry. */
START_TEST(objects_under_an_old_key_are_encrypted_again)
{
    allow_old_key();
    add(0, 5);
    add(5, 9)->name.key_id = OLD_KEY;
    add(9, 12);
    add(12, 12)->name.key_id = OLD_KEY;
    object(2)->name.level = 2;
    object(4)->name.position = 80;
    const struct step first = BEGIN(MAINTENANCE, "write 5-9");
    ck_assert_uint_eq(store(BEGIN(MAINTENANCE, "write 11-12")).position, 80);
    const struct object_name name = store(first);
    ck_assert(name.key_id == 0 && name.level == 2);
    BEGIN(MAINTENANCE, "delete #2");
    BEGIN(MAINTENANCE, "delete #4");
    EXPECT(MAINTENANCE, "idle");
}
END_TEST

START_TEST(failed_deletions_are_retried_in_turn_and_let_the_others_go_on)
{
    const int64_t first_ms = now_ms;
    add_run(3, 0, 10);
    add(0, 3);
    end(BEGIN(MAINTENANCE, "delete #1"), ERR_IO);
    now_ms = EXPECT(MAINTENANCE, "wait 1000").until_ms;
    end(BEGIN(MAINTENANCE, "delete #2"), ERR_IO);
    now_ms = EXPECT(MAINTENANCE, "wait 1000").until_ms;
    delete_object(BEGIN(MAINTENANCE, "delete #3"));
    now_ms = EXPECT(MAINTENANCE, "wait 58000").until_ms;
    struct step retry = BEGIN(MAINTENANCE, "delete #1");
    EXPECT(MAINTENANCE, "idle");
    end(retry, ERR_AGAIN);
    now_ms = EXPECT(MAINTENANCE, "wait 2000").until_ms;
    delete_object(BEGIN(MAINTENANCE, "delete #2"));
    end(BEGIN(MAINTENANCE, "delete #1"), ERR_AGAIN);
    now_ms = EXPECT(MAINTENANCE, "wait 1000").until_ms;
    retry = BEGIN(MAINTENANCE, "delete #1");
    EXPECT(MAINTENANCE, "idle");
    ck_assert_int_eq(plan.backoffs[WORK_DELETE].failing_since_ms, first_ms);
    delete_object(retry);
    EXPECT(MAINTENANCE, "idle");
    ck_assert_int_eq(plan.backoffs[WORK_DELETE].failing_since_ms, 0);
}
END_TEST

START_TEST(a_retry_and_the_end_of_its_error_wait_for_no_backlog)
{
    add_run(6, 0, 10);
    add(0, 6);
    const struct step first = BEGIN(MAINTENANCE, "delete #1");
    end(BEGIN(MAINTENANCE, "delete #2"), ERR_AGAIN);
    drop_step(first);
    now_ms = EXPECT(MAINTENANCE, "wait 1000").until_ms;
    delete_object(BEGIN(MAINTENANCE, "delete #1"));
    end(BEGIN(MAINTENANCE, "delete #2"), ERR_AGAIN);
    delete_object(BEGIN(MAINTENANCE, "delete #3"));
    now_ms += 2000;
    const struct step retry = BEGIN(MAINTENANCE, "delete #2");
    delete_object(BEGIN(MAINTENANCE, "delete #4"));
    ck_assert_int_ne(plan.backoffs[WORK_DELETE].failing_since_ms, 0);
    delete_object(retry);
    ck_assert_int_eq(plan.backoffs[WORK_DELETE].failing_since_ms, 0);
    EXPECT(MAINTENANCE, "delete #5");
}
END_TEST

START_TEST(a_failed_merge_is_retried_ahead_of_later_ones)
{
    plan.config.merge_count = 2;
    add_run(8, 0, 10);
    end(BEGIN(MAINTENANCE, "write 0-2"), ERR_READ);
    now_ms = EXPECT(MAINTENANCE, "wait 1000").until_ms;
    end(BEGIN(MAINTENANCE, "write 0-2"), ERR_READ);
    EXPECT(MAINTENANCE, "write 2-4");
    now_ms += 2000;
    EXPECT(MAINTENANCE, "write 0-2");
}
END_TEST

/* A step that fails rests four times as long as it took, beside its backoff. */
START_TEST(a_rewrite_that_fails_slowly_rests_but_lets_its_neighbours_go_on)
{
    add_run(3, 0, 100);
    plan.log.rewritten_idx = 3;
    plan_on_rewritten(&plan, 1, 2);
    const struct step slow = BEGIN(MAINTENANCE, "compare #2");
    now_ms += 3000;
    end(slow, ERR_READ);
    plan_on_rewritten(&plan, 0, 3);
    now_ms = EXPECT(MAINTENANCE, "wait 1000").until_ms;
    compare(BEGIN(MAINTENANCE, "compare #1"), 100, 0);
    compare(BEGIN(MAINTENANCE, "compare #3"), 100, 0);
    now_ms = EXPECT(MAINTENANCE, "wait 12000").until_ms;
    EXPECT(MAINTENANCE, "compare #2");
}
END_TEST

START_TEST(empty_foreign_and_covered_objects_are_no_reason_to_merge)
{
    plan.config.merge_count = 2;
    add(0, 5)->content = CONTENT_DIFFERS;
    add(0, 5);
    add(5, 5)->name.position = 80;
    add(5, 9)->owner = OWNER_FOREIGN;
    EXPECT(MAINTENANCE, "idle");
}
END_TEST

START_TEST(a_rewrite_spares_the_object_that_ends_before_it)
{
    add(0, 9);
    add(2, 5);
    plan_on_rewritten(&plan, 5, 9);
    ck_assert(object(1)->content == CONTENT_UNKNOWN && object(2)->content == CONTENT_SAME);
}
END_TEST

START_TEST(a_slow_deletion_holds_up_no_retry)
{
    add_run(2, 0, 10);
    add(0, 2);
    BEGIN(MAINTENANCE, "delete #1");
    end(BEGIN(MAINTENANCE, "delete #2"), ERR_AGAIN);
    now_ms = EXPECT(MAINTENANCE, "wait 1000").until_ms;
    EXPECT(MAINTENANCE, "delete #2");
}
END_TEST

int main(void)
{
    TCase *tcase = planner_case("archive_maintenance");
    tcase_add_test(tcase, small_objects_are_merged_when_their_run_is_long_or_full_or_closed);
    tcase_add_test(tcase, a_merge_takes_over_the_cut_and_its_parts_go_at_once);
    tcase_add_test(tcase, no_merge_spans_a_gap_or_entries_that_cannot_be_read);
    tcase_add_test(tcase, only_intact_and_higher_objects_of_this_log_are_a_cover);
    tcase_add_test(tcase, the_latest_cut_moves_to_an_empty_object_before_its_own_goes);
    tcase_add_test(tcase, overlapping_objects_are_compared_before_one_goes);
    tcase_add_test(tcase, a_merge_does_not_restart_the_undo_time);
    tcase_add_test(tcase, a_compacted_object_is_replaced_if_it_has_shrunk_by_a_quarter);
    tcase_add_test(tcase, an_erasure_replaces_only_the_objects_that_it_has_changed);
    tcase_add_test(tcase, objects_under_an_old_key_are_encrypted_again);
    tcase_add_test(tcase, failed_deletions_are_retried_in_turn_and_let_the_others_go_on);
    tcase_add_test(tcase, a_rewrite_that_fails_slowly_rests_but_lets_its_neighbours_go_on);
    tcase_add_test(tcase, empty_foreign_and_covered_objects_are_no_reason_to_merge);
    tcase_add_test(tcase, a_rewrite_spares_the_object_that_ends_before_it);
    tcase_add_test(tcase, a_slow_deletion_holds_up_no_retry);
    tcase_add_test(tcase, a_retry_and_the_end_of_its_error_wait_for_no_backlog);
    tcase_add_test(tcase, a_failed_merge_is_retried_ahead_of_later_ones);
    return run_case(tcase);
}
