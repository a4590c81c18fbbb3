/* Tests when the archive's planner confirms that erased content has left the archive, which is a
 * copy of a log in object storage. An erasure is a log entry that removes the content of earlier
 * events.
 *
 * tell_erased(n) says that no replica has content any more that the entries up to n erase. The
 * planner then lists the objects, and if all are clean up to n, writes a *marker* object for n. It
 * also checks whether the storage retains deleted objects, and if so scans their old versions. Only
 * then does its status report n. ASSERT_STATUS gives that index, and why later erasures wait.
 *
 * The plan starts with an empty archive. add(a, b) adds an object with the entries in (a, b];
 * objects are numbered from 1. BEGIN asserts the next step and starts it, and EXPECT only asserts
 * it. Waits are in ms. Listings are an hour apart, and an unanswered upload may arrive for a
 * minute.
 *
 * An object is clean up to n if it has nothing that those entries erase: by its `clean_idx`, or
 * because it begins after them. `list` answers a listing with the known objects, and early_listing
 * begins one before its time. ARCHIVE_WAIT_CHECK is the default reason, when nothing but the next
 * check is awaited. VERSIONING and DENIED mean that the storage keeps old versions or won't say,
 * EXPIRY that one is still there, and STORAGE that keeps_ms, the configured time for which it keeps
 * deleted objects, hasn't passed. GENERATION means that it has another folder of the store, as from
 * before a restore, which may have the content. A check or a scan that is blocked repeats after 5
 * minutes. */
#include "tests/unit/archived/planner.h"

#define FOLDER "initial/00000/"
#define ASSERT_STATUS(idx, reason)                                                                 \
    ck_assert(status().erased_idx == (idx) && status().waits == (reason))

static void check_retention(enum archive_wait kept)
{
    const struct step step = BEGIN(MAINTENANCE, "check retention");
    plan_on_retention_checked(&plan, kept, now_ms);
    end(step, ERR_OK);
}

static void mark(struct step step)
{
    plan_on_marked(&plan, &step, now_ms);
    end(step, ERR_OK);
}

static void unmark(struct step step)
{
    plan_on_unmarked(&plan, &step);
    end(step, ERR_OK);
}

static void add_marker(uint64_t erased_idx, int64_t stored_ms)
{
    plan_on_marked(&plan, &(struct step){.marker.erased_idx = erased_idx}, stored_ms);
}

/* Reports an erasure, and runs the proof up to the step that writes its marker. */
static void begin_proof(uint64_t erased_idx, enum archive_wait kept)
{
    tell_erased(erased_idx);
    list(BEGIN(MAINTENANCE, "list"));
    check_retention(kept);
}

/* Answers a "list versions" step with this page, and releases the page. */
static void show_versions(struct step step, struct version_page page)
{
    plan_on_versions(&plan, &page, FOLDER, now_ms);
    version_page_release(&page);
    end(step, ERR_OK);
}

static struct version_page page_with(struct version version)
{
    struct version_page page = {0};
    char key[sizeof FOLDER + OBJECT_NAME_SIZE] = FOLDER;
    object_name_print(&(struct object_name){.last = 5}, key + strlen(FOLDER));
    version_page_add(&page, key, version);
    return page;
}

static const struct version_page last_page = {.is_last = true};

START_TEST(a_marker_needs_a_listing_that_began_after_the_erasure)
{
    add(0, 5);
    const struct step early = early_listing();
    tell_erased(40);
    EXPECT(MAINTENANCE, "idle");
    list(early);
    tell_erased(0); /* a replica is unreachable */
    const struct step step = BEGIN(MAINTENANCE, "list");
    now_ms += 700;
    list(step);
    check_retention(ARCHIVE_WAIT_NONE);
    ASSERT_STATUS(0, ARCHIVE_WAIT_CHECK);
    ck_assert_uint_eq(EXPECT(MAINTENANCE, "mark 40").marker.listed_ms, 700);
    mark(BEGIN(MAINTENANCE, "mark 40"));
    ASSERT_STATUS(40, ARCHIVE_WAIT_CHECK);
    EXPECT(MAINTENANCE, "wait 3600000");
}
END_TEST

/* The upload is this leader's own, which got no reply, or one of a former leader. */
START_TEST(a_marker_waits_for_uploads_that_may_still_arrive)
{
    begin_proof(40, ARCHIVE_WAIT_NONE);
    if (_i == 0) {
        plan_on_cut(&plan, &(struct cut){.first_idx = 5});
        end(BEGIN(URGENT, "write 0-5"), ERR_AGAIN);
    } else {
        plan_on_lead(&plan, now_ms);
        tell_erased(40);
        list(BEGIN(URGENT, "list"));
        EXPECT(URGENT, "idle");
        check_retention(ARCHIVE_WAIT_NONE);
    }
    now_ms = EXPECT(MAINTENANCE, "wait 60000").until_ms;
    begin_proof(40, ARCHIVE_WAIT_NONE);
    EXPECT(MAINTENANCE, "mark 40");
}
END_TEST

