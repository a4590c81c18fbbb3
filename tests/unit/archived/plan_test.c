/* When the planner deletes an object that another one has replaced, and when it lists. */
#include "archived/core/internal.h"
#include "tests/unit/run.h"

enum { UNDO_MS = 1000, COVERED_MS = 5000 };

static const struct {
    int64_t covered_ms, current_ms, now_ms;
    bool is_same, is_deleted;
} cases[] = {
    {COVERED_MS, COVERED_MS + 1, COVERED_MS + UNDO_MS, .is_deleted = true},
    {COVERED_MS, COVERED_MS + 1, COVERED_MS + UNDO_MS - 1, .is_deleted = false},
    /* The cover may lack a prepare, and the archive the entry that settles it. */
    {COVERED_MS, COVERED_MS - 1, COVERED_MS + UNDO_MS, .is_deleted = false},
    {-COVERED_MS, 0, COVERED_MS, .is_deleted = false}, /* stored before this machine's start */
    {COVERED_MS, 0, COVERED_MS, .is_same = true, .is_deleted = true},
};

START_TEST(other_content_stays_for_undo_ms_and_until_the_archive_has_caught_up)
{
    struct plan plan = {
        .config.undo_ms = UNDO_MS, .state = PLAN_JOINED, .current_ms = cases[_i].current_ms};
    struct step step = {.begun_ms = cases[_i].now_ms, .until_ms = INT64_MAX};
    struct listed object = {.name = {.last = 3, .number = 1},
                            .lineage = LINEAGE_OWN,
                            .content = cases[_i].is_same ? CONTENT_SAME : CONTENT_DIFFERS,
                            .usable_idx = 3};
    listing_insert(&plan.listing, &object);
    object.name.number++;
    object.content = CONTENT_SAME;
    object.stored_ms = cases[_i].covered_ms;
    listing_insert(&plan.listing, &object);

    ck_assert_int_eq(upkeep_delete_step(&plan, &step), cases[_i].is_deleted);
    ck_assert(!cases[_i].is_deleted || (step.kind == STEP_DELETE && step.object.number == 1));
    plan_release(&plan);
}
END_TEST

/* With a slow storage, some upload is always under way. */
START_TEST(a_listing_waits_only_for_an_upload_that_knows_fewer_erasures)
{
    const bool is_outdated = _i == 1;
    struct plan plan = {.state = PLAN_JOINED, .log.erased_idx = 7};
    plan.running[0] =
        (struct step){.kind = STEP_WRITE, .work = WORK_SHIP, .erased_idx = is_outdated ? 6 : 7};
    ck_assert_int_eq(plan_next(&plan, 1, false, 1000).kind == STEP_LIST, !is_outdated);
    plan_release(&plan);
}
END_TEST

START_TEST(work_that_has_hung_for_a_day_resumes_within_a_listing)
{
    const int64_t day_ms = 86400000;
    struct plan plan = {.state = PLAN_JOINED, .config = {.interval_ms = 5000, .list_ms = 3600000}};
    const struct step step = plan_next(&plan, 1, false, 1000);
    plan_on_ended(&plan, &step, &(struct step_result){.err = ERR_AGAIN}, day_ms);
    ck_assert_int_ne(plan_next(&plan, 1, false, day_ms + 60000).kind, STEP_LIST);
    ck_assert_int_eq(plan_next(&plan, 1, false, day_ms + 3660000).kind, STEP_LIST);
    plan_release(&plan);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("archive_plan");
    tcase_add_loop_test(tcase, other_content_stays_for_undo_ms_and_until_the_archive_has_caught_up,
                        0, sizeof cases / sizeof *cases);
    tcase_add_loop_test(tcase, a_listing_waits_only_for_an_upload_that_knows_fewer_erasures, 0, 2);
    tcase_add_test(tcase, work_that_has_hung_for_a_day_resumes_within_a_listing);
    return run_case(tcase);
}
