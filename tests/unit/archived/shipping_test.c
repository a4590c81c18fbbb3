/* Tests how a new leader's planner judges the archive that it finds, a copy of its log in object
 * storage, and uploads new entries. It *locates* an object by comparing the hash chain in the
 * object's name with the log's. An object of another history is *foreign*, and blocks all uploads
 * if the archive ends with it. Entries are uploaded up to a consistent *cut*, where a restore can
 * end. Its position, a number in the global order of events, goes into the name of the cut's last
 * object.
 *
 * The plan starts with an empty archive and a log of 100 entries. add(a, b) adds an object with the
 * entries in (a, b]; objects are numbered from 1. BEGIN asserts the next step, urgent or
 * maintenance, and starts it; EXPECT only asserts it. Waits are in ms. The interval is 5 s,
 * listings are an hour apart, and an unanswered upload may arrive for a minute.
 *
 * "write 5-9" uploads the entries in (5, 9], and "idle" means no step until new facts come. `store`
 * and `locate` end their steps with success, and `list` answers with the known objects;
 * early_listing begins a listing before its time. status() has the entry (idx) and the cut
 * (position) that the archive reaches, and the time by which it has all commits (current_ms). Its
 * state is FORKED if foreign objects exist but don't block. allow_old_key lets the planner read
 * objects under the encryption key OLD_KEY. ERR_READ means that no request was sent, ERR_IO that
 * the storage refuses, and ERR_AGAIN a passing error. */
#include "tests/unit/archived/planner.h"

/* Begins a term and lists the archive. The leader was last confirmed before that listing. */
static void take_over(void)
{
    plan_on_lead(&plan, now_ms);
    plan_on_log(&plan, &(struct log_facts){.commit_idx = 100, .confirmed_ms = now_ms - 1});
    EXPECT(MAINTENANCE, "idle");
    ck_assert_int_eq(status().state, ARCHIVE_STARTING);
    list(BEGIN(URGENT, "list"));
    ck_assert_int_eq(status().state, ARCHIVE_STARTING);
}

/* Tells the planner a cut at this entry. A position of 0 means that the cut has none. idx + 2 is
 * the commit index after the position was taken, up to which a reader looks for the cut's end. */
static void cut(uint64_t idx, uint64_t position)
{
    plan_on_cut(&plan, &(struct cut){idx, idx + 2, position, now_ms});
}

/* The located object vouches for the one before it, whose last chain is its first. The next number
 * continues from the listed ones. */
START_TEST(one_read_of_the_log_judges_a_chain_of_objects)
{
    add(0, 5)->delete_failed_ms = 1;
    add(5, 9)->name.position = 70;
    plan.number = 0;
    take_over();
    cut(12, 80);
    locate(BEGIN(URGENT, "locate 8-9"));
    const struct step step = BEGIN(URGENT, "write 9-12");
    ck_assert(status().state == ARCHIVE_SHIPS && status().idx == 9 && status().position == 70);
    ck_assert(status().stored_bytes == 200 && status().newest == object(2) && !status().is_damaged);
    ck_assert_int_eq(object(1)->delete_failed_ms, 0);
    ck_assert_uint_eq(store(step).number, 3);
}
END_TEST

/* The object might be a later leader's, until this one has confirmed after the listing that nothing
 * more was committed. */
START_TEST(an_object_beyond_the_log_is_foreign_once_the_leader_is_confirmed)
{
    add(0, 101);
    take_over();
    cut(12, 80);
    EXPECT(URGENT, "idle");
    ck_assert_int_eq(status().state, ARCHIVE_STARTING);
    plan_on_log(&plan, &(struct log_facts){.commit_idx = 100, .confirmed_ms = now_ms});
    EXPECT(URGENT, "idle");
    ck_assert(status().state == ARCHIVE_BLOCKED && status().waits == ARCHIVE_WAIT_DIVERGED);
    ck_assert_uint_eq(status().idx, 0);
    list_without(early_listing(), 1);
    EXPECT(URGENT, "write 0-12");
}
END_TEST

START_TEST(another_history_blocks_only_if_it_ends_later)
{
    const bool ends_later = _i == 1;
    add(0, ends_later ? 99 : 100);
    add(0, 100)->name.last_chain++;
    take_over();
    cut(100, 80);
    locate(BEGIN(URGENT, "locate 99-100"));
    if (ends_later)
        locate(BEGIN(URGENT, "locate 98-99"));
    EXPECT(URGENT, ends_later ? "idle" : "write 100-100");
    ck_assert_int_eq(status().state, ends_later ? ARCHIVE_BLOCKED : ARCHIVE_FORKED);
    EXPECT(MAINTENANCE, "wait 3600000");
}
END_TEST