START_TEST(no_proof_runs_beside_a_listing)
{
    begin_proof(40, ARCHIVE_WAIT_NONE);
    const struct step step = BEGIN(MAINTENANCE, "mark 40");
    now_ms += LIST_MS;
    EXPECT(MAINTENANCE, "idle");
    drop_step(step);
    BEGIN(MAINTENANCE, "list");
    EXPECT(MAINTENANCE, "idle");
}
END_TEST

START_TEST(only_a_listing_proves_that_erased_content_was_deleted)
{
    const bool is_clean = _i == 1;
    begin_proof(40, ARCHIVE_WAIT_NONE);
    add(0, 5)->clean_idx = is_clean ? 40 : 39;
    add(0, 5)->clean_idx = 40;
    delete_object(BEGIN(MAINTENANCE, "delete #1"));
    EXPECT(MAINTENANCE, is_clean ? "mark 40" : "list");
}
END_TEST

/* An object must be stored more than IN_FLIGHT_MS before the marker's listing. The second one
 * isn't, so it is clean only up to its start, 5. */
START_TEST(a_marker_vouches_only_for_objects_that_its_listing_had)
{
    add(0, 5)->stored_ms = now_ms - IN_FLIGHT_MS - 1;
    add_marker(40, now_ms);
    list(early_listing());
    ASSERT_STATUS(0, ARCHIVE_WAIT_CHECK);
    check_retention(ARCHIVE_WAIT_NONE);
    ASSERT_STATUS(40, ARCHIVE_WAIT_CHECK);
    add(5, 9)->stored_ms = now_ms - IN_FLIGHT_MS;
    list(early_listing());
    ASSERT_STATUS(5, ARCHIVE_WAIT_CHECK);
}
END_TEST

START_TEST(markers_below_the_highest_confirmed_one_go)
{
    add_marker(20, now_ms);
    add_marker(10, now_ms);
    add_marker(50, now_ms + 500);
    add_marker(40, now_ms);
    check_retention(ARCHIVE_WAIT_NONE);
    unmark(BEGIN(MAINTENANCE, "unmark 20"));
    unmark(BEGIN(MAINTENANCE, "unmark 10"));
    now_ms = EXPECT(MAINTENANCE, "wait 500").until_ms;
    unmark(BEGIN(MAINTENANCE, "unmark 40"));
    EXPECT(MAINTENANCE, "idle");
    ASSERT_STATUS(50, ARCHIVE_WAIT_CHECK);
}
END_TEST

START_TEST(another_generation_stops_the_proof_and_calls_for_a_new_scan)
{
    plan.config.keeps_ms = 1;
    add_marker(30, 0);
    check_retention(ARCHIVE_WAIT_NONE);
    show_versions(BEGIN(MAINTENANCE, "list versions"), last_page);
    ASSERT_STATUS(30, ARCHIVE_WAIT_CHECK);
    begin_proof(35, ARCHIVE_WAIT_NONE);
    ASSERT_STATUS(30, ARCHIVE_WAIT_CHECK);
    begin_proof(40, ARCHIVE_WAIT_GENERATION);
    ASSERT_STATUS(0, ARCHIVE_WAIT_GENERATION);
    now_ms = EXPECT(MAINTENANCE, "wait 300000").until_ms;
    check_retention(ARCHIVE_WAIT_NONE);
    ASSERT_STATUS(0, ARCHIVE_WAIT_CHECK);
    EXPECT(MAINTENANCE, "mark 40");
}
END_TEST

START_TEST(keeps_ms_is_believed_if_the_storage_lists_no_versions)
{
    plan.config.keeps_ms = 7000;
    begin_proof(40, ARCHIVE_WAIT_NONE);
    mark(BEGIN(MAINTENANCE, "mark 40"));
    ASSERT_STATUS(0, ARCHIVE_WAIT_STORAGE);
    now_ms = EXPECT(MAINTENANCE, "wait 7000").until_ms;
    ASSERT_STATUS(0, ARCHIVE_WAIT_CHECK);
    show_versions(BEGIN(MAINTENANCE, "list versions"), (struct version_page){.is_refused = true});
    ASSERT_STATUS(40, ARCHIVE_WAIT_CHECK);
}
END_TEST

START_TEST(a_refusal_does_not_undo_what_a_scan_has_seen)
{
    plan.config.keeps_ms = 7000;
    begin_proof(40, ARCHIVE_WAIT_NONE);
    mark(BEGIN(MAINTENANCE, "mark 40"));
    now_ms = EXPECT(MAINTENANCE, "wait 7000").until_ms;
    show_versions(BEGIN(MAINTENANCE, "list versions"), page_with((struct version){0}));
    for (unsigned i = 0; i < 2; i++) {
        ASSERT_STATUS(0, ARCHIVE_WAIT_EXPIRY);
        now_ms = EXPECT(MAINTENANCE, "wait 300000").until_ms;
        show_versions(BEGIN(MAINTENANCE, "list versions"),
                      (struct version_page){.is_refused = true});
    }
    ASSERT_STATUS(0, ARCHIVE_WAIT_EXPIRY);
}
END_TEST

