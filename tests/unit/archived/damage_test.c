/* Tests how the archive's planner finds missing and corrupt objects, and uploads their entries
 * again. The archive is a copy of a log in object storage, and the planner proposes its requests.
 * Listings reveal gaps and objects in cold storage. The scrub reads objects back: a *pass* reads
 * all of them within a budget, and a *probe* reads a recent one each minute.
 *
 * The plan starts with an empty archive and a log of 100 entries. add(a, b) adds an object with the
 * entries in (a, b]; objects are numbered from 1. BEGIN asserts the planner's next step, urgent or
 * maintenance, and starts it: "write 5-9" uploads entries, "fetch #2" reads an object, and "wait
 * 500" is in ms. EXPECT only asserts it. An object's `position` names the consistent cut that it
 * ends, where a restore can stop, and its `level` counts its merges.
 *
 * "idle" means no step until new facts come. early_listing begins a listing before its time, `list`
 * answers one with the known objects, and list_without omits one. status().idx is the entry up to
 * which the archive is complete, and plan.finding is the latest damage. An object is covered if
 * later uploads have all its entries. ERR_IO is a refusal by the storage, and ERR_AGAIN a passing
 * error. */
#include "tests/unit/archived/planner.h"

static void add_three(void)
{
    add(0, 5);
    add(5, 9)->name.level = 1;
    add(9, 12)->name.position = 80;
}

static void fetch(struct step step, enum damage found, uint64_t bytes)
{
    plan_on_fetched(&plan, &step, found, bytes, now_ms);
    end(step, ERR_OK);
}

/* Turns the scrub on, with passes at least 100 s apart, and answers its first listing. An eighth of
 * this bucket's budget (16,000 bytes a second for two buckets) is a byte per millisecond. The probe
 * has one eighth, and the pass six, with at least 5 s between its reads. */
static void begin_pass(void)
{
    plan.config.scrub = (struct scrub_config){INTERVAL_MS, 100000, 16000, 2};
    list(BEGIN(MAINTENANCE, "list"));
}

/* A listing in pages may miss objects that are being merged. A loss at the end is left to the next
 * cut. */
START_TEST(a_loss_counts_when_a_second_listing_shows_it)
{
    const bool is_at_end = _i == 1;
    add_three();
    plan.current_ms = now_ms;
    list_without(early_listing(), is_at_end ? 3 : 2);
    ck_assert(status().idx == 12 && plan.finding.damage == DAMAGE_NONE);
    list_without(BEGIN(MAINTENANCE, "list"), is_at_end ? 3 : 2);
    ck_assert(plan.finding.damage == DAMAGE_MISSING && plan.finding.is_gap &&
              !plan.finding.is_total);
    ck_assert_uint_eq(plan.finding.object.after, is_at_end ? 9 : 5);
    ck_assert_uint_eq(plan.finding.object.last, is_at_end ? 12 : 9);
    ck_assert(status().idx == plan.finding.object.after && status().position == 0);
    ck_assert(is_at_end || (status().is_damaged && status().current_ms == 0));
    EXPECT(URGENT, is_at_end ? "idle" : "write 5-9");
}
END_TEST

START_TEST(a_new_leader_reports_a_gap_or_an_emptied_folder)
{
    const bool is_emptied = _i == 1;
    add(is_emptied ? 0 : 1, 5);
    plan_on_lead(&plan, now_ms);
    for (unsigned i = 0; i < 2; i++)
        list_without(BEGIN(URGENT, "list"), is_emptied ? 1 : 0);
    ck_assert(plan.finding.damage == DAMAGE_MISSING && plan.finding.is_total == is_emptied);
    ck_assert_uint_eq(plan.finding.object.last, is_emptied ? 5 : 1);
}
END_TEST

START_TEST(cold_entries_are_uploaded_again_at_most_once_a_day)
{
    add_three();
    object(2)->is_cold = object(3)->is_cold = true;
    list(early_listing());
    ck_assert(plan.finding.damage == DAMAGE_COLD && status().idx == 5 && status().is_damaged);
    ck_assert_uint_eq(store(BEGIN(URGENT, "write 5-9")).level, 1);
    ck_assert_uint_eq(store(BEGIN(URGENT, "write 9-12")).position, 80);
    EXPECT(URGENT, "idle");
    now_ms++;
    list(early_listing());
    ck_assert_int_eq(plan.finding.found_ms, now_ms - 1);
    object(4)->is_cold = true;
    list(early_listing());
    now_ms = EXPECT(URGENT, "wait 86399999").until_ms;
    EXPECT(URGENT, "write 5-9");
}
END_TEST

START_TEST(a_listing_clears_only_the_damage_of_an_object_that_has_left_cold_storage)
{
    struct listing listing = {0};
    add_three();
    buf_append_span(&listing.objects, buf_span(&plan.listing.objects));
    object(2)->is_cold = true;
    damage(object(3), DAMAGE_CORRUPT);
    list(early_listing());
    const struct step step = early_listing();
    plan_on_listed(&plan, &step, &listing, now_ms);
    ck_assert_uint_eq(status().idx, 9);
}
END_TEST