START_TEST(an_archive_under_an_unknown_key_blocks)
{
    add(0, 5)->name.key_id = OLD_KEY + 2;
    allow_old_key();
    take_over();
    cut(12, 80);
    EXPECT(URGENT, "idle");
    ck_assert_int_eq(status().state, ARCHIVE_OTHER_KEY);
}
END_TEST

START_TEST(entries_under_an_unknown_key_are_uploaded_again)
{
    add(0, 5)->name.key_id = OLD_KEY;
    add(5, 9);
    take_over();
    locate(BEGIN(URGENT, "locate 8-9"));
    store(BEGIN(URGENT, "write 0-5"));
    ck_assert(plan.finding.damage == DAMAGE_OTHER_KEY && plan.finding.object.number == 1);
    ck_assert(status().state == ARCHIVE_FORKED && status().idx == 9);
}
END_TEST

START_TEST(chains_are_compared_only_under_their_own_key)
{
    add(0, 5)->name.key_id = OLD_KEY;
    add(2, 5);
    add(5, 9);
    object(1)->name.last_chain = 1234;
    allow_old_key();
    take_over();
    locate(BEGIN(URGENT, "locate 8-9"));
    const struct step step = BEGIN(URGENT, "locate 4-5");
    ck_assert_uint_eq(step.key_id, OLD_KEY);
    plan_on_located(&plan, &step, 1234);
    end(step, ERR_OK);
    EXPECT(URGENT, "idle");
    ck_assert_int_eq(status().state, ARCHIVE_SHIPS);
}
END_TEST

START_TEST(nothing_is_written_or_deleted_while_an_object_is_unjudged)
{
    add(0, 5);
    add(0, 5);
    add(5, 5)->owner = OWNER_UNKNOWN;
    object(3)->name.last_chain = chain_at(5);
    cut(12, 80);
    EXPECT(MAINTENANCE, "idle");
    locate(BEGIN(URGENT, "locate 4-5"));
    EXPECT(URGENT, "write 5-12");
    EXPECT(MAINTENANCE, "delete #1");
}
END_TEST

START_TEST(only_the_object_that_ends_a_cut_has_its_position)
{
    const int64_t taken_ms = now_ms;
    plan.config.key_id = 5;
    tell_erased(4);
    cut(12, 80);
    now_ms++;
    const struct step step = BEGIN(URGENT, "write 0-12");
    struct reading part = {.name.last = 6};
    ck_assert(step.cut.second_idx == 14 && step.settled_by_idx == 12);
    EXPECT(URGENT, "idle");
    ck_assert(plan_on_read(&plan, &step, &part));
    plan_on_stored(&plan, &step, &part, 100, now_ms);
    end(step, ERR_OK);
    ck_assert(status().idx == 6 && status().position == 0 && status().current_ms == 0);
    const struct object_name name = store(BEGIN(URGENT, "write 6-12"));
    ck_assert(name.position == 80 && name.erased_idx == 4 && name.key_id == 5 && name.level == 0);
    ck_assert(status().idx == 12 && status().position == 80 && status().current_ms == taken_ms);
    EXPECT(URGENT, "idle");
}
END_TEST

START_TEST(a_begun_cut_is_finished_and_then_the_latest_follows)
{
    cut(10, 70);
    cut(12, 80);
    EXPECT(URGENT, "write 0-12");
    cut(20, 90);
    cut(30, 95);
    ck_assert_uint_eq(store(BEGIN(URGENT, "write 0-12")).position, 80);
    ck_assert_uint_eq(store(BEGIN(URGENT, "write 12-30")).position, 95);
    EXPECT(URGENT, "idle");
}
END_TEST

START_TEST(a_cut_without_a_position_gives_way_to_a_later_one)
{
    cut(12, 0);
    const struct step step = BEGIN(URGENT, "write 0-12");
    now_ms++;
    cut(20, 90);
    store(step);
    ck_assert_int_eq(status().current_ms, now_ms - 1);
    ck_assert_uint_eq(store(BEGIN(URGENT, "write 12-20")).position, 90);
}
END_TEST

START_TEST(an_idle_bucket_ships_an_empty_object_only_for_a_new_position)
{
    add(0, 12)->name.position = 80;
    cut(12, 80);
    EXPECT(URGENT, "idle");
    ck_assert_int_eq(status().current_ms, now_ms);
    cut(11, 85); /* another leader has gone beyond this cut */
    EXPECT(URGENT, "idle");
    cut(12, 81);
    const struct object_name name = store(BEGIN(URGENT, "write 12-12"));
    ck_assert(name.position == 81 && name.after_chain == chain_at(12) &&
              name.last_chain == chain_at(12));
}
END_TEST

/* An empty object copies its chain from an object under the current key. Without one, it must hold
 * an entry. */