/* A scan pauses 300 ms for each delete marker that it passes. The last wait is the rest of the hour
 * between listings. */
START_TEST(a_storage_with_versions_must_show_that_they_have_expired)
{
    const enum archive_wait kept = _i == 0 ? ARCHIVE_WAIT_VERSIONING : ARCHIVE_WAIT_DENIED;
    begin_proof(40, kept);
    mark(BEGIN(MAINTENANCE, "mark 40"));
    show_versions(BEGIN(MAINTENANCE, "list versions"), (struct version_page){.is_refused = true});
    ASSERT_STATUS(0, kept);
    now_ms = EXPECT(MAINTENANCE, "wait 300000").until_ms;
    check_retention(kept);
    show_versions(BEGIN(MAINTENANCE, "list versions"), page_with((struct version){0}));
    ASSERT_STATUS(0, ARCHIVE_WAIT_EXPIRY);
    now_ms = EXPECT(MAINTENANCE, "wait 300000").until_ms;
    show_versions(BEGIN(MAINTENANCE, "list versions"),
                  page_with((struct version){.is_deletion = true}));
    ASSERT_STATUS(0, ARCHIVE_WAIT_CHECK);
    now_ms = EXPECT(MAINTENANCE, "wait 300").until_ms;
    ck_assert_str_ne(plan.versions.scan.after, "");
    show_versions(BEGIN(MAINTENANCE, "list versions"), last_page);
    ASSERT_STATUS(40, ARCHIVE_WAIT_CHECK);
    EXPECT(MAINTENANCE, "wait 2999700");
}
END_TEST

START_TEST(deleting_erased_content_voids_the_scan_at_hand)
{
    const bool is_clean = _i == 1;
    add_marker(30, 0);
    check_retention(ARCHIVE_WAIT_VERSIONING);
    show_versions(BEGIN(MAINTENANCE, "list versions"), last_page);
    add_marker(40, 0);
    const struct step step = BEGIN(MAINTENANCE, "list versions");
    add(0, 5)->clean_idx = is_clean ? 40 : 20;
    add(0, 5)->clean_idx = 40;
    delete_object(BEGIN(MAINTENANCE, "delete #1"));
    show_versions(step, last_page);
    ASSERT_STATUS(is_clean ? 40 : 20, ARCHIVE_WAIT_CHECK);
}
END_TEST

START_TEST(a_late_object_voids_the_proof_also_if_another_node_deletes_it)
{
    add(0, 5)->clean_idx = 40;
    add_marker(40, 0);
    check_retention(ARCHIVE_WAIT_VERSIONING);
    show_versions(BEGIN(MAINTENANCE, "list versions"), last_page);
    add(0, 3);
    list(early_listing());
    check_retention(ARCHIVE_WAIT_VERSIONING);
    EXPECT(MAINTENANCE, "wait 3600000");
    list_without(early_listing(), 2);
    check_retention(ARCHIVE_WAIT_VERSIONING);
    ASSERT_STATUS(0, ARCHIVE_WAIT_CHECK);
    EXPECT(MAINTENANCE, "list versions");
}
END_TEST

int main(void)
{
    TCase *tcase = planner_case("archive_erasure");
    tcase_add_test(tcase, a_marker_needs_a_listing_that_began_after_the_erasure);
    tcase_add_loop_test(tcase, a_marker_waits_for_uploads_that_may_still_arrive, 0, 2);
    tcase_add_test(tcase, no_proof_runs_beside_a_listing);
    tcase_add_loop_test(tcase, only_a_listing_proves_that_erased_content_was_deleted, 0, 2);
    tcase_add_test(tcase, a_marker_vouches_only_for_objects_that_its_listing_had);
    tcase_add_test(tcase, markers_below_the_highest_confirmed_one_go);
    tcase_add_test(tcase, another_generation_stops_the_proof_and_calls_for_a_new_scan);
    tcase_add_test(tcase, keeps_ms_is_believed_if_the_storage_lists_no_versions);
    tcase_add_test(tcase, a_refusal_does_not_undo_what_a_scan_has_seen);
    tcase_add_loop_test(tcase, a_storage_with_versions_must_show_that_they_have_expired, 0, 2);
    tcase_add_loop_test(tcase, deleting_erased_content_voids_the_scan_at_hand, 0, 2);
    tcase_add_test(tcase, a_late_object_voids_the_proof_also_if_another_node_deletes_it);
    return run_case(tcase);
}