/* The probe's 90,000 bytes pause it for 90 s, and the pass's 42,000 pause that for 7 s. The other
 * waits are the rest of those 90 s, and of the 100 s between passes. A pass skips cold objects,
 * foreign ones (of another log), and those that the probe has read. */
START_TEST(a_pass_reads_each_object_once_within_its_budget)
{
    add_three();
    add(12, 14)->owner = OWNER_FOREIGN;
    add(12, 15)->is_cold = true;
    const int64_t begun_ms = ++now_ms; /* the time chooses the first object */
    begin_pass();
    ck_assert_int_eq(EXPECT(MAINTENANCE, "fetch #3").reader, READER_PROBE);
    fetch(BEGIN(MAINTENANCE, "fetch #3"), DAMAGE_NONE, 90000);
    fetch(BEGIN(MAINTENANCE, "fetch #2"), DAMAGE_NONE, 42000);
    list(early_listing());
    now_ms = EXPECT(MAINTENANCE, "wait 7000").until_ms;
    ck_assert_int_eq(plan.scrub.scrubbed_ms, 0);
    fetch(BEGIN(MAINTENANCE, "fetch #1"), DAMAGE_NONE, 100);
    now_ms = EXPECT(MAINTENANCE, "wait 83000").until_ms;
    fetch(BEGIN(MAINTENANCE, "fetch #3"), DAMAGE_NONE, 100);
    list(early_listing());
    now_ms = EXPECT(MAINTENANCE, "wait 10000").until_ms;
    ck_assert_int_eq(plan.scrub.scrubbed_ms, begun_ms);
    list(BEGIN(MAINTENANCE, "list"));
    fetch(BEGIN(MAINTENANCE, "fetch #2"), DAMAGE_NONE, 100);
    EXPECT(MAINTENANCE, "wait 5000");
}
END_TEST

START_TEST(the_probe_reads_the_newest_object_that_is_older_than_the_last_probe)
{
    begin_pass();
    add_three();
    fetch(BEGIN(MAINTENANCE, "fetch #3"), DAMAGE_NONE, 100);
    add(12, 15);
    now_ms = EXPECT(MAINTENANCE, "wait 60000").until_ms;
    EXPECT(MAINTENANCE, "fetch #3");
    ck_assert_int_eq(plan.finding.damage, DAMAGE_NONE);
}
END_TEST

START_TEST(reads_that_are_always_due_take_turns_with_deletions)
{
    add(0, 4);
    add(4, 9);
    add(0, 9);
    begin_pass();
    fetch(BEGIN(MAINTENANCE, "fetch #3"), DAMAGE_NONE, 100);
    plan.scrub.due_ms[READER_PROBE] = now_ms;
    delete_object(BEGIN(MAINTENANCE, "delete #1"));
    fetch(BEGIN(MAINTENANCE, "fetch #3"), DAMAGE_NONE, 100);
    plan.scrub.due_ms[READER_PROBE] = now_ms;
    delete_object(BEGIN(MAINTENANCE, "delete #2"));
    EXPECT(MAINTENANCE, "fetch #3");
}
END_TEST

START_TEST(a_damaged_object_is_replaced_and_then_deleted)
{
    const enum damage found = _i == 0 ? DAMAGE_CORRUPT : DAMAGE_MISSING;
    add(0, 5);
    plan.in_flight_until_ms = now_ms;
    begin_pass();
    fetch(BEGIN(MAINTENANCE, "fetch #1"), found, 100);
    ck_assert(plan.finding.damage == found && plan.finding.object.number == 1);
    ck_assert(status().is_damaged && status().idx == 0 && status().newest == NULL);
    if (found == DAMAGE_MISSING)
        list(BEGIN(MAINTENANCE, "list"));
    store(BEGIN(URGENT, "write 0-5"));
    EXPECT(URGENT, "idle");
    EXPECT(MAINTENANCE, "delete #1");
}
END_TEST

/* "write 5-5" uploads an empty object, which takes over the cut. */
START_TEST(a_covered_object_is_missed_only_for_its_cut)
{
    const bool has_cut = _i == 1;
    add(0, 5)->name.position = has_cut ? 80 : 0;
    add(0, 9);
    begin_pass();
    fetch(BEGIN(MAINTENANCE, "fetch #2"), DAMAGE_NONE, 100);
    EXPECT(MAINTENANCE, has_cut ? "write 5-5" : "delete #1");
    fetch(BEGIN(MAINTENANCE, "fetch #1"), DAMAGE_MISSING, 0);
    ck_assert_int_eq(plan.finding.damage, has_cut ? DAMAGE_MISSING : DAMAGE_NONE);
    EXPECT(MAINTENANCE, "delete #1");
}
END_TEST