START_TEST(the_last_entry_is_repeated_if_only_an_old_key_has_its_chain)
{
    add(0, 12)->name.key_id = OLD_KEY;
    add(0, 12);
    cut(12, 80);
    const struct step step = BEGIN(URGENT, "write 12-12");
    struct reading reading = reading_of(step);
    plan_on_deleted(&plan, &(struct step){.object = object(2)->name});
    ck_assert(!plan_on_read(&plan, &step, &reading));
    end(step, ERR_OK);
    EXPECT(URGENT, "write 11-12");
}
END_TEST

/* A rewrite is a compaction of the log's entries in (after, last]. The step may read up to entry
 * 14, so a rewrite within (5, 14] outdates it. */
START_TEST(a_reading_is_dropped_if_its_entries_were_rewritten)
{
    static const struct {
        uint64_t after, last;
        bool is_put;
    } rows[] = {{0, 5, true}, {0, 6, false}, {13, 20, false}, {14, 20, true}};
    add(0, 5);
    cut(12, 80);
    for (size_t i = 0; i < sizeof rows / sizeof *rows; i++) {
        const struct step step = BEGIN(URGENT, "write 5-12");
        struct reading reading = reading_of(step);
        plan_on_rewritten(&plan, rows[i].after, rows[i].last);
        ck_assert_int_eq(plan_on_read(&plan, &step, &reading), rows[i].is_put);
        end(step, ERR_OK);
    }
}
END_TEST

/* The object may then differ from the log, and isn't known to be free of any erased content (clean
 * up to 0). */
START_TEST(an_upload_that_was_listed_and_rewritten_meanwhile_counts_once_and_as_unknown)
{
    cut(12, 80);
    const struct step step = BEGIN(URGENT, "write 0-12");
    struct reading reading = reading_of(step);
    ck_assert(plan_on_read(&plan, &step, &reading));
    listing_insert(&plan.listing, &(struct listed){.name = reading.name});
    plan_on_rewritten(&plan, 0, 5);
    tell_erased(40);
    plan_on_stored(&plan, &step, &reading, 100, now_ms);
    ck_assert_uint_eq(listing_count(&plan.listing), 1);
    ck_assert(object(1)->content == CONTENT_UNKNOWN && listed_clean_idx(object(1)) == 0);
}
END_TEST

/* Compaction empties the prepare of a two-phase commit once a later entry has stored its events. If
 * that entry lies beyond settled_by_idx (`lacks_parts`), a restore would miss them, so nothing is
 * uploaded. */
START_TEST(an_emptied_prepare_waits_for_the_next_cut)
{
    const bool ships = _i == 1;
    add(3, 5);
    if (ships)
        cut(12, 80);
    const struct step step = BEGIN(URGENT, ships ? "write 5-12" : "write 0-3");
    ck_assert_uint_eq(step.settled_by_idx, ships ? 12 : 5);
    ck_assert(!plan_on_read(&plan, &step, &(struct reading){.lacks_parts = true}));
    end(step, ERR_OK);
    EXPECT(URGENT, "idle");
    cut(20, 90);
    store(BEGIN(URGENT, "write 5-20"));
    EXPECT(URGENT, "write 0-3");
}
END_TEST

START_TEST(a_listing_keeps_what_is_known_and_what_was_stored_beside_it)
{
    struct listed *known = add(0, 5);
    known->content = CONTENT_DIFFERS;
    known->local_size = 90;
    known->clean_idx = 30;
    known->delete_failed_ms = 1;
    known->rewrite_failed_ms = 2;
    const struct step step = early_listing();
    cut(12, 80);
    store(BEGIN(URGENT, "write 5-12"));
    list_without(step, 2);
    known = object(1);
    ck_assert(known->owner == OWNER_THIS_LOG && known->content == CONTENT_DIFFERS);
    ck_assert(known->local_size == 90 && known->clean_idx == 30);
    ck_assert(known->delete_failed_ms == 1 && known->rewrite_failed_ms == 2);
    ck_assert_uint_eq(status().idx, 12);
    EXPECT(MAINTENANCE, "wait 3600000");
}
END_TEST

START_TEST(an_upload_without_a_reply_is_looked_for_when_it_must_have_ended)
{
    const bool was_sent = _i == 1;
    cut(12, 80);
    end(BEGIN(URGENT, "write 0-12"), was_sent ? ERR_AGAIN : ERR_READ);
    EXPECT(MAINTENANCE, was_sent ? "wait 60000" : "idle");
    now_ms += IN_FLIGHT_MS - 1;
    list(early_listing());
    EXPECT(MAINTENANCE, was_sent ? "wait 1" : "wait 3600000");
    now_ms++;
    list(early_listing());
    EXPECT(MAINTENANCE, "wait 3600000");
}
END_TEST

/* `random` takes up to half off a pause: 999 % 500 of 1000 ms. ERR_IO gets the longest pause at
 * once. */
