/* Tests three rules of the planner that keeps the archive, a copy of a log in object storage, on
 * states that the tests build directly: when it deletes a replaced object, when it lists the
 * storage, and which objects a restore takes.
 *
 * An object has the log entries in (after, last], and a higher `number` outranks a lower one. A
 * *cover* is a higher object with the same entries, stored at `covered_ms` here. A covered object
 * whose content differs from the log's, as after a compaction, is kept for undo_ms, so that a
 * restore can undo a deletion of events, and until the archive has all that was committed before
 * the cover was stored. The archive has all that was committed by `current_ms`. A *foreign* object
 * belongs to another log's history, and a restore takes an object's entries up to `usable_idx`,
 * which is 0 if it is damaged. PLAN_JOINED means that the planner has accepted the archive as its
 * own. */
#include "archived/core/internal.h"
#include "tests/unit/run.h"

enum { UNDO_MS = 1000, COVERED_MS = 5000 };

static const struct {
    int64_t covered_ms, current_ms, now_ms;
    bool is_same, is_deleted;
} cases[] = {
    {COVERED_MS, COVERED_MS + 1, COVERED_MS + UNDO_MS, .is_deleted = true},
    {COVERED_MS, COVERED_MS + 1, COVERED_MS + UNDO_MS - 1, .is_deleted = false},
    /* The cover may lack the content of a two-phase commit's prepare, while the archive lacks the
     * later entry that stores that content. */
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
                            .owner = OWNER_THIS_LOG,
                            .content = cases[_i].is_same ? CONTENT_SAME : CONTENT_DIFFERS,
                            .usable_idx = 3};
    listing_insert(&plan.listing, &object);
    object.name.number++;
    object.content = CONTENT_SAME;
    object.stored_ms = cases[_i].covered_ms;
    listing_insert(&plan.listing, &object);

    ck_assert_int_eq(maintenance_delete_step(&plan, &step), cases[_i].is_deleted);
    ck_assert(!cases[_i].is_deleted || (step.kind == STEP_DELETE && step.object.number == 1));
    plan_release(&plan);
}
END_TEST

/* A slow storage always has some upload under way, so a listing can't wait for all of them. An
 * upload with a lower erased_idx may still carry erased content, which the listing must prove
 * gone. */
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

/* Work that fails slowly rests four times as long as it took, but at most list_ms, here an hour,
 * beside its backoff. */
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

/* The model of a restore: returns the number of the highest object that can give the entry after
 * idx, or 0. */
static uint64_t highest_with(const struct listed objects[static 3], uint64_t idx)
{
    uint64_t number = 0;
    for (const struct listed *object = objects; object < objects + 3; object++) {
        if (object->name.after <= idx && idx < object->usable_idx && object->owner != OWNER_FOREIGN)
            number = object->name.number;
    }
    return number;
}

static bool chooses_highest(const struct listed objects[static 3])
{
    struct listing listing = {0};
    bool is_right = true;
    for (unsigned i = 0; i < 3; i++)
        listing_insert(&listing, &objects[(i + 1) % 3]);
    for (uint64_t idx = 0, last = 0; idx < 5; idx++) {
        const struct listed *chosen = listing_choose(&listing, idx, &last);
        const uint64_t number = highest_with(objects, idx);
        uint64_t end = idx;
        while (number != 0 && highest_with(objects, end) == number)
            end++;
        is_right &= chosen != NULL ? chosen->name.number == number && last == end : number == 0;
    }
    listing_release(&listing);
    return is_right;
}

/* Each of three objects has one of 9 ranges, and is intact, damaged or foreign. */
START_TEST(a_restore_takes_each_entry_from_the_highest_intact_object)
{
    for (unsigned layout = 0; layout < 27 * 27 * 27; layout++) {
        struct listed objects[3];
        for (unsigned i = 0, rest = layout; i < 3; i++, rest /= 27) {
            const unsigned after = rest % 3;
            const unsigned last = after + (rest / 3 % 3);
            const unsigned fault = rest / 9 % 3;
            objects[i] = (struct listed){.name = {.after = after, .last = last, .number = i + 1},
                                         .usable_idx = fault == 1 ? 0 : last,
                                         .owner = fault == 2 ? OWNER_FOREIGN : OWNER_THIS_LOG};
        }
        ck_assert_msg(chooses_highest(objects), "layout %u", layout);
    }
}
END_TEST

START_TEST(a_listing_is_ordered_by_entries_and_searched_by_them)
{
    const struct object_name names[] = {
        {.after = 5, .last = 7}, {.last = 9, .number = 1}, {.last = 5, .number = 2}};
    struct listing listing = {0};
    char text[OBJECT_NAME_SIZE];
    for (size_t i = 0; i < sizeof names / sizeof *names; i++) {
        object_name_print(&names[i], text);
        listing_collect(&listing, text, 0, 0);
    }
    listing_sort(&listing);
    ck_assert(listing_gapless_idx(&listing) == 9 && listing_first_reaching(&listing, 5) == 1);
    listing_remove(&listing, &names[1]);
    ck_assert(listing_gapless_idx(&listing) == 7 && listing_first_reaching(&listing, 7) == 2);
    listing_release(&listing);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("archive_plan");
    tcase_add_loop_test(tcase, other_content_stays_for_undo_ms_and_until_the_archive_has_caught_up,
                        0, sizeof cases / sizeof *cases);
    tcase_add_loop_test(tcase, a_listing_waits_only_for_an_upload_that_knows_fewer_erasures, 0, 2);
    tcase_add_test(tcase, work_that_has_hung_for_a_day_resumes_within_a_listing);
    tcase_add_test(tcase, a_restore_takes_each_entry_from_the_highest_intact_object);
    tcase_add_test(tcase, a_listing_is_ordered_by_entries_and_searched_by_them);
    return run_case(tcase);
}