/* A former leader's requests may take effect until in_flight_until_ms. */
START_TEST(an_object_that_a_former_leader_may_have_merged_is_not_missed)
{
    add(0, 5)->name.position = 80;
    add(0, 9);
    plan.in_flight_until_ms = now_ms + 1;
    begin_pass();
    fetch(BEGIN(MAINTENANCE, "fetch #2"), DAMAGE_NONE, 100);
    EXPECT(MAINTENANCE, "write 5-5");
    fetch(BEGIN(MAINTENANCE, "fetch #1"), DAMAGE_MISSING, 0);
    ck_assert(plan.finding.damage == DAMAGE_NONE && status().position == 80);
    EXPECT(MAINTENANCE, "list");
}
END_TEST

START_TEST(an_object_that_is_deleted_while_it_is_read_is_not_missed)
{
    add(0, 5);
    begin_pass();
    const struct step step = BEGIN(MAINTENANCE, "fetch #1");
    add(0, 9);
    delete_object(BEGIN(MAINTENANCE, "delete #1"));
    fetch(step, DAMAGE_MISSING, 0);
    ck_assert_int_eq(plan.finding.damage, DAMAGE_NONE);
}
END_TEST

/* Fails the step, and lets the longest backoff pass. */
static void refuse(struct step step, enum err err)
{
    end(step, err);
    now_ms += 12 * INTERVAL_MS;
}

START_TEST(a_refused_object_is_damaged_only_if_another_one_can_be_read)
{
    const bool is_refused_again = _i == 1;
    add_three();
    begin_pass();
    refuse(BEGIN(MAINTENANCE, "fetch #3"), ERR_AGAIN);
    refuse(BEGIN(MAINTENANCE, "fetch #3"), ERR_IO);
    refuse(BEGIN(MAINTENANCE, "fetch #2"), ERR_IO);
    fetch(BEGIN(MAINTENANCE, "fetch #2"), DAMAGE_NONE, 100);
    ck_assert_int_eq(plan.finding.damage, DAMAGE_NONE);
    if (is_refused_again)
        refuse(BEGIN(MAINTENANCE, "fetch #3"), ERR_IO);
    else
        fetch(BEGIN(MAINTENANCE, "fetch #3"), DAMAGE_NONE, 100);
    ck_assert_int_eq(plan.finding.damage, is_refused_again ? DAMAGE_UNREADABLE : DAMAGE_NONE);
    ck_assert_int_eq(EXPECT(MAINTENANCE, is_refused_again ? "fetch #2" : "fetch #3").reader,
                     READER_PROBE);
}
END_TEST

START_TEST(a_refusal_of_the_only_object_proves_nothing_and_is_forgotten_with_it)
{
    add(0, 5);
    begin_pass();
    for (unsigned i = 0; i < 3; i++)
        refuse(BEGIN(MAINTENANCE, "fetch #1"), ERR_IO);
    ck_assert_int_eq(plan.finding.damage, DAMAGE_NONE);
    add(0, 9);
    add(9, 12);
    plan_on_deleted(&plan, &(struct step){.object = object(1)->name});
    refuse(BEGIN(MAINTENANCE, "fetch #3"), ERR_IO);
    EXPECT(MAINTENANCE, "fetch #2");
}
END_TEST

START_TEST(a_pass_goes_through_the_objects_in_order)
{
    add_three();
    begin_pass();
    fetch(BEGIN(MAINTENANCE, "fetch #3"), DAMAGE_NONE, 100);
    fetch(BEGIN(MAINTENANCE, "fetch #1"), DAMAGE_NONE, 100);
    now_ms += INTERVAL_MS;
    EXPECT(MAINTENANCE, "fetch #2");
}
END_TEST

int main(void)
{
    TCase *tcase = planner_case("archive_damage");
    tcase_add_loop_test(tcase, a_loss_counts_when_a_second_listing_shows_it, 0, 2);
    tcase_add_loop_test(tcase, a_new_leader_reports_a_gap_or_an_emptied_folder, 0, 2);
    tcase_add_test(tcase, cold_entries_are_uploaded_again_at_most_once_a_day);
    tcase_add_test(tcase, a_listing_clears_only_the_damage_of_an_object_that_has_left_cold_storage);
    tcase_add_test(tcase, a_pass_reads_each_object_once_within_its_budget);
    tcase_add_test(tcase, the_probe_reads_the_newest_object_that_is_older_than_the_last_probe);
    tcase_add_loop_test(tcase, a_damaged_object_is_replaced_and_then_deleted, 0, 2);
    tcase_add_loop_test(tcase, a_covered_object_is_missed_only_for_its_cut, 0, 2);
    tcase_add_test(tcase, an_object_that_a_former_leader_may_have_merged_is_not_missed);
    tcase_add_test(tcase, an_object_that_is_deleted_while_it_is_read_is_not_missed);
    tcase_add_loop_test(tcase, a_refused_object_is_damaged_only_if_another_one_can_be_read, 0, 2);
    tcase_add_test(tcase, a_refusal_of_the_only_object_proves_nothing_and_is_forgotten_with_it);
    tcase_add_test(tcase, a_pass_goes_through_the_objects_in_order);
    tcase_add_test(tcase, reads_that_are_always_due_take_turns_with_deletions);
    return run_case(tcase);
}