START_TEST(pauses_double_up_to_twelve_intervals_and_end_with_a_success)
{
    static const char *const waits[] = {"wait 1000",  "wait 2000",  "wait 4000", "wait 8000",
                                        "wait 16000", "wait 32000", "wait 60000"};
    cut(12, 80);
    for (size_t i = 0; i < sizeof waits / sizeof *waits; i++) {
        end(BEGIN(URGENT, "write 0-12"), ERR_AGAIN);
        now_ms = EXPECT(URGENT, waits[i]).until_ms;
    }
    store(BEGIN(URGENT, "write 0-12"));
    cut(20, 90);
    const struct step step = BEGIN(URGENT, "write 12-20");
    plan_on_ended(&plan, &step, &(struct step_result){.err = ERR_AGAIN, .random = 999}, now_ms);
    now_ms = EXPECT(URGENT, "wait 501").until_ms;
    end(BEGIN(URGENT, "write 12-20"), ERR_IO);
    plan_retry_by(&plan, now_ms + 70000);
    EXPECT(URGENT, "wait 60000");
    plan_retry_by(&plan, now_ms + 200);
    EXPECT(URGENT, "wait 200");
}
END_TEST

START_TEST(an_archive_may_end_with_an_empty_object)
{
    add(0, 12)->name.key_id = OLD_KEY;
    add(12, 12)->name.last_chain = chain_at(12);
    allow_old_key();
    take_over();
    for (unsigned key = 0; key < 2; key++)
        locate(BEGIN(URGENT, "locate 11-12"));
    cut(12, 80);
    EXPECT(URGENT, "write 12-12");
}
END_TEST

START_TEST(no_cut_is_taken_over_from_another_history)
{
    add(0, 12)->owner = OWNER_FOREIGN;
    object(1)->name.position = 99;
    cut(12, 80);
    ck_assert_uint_eq(store(BEGIN(URGENT, "write 0-12")).position, 80);
}
END_TEST

START_TEST(an_object_that_appears_later_is_judged_and_outranked)
{
    struct listing listing = {0};
    const struct listed late = {.name = {.last = 5, .last_chain = chain_at(5), .number = 8},
                                .usable_idx = 5};
    const struct step step = early_listing();
    listing_insert(&listing, &late);
    plan_on_listed(&plan, &step, &listing, now_ms);
    end(step, ERR_OK);
    cut(12, 80);
    locate(BEGIN(URGENT, "locate 4-5"));
    ck_assert_uint_eq(store(BEGIN(URGENT, "write 5-12")).number, 9);
}
END_TEST

int main(void)
{
    TCase *tcase = planner_case("archive_shipping");
    tcase_add_test(tcase, one_read_of_the_log_judges_a_chain_of_objects);
    tcase_add_test(tcase, an_object_beyond_the_log_is_foreign_once_the_leader_is_confirmed);
    tcase_add_loop_test(tcase, another_history_blocks_only_if_it_ends_later, 0, 2);
    tcase_add_test(tcase, an_archive_under_an_unknown_key_blocks);
    tcase_add_test(tcase, entries_under_an_unknown_key_are_uploaded_again);
    tcase_add_test(tcase, chains_are_compared_only_under_their_own_key);
    tcase_add_test(tcase, nothing_is_written_or_deleted_while_an_object_is_unjudged);
    tcase_add_test(tcase, only_the_object_that_ends_a_cut_has_its_position);
    tcase_add_test(tcase, a_begun_cut_is_finished_and_then_the_latest_follows);
    tcase_add_test(tcase, a_cut_without_a_position_gives_way_to_a_later_one);
    tcase_add_test(tcase, an_idle_bucket_ships_an_empty_object_only_for_a_new_position);
    tcase_add_test(tcase, the_last_entry_is_repeated_if_only_an_old_key_has_its_chain);
    tcase_add_test(tcase, a_reading_is_dropped_if_its_entries_were_rewritten);
    tcase_add_test(tcase,
                   an_upload_that_was_listed_and_rewritten_meanwhile_counts_once_and_as_unknown);
    tcase_add_loop_test(tcase, an_emptied_prepare_waits_for_the_next_cut, 0, 2);
    tcase_add_test(tcase, a_listing_keeps_what_is_known_and_what_was_stored_beside_it);
    tcase_add_loop_test(tcase, an_upload_without_a_reply_is_looked_for_when_it_must_have_ended, 0,
                        2);
    tcase_add_test(tcase, pauses_double_up_to_twelve_intervals_and_end_with_a_success);
    tcase_add_test(tcase, an_archive_may_end_with_an_empty_object);
    tcase_add_test(tcase, no_cut_is_taken_over_from_another_history);
    tcase_add_test(tcase, an_object_that_appears_later_is_judged_and_outranked);
    return run_case(tcase);
}
