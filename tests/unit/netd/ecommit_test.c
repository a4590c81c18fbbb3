/* Tests ECOMMIT, the conditional transaction in one command, and reads with STATE, which also tell
 * how a stream begins and ends: their limits, and the replies that a healthy single node never
 * gives. A *guard* is one precondition, and a *ticket* is the delivery that an ACK clause names.
 *
 * The test plays the client, the buckets (shards) and the coordinator of two-phase commits. SEND
 * starts commands, take_question and ANSWER serve a bucket's next request, and REFUSE_TRANSACTION
 * fails the transaction at the coordinator. A bucket says ERR_NOTFOUND where a mere check of guards
 * passes. The streams a, c and d are in the partitions 28, 24 and 2. session_need is the watermark,
 * a count of a partition's events, that the connection's later reads must see. A partition is in
 * the bucket of its number modulo 4.
 *
 * REQUEST is an idempotency key, and COMMAND an id that only one request may commit; any other is a
 * `repeat`. EXPECT demands a stream's version, and UNLESS that no event matches a query; {d} is the
 * partition key of stream d. A bucket names a failed guard by its `label`, its number from 1, and a
 * stream's `length` is its last version plus 1. Replies are RESP3's lines with spaces between them.
 * try_to_send returns false if a command must wait, and the teardown fails if a request or a reply
 * is left over. */
#include <stdio.h>

#include "netd/commands/lookup.h"
#include "proto/deletion.h"
#include "proto/groups.h"
#include "tests/unit/netd/command_run.h"
#include "tests/unit/run.h"

#define COMMIT  "ECOMMIT REQUEST r"
#define CHECKED "%3 +outcome +committed +versions *0 +position _"
#define UNKNOWN "-TIMEOUT outcome unknown, all or nothing is stored: send the same request again"

#define REFUSE(...) (take_question(TAG_append_req), ANSWER(fail_reply, __VA_ARGS__))

START_TEST(a_conflict_says_what_was_found_and_later_reads_see_it)
{
    static const struct {
        struct msg_fail_reply found;
        uint32_t partition;
        const char *reply;
    } cases[] = {
        {{.label = 1, .length = 1},
         28,
         "-WRONGVER guard 0 version 0: the stream is at this version"},
        {{.label = 1}, 28, "-WRONGVER guard 0 version empty: the stream has no events"},
        {{.label = 2, .position = 9},
         2,
         "-WRONGVER guard 1 position 9: the event at this position matches"},
    };
    run_join_cluster();
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        struct msg_fail_reply failure = cases[i].found;
        failure.error = ERR_CHANGED;
        failure.text = span_str("changed");
        failure.watermark = 10 + i;
        SEND(COMMIT " EXPECT a 5 UNLESS 1 {d} EVENT c E p");
        end_transaction((struct transaction_outcome){.failure = &failure});
        CHECK_REPLY(cases[i].reply);
        ck_assert_uint_eq(session_need(&run.client.session, cases[i].partition), 10 + i);
    }
    SEND(COMMIT " EXPECT a 5");
    REFUSE(.error = ERR_CHANGED, .label = 2, .text = span_str("by no guard of this request"));
    CHECK_REPLY("-WRONGVER by no guard of this request");
}
END_TEST

START_TEST(later_reads_see_the_command_of_a_repeat)
{
    run_join_cluster();
    SEND(COMMIT " COMMAND d pay EVENT d E p EVENT a E p");
    REFUSE_TRANSACTION(.error = ERR_REPEAT, .position = 9, .watermark = 7);
    CHECK_REPLY("%3 +outcome +repeat +versions *0 +position 9");
    ck_assert_uint_eq(session_need(&run.client.session, 2), 7);
}
END_TEST

/* After a definite refusal by the coordinator, netd asks the bucket of COMMAND's stream whether
 * another request has committed the command. */
START_TEST(only_a_final_refusal_of_several_keys_asks_for_the_command)
{
    SEND(COMMIT " COMMAND d pay EVENT d E p");
    REFUSE(.error = ERR_EXISTS, .text = span_str("stored"));
    CHECK_REPLY_HAS("-EXISTS stored: this REQUEST id was used for other events");
    SEND(COMMIT " COMMAND d pay EVENT d E p EVENT a E p");
    REFUSE_TRANSACTION(.error = ERR_TIMEOUT, .text = span_str("late"));
    CHECK_REPLY(UNKNOWN);
    SEND(COMMIT " COMMAND d pay EVENT d E p EVENT a E p");
    REFUSE_TRANSACTION(.error = ERR_INVALID, .text = span_str("first"));
    REFUSE(.error = ERR_READ, .text = span_str("second"));
    ck_assert_uint_eq(run.bucket, 2);
    CHECK_REPLY("-READERR second");
}
END_TEST

/* The errors are no valid ones, and the last reply lacks the event. */
START_TEST(an_answer_that_cannot_be_read_leaves_the_outcome_unknown)
{
    const uint64_t errors[] = {ERR_OK, ERR_COUNT};
    for (size_t i = 0; i < 2; i++) {
        SEND(COMMIT " EVENT a E p EVENT d E p");
        REFUSE_TRANSACTION(.error = errors[i]);
        CHECK_REPLY(UNKNOWN);
    }
    SEND(COMMIT " EVENT a E p");
    take_question(TAG_append_req);
    ANSWER(append_reply, .count = 0);
    CHECK_REPLY(UNKNOWN);
}
END_TEST

START_TEST(a_missing_group_is_named)
{
    SEND(COMMIT " ACK a mail 0-1@1");
    take_question(TAG_group_req);
    ANSWER(group_reply, .outcome = GROUP_NO_GROUP);
    CHECK_REPLY("-NOGROUP No such consumer group 'mail'");
}
END_TEST

START_TEST(it_takes_20000_guards_and_1000_tickets)
{
    send_many(COMMIT, " EXPECT a 5", 20000);
    REFUSE(.error = ERR_NOTFOUND);
    CHECK_REPLY(CHECKED);
    send_many(COMMIT " EVENT d E p", " ACK a g #-1@1", 1000);
    REFUSE_TRANSACTION(.error = ERR_CHANGED, .label = 1000);
    CHECK_REPLY_HAS("-WRONGVER guard 999 ticket");
    send_many(COMMIT " EVENT d E p", " ACK a g #-1@1", 1001);
    CHECK_REPLY("-MAXSIZE too many guards: expected at most 20000, and 1000 of them ACK");
}
END_TEST

/* COMPAT also recognises an event that was stored under an idempotency key. That key is the request
 * id and "-0" here, and has at most 255 bytes. */
START_TEST(compat_looks_for_each_key_that_can_exist)
{
    for (int len = 253; len <= 254; len++) {
        char line[320];
        struct rec_new_event event;
        (void)snprintf(line, sizeof line, "ECOMMIT REQUEST %0*d COMPAT EVENT a E p", len, 0);
        SEND(line);
        struct span events = QUESTION(append_req).events;
        ck_assert_int_eq(rec_next_new_event(&events, &event), ERR_OK);
        ck_assert_uint_eq(event.other_id.len, len == 253 ? sizeof(struct uuid) : 0);
        ANSWER(fail_reply, .error = ERR_READ);
        CHECK_REPLY_HAS("-READERR");
    }
}
END_TEST

/* The UUID is the partition key of stream d. COMMAND needs an event under its stream's key, which
 * records it. */
START_TEST(a_mistake_names_its_clause)
{
    SEND(COMMIT
         " EXPECT d 1 UNLESS 1 {be95d493-f2ec-5288-aab8-8d6bb37ec763} UNLESS 1 {d} EVENT d E p");
    CHECK_REPLY_HAS("-INVALIDARG guard 1 (UNLESS): ");
    SEND(COMMIT " COMMAND d pay EVENT a E p");
    CHECK_REPLY_HAS("expected one in its scope 'd', or in a stream");
}
END_TEST

START_TEST(it_waits_while_the_nodes_write_a_new_data_format)
{
    run.services.formats.appends_wait = true;
    ck_assert(!try_to_send(COMMIT " EVENT a E p") && run.client.is_stalled);
}
END_TEST

START_TEST(a_client_that_leaves_during_its_checks_acknowledges_nothing)
{
    SEND(COMMIT " EXPECT a 5 EXPECT d 5 ACK a g 0-1@1");
    REFUSE(.error = ERR_NOTFOUND);
    hang_up();
    REFUSE(.error = ERR_NOTFOUND);
}
END_TEST

START_TEST(a_client_may_leave_while_a_reply_waits_for_an_earlier_one)
{
    SEND(COMMIT " EXPECT d 5; " COMMIT " EXPECT a 5");
    REFUSE(.error = ERR_NOTFOUND);
    CHECK_REPLY("");
    hang_up();
    REFUSE(.error = ERR_NOTFOUND);
}
END_TEST

/* A command with more than LOOKUPS_NARROW_MAX keys counts its memory in wide_bytes. The last
 * request asks for the COMMAND. */
START_TEST(checks_count_in_the_bounds_of_the_node_until_they_are_answered)
{
    struct router_stats stats;
    send_many(COMMIT " COMMAND d pay", " EXPECT s# 5", LOOKUPS_NARROW_MAX + 1);
    router_get_stats(run.services.router, &stats);
    ck_assert(stats.queued_bytes > 0 && run.services.wide_bytes > 0);
    for (uint32_t i = 0; i <= LOOKUPS_NARROW_MAX; i++)
        REFUSE(.error = ERR_NOTFOUND);
    ck_assert_uint_eq(run.services.wide_bytes, 0);
    REFUSE(.error = ERR_NOTFOUND);
    CHECK_REPLY(CHECKED);
}
END_TEST

START_TEST(only_commits_and_reads_with_state_run_side_by_side)
{
    SEND(COMMIT " EXPECT a 5");
    ck_assert(!try_to_send("ESCAN d - +") && !try_to_send("ESCAN d - + COUNT 1"));
    ck_assert(!try_to_send("EQUERY {d}") && !try_to_send("EQUERY {d} TAGS STATE"));
    ck_assert(!try_to_send("XLEN d"));
    SEND("ESCAN d - + STATE; EQUERY {d} STATE; " COMMIT " EXPECT c 5");
    ck_assert(!try_to_send("XADD a * f v"));
    hang_up();
    REFUSE(.error = ERR_NOTFOUND);
    REFUSE(.error = ERR_NOTFOUND);
}
END_TEST

START_TEST(a_read_has_the_consistency_that_it_names)
{
    run_join_cluster();
    SEND("ESCAN d - + STATE CONSISTENCY linearizable");
    ck_assert_int_eq(run.client.replies.first->lookup.call.consistency, CONSISTENCY_LINEARIZABLE);
    hang_up();
}
END_TEST

/* A token is the partition's watermark at the read, and the partition. */
START_TEST(the_state_of_a_whole_stream_costs_one_request)
{
    SEND(_i == 0 ? "ESCAN d - + STATE" : "ESCAN d 0 9223372036854775807 STATE");
    take_question(TAG_scan_stream_req);
    ANSWER(events_reply, .watermark = 20);
    CHECK_REPLY_HAS("+first :0 +last _ +start +whole +token 20@2");
}
END_TEST

/* Starts a read whose page is empty, so that the bucket is asked for the stream's ends. */
static void read_trimmed_stream(void)
{
    SEND("ESCAN d 0 1 STATE");
    take_question(TAG_scan_stream_req);
    ANSWER(events_reply, .watermark = 20, .first = 3);
    take_question(TAG_version_req);
}

/* `first_before` is the stream's first version at the time when this event was appended. */
static void answer_event(const struct rec_stored_event *event, uint64_t first_before)
{
    struct buf list = {0};
    rec_pack_stored_event(&list, event);
    ANSWER(events_reply, .count = 1, .events = buf_span(&list), .first_before = first_before);
    buf_release(&list);
}

/* Answers with a record of the deletion log that has this element. A `next` of 0 ends the range.
 * The deletion log is the partition's stream `$deletions`. */
static void answer_record(const char *element, uint64_t next)
{
    struct buf metadata = {0};
    struct buf list = {0};
    buf_printf(&metadata, "{\"entry\":1,\"streams\":[%s]}", element);
    rec_pack_stored_event(&list, &(struct rec_stored_event){.partition_key = deletions_key(2),
                                                            .stream = span_str(DELETIONS_STREAM),
                                                            .metadata = buf_span(&metadata)});
    ANSWER(events_reply, .count = 1, .events = buf_span(&list), .more = next != 0, .next = next);
    buf_release(&metadata);
    buf_release(&list);
}

/* A stream that has been empty counts as deleted only if a record in the deletion log erases all
 * its earlier versions (`erased_below`), and otherwise as trimmed. netd searches that log
 * backwards, down to the sequence of the last event that is gone. */
START_TEST(a_stream_may_be_deleted_while_its_state_is_read)
{
    read_trimmed_stream();
    ANSWER(number_reply, .present = true, .first = 3, .value = 5, .watermark = 21);
    const struct msg_scan_stream_req first = QUESTION(scan_stream_req);
    ck_assert(first.from == 3 && first.to == 5 && first.count == 1 && first.watermark == 21);
    ck_assert(!first.reverse && (first.omit & PART_PAYLOAD) != 0);
    ANSWER(events_reply, .first = 8);
    take_question(TAG_version_req);
    ANSWER(number_reply, .first = 8, .watermark = 30);
    const struct msg_scan_stream_req gone = QUESTION(scan_stream_req);
    ck_assert(gone.from == 7 && gone.to == 7 && gone.with_trimmed == 1);
    answer_event(&(struct rec_stored_event){.version = 7, .sequence = 25}, 0);
    const struct msg_scan_partition_req log = QUESTION(scan_partition_req);
    ck_assert(log.reverse && log.from == UINT64_MAX && log.to == 25 && log.filter.len > 0);
    answer_record("{\"stream\":\"d\",\"first\":8,\"erased_below\":8}", 0);
    CHECK_REPLY_HAS("+first :8 +last _ +start +deleted +token 20@2");
}
END_TEST

/* An older replica skips the trimmed event, and a corrupt one can't read it. Neither record erases
 * all of stream d below version 3. */
START_TEST(without_its_lower_bound_the_deletion_log_is_searched_to_its_start)
{
    read_trimmed_stream();
    ANSWER(number_reply, .present = true, .first = 3, .value = 5, .watermark = 21);
    take_question(TAG_scan_stream_req);
    answer_event(&(struct rec_stored_event){.version = 3, .sequence = 15}, 3);
    take_question(TAG_scan_stream_req);
    if (_i == 0)
        answer_event(&(struct rec_stored_event){.version = 3, .sequence = 15}, 3);
    else
        ANSWER(fail_reply, .error = ERR_READ, .text = span_str("corrupt"));
    struct msg_scan_partition_req log = QUESTION(scan_partition_req);
    ck_assert(log.from == 15 && log.to == 0);
    answer_record("{\"stream\":\"d\",\"first\":3,\"erased_below\":2}", 9);
    log = QUESTION(scan_partition_req);
    ck_assert(log.from == 9 && log.to == 0);
    answer_record("{\"stream\":\"dd\",\"first\":3,\"erased_below\":3}", 0);
    CHECK_REPLY_HAS("+first :3 +last :5 +start +trimmed +token 20@2");
}
END_TEST

START_TEST(a_deletion_log_that_cannot_be_read_is_an_error)
{
    read_trimmed_stream();
    ANSWER(number_reply, .first = 3, .watermark = 21);
    take_question(TAG_scan_stream_req);
    ANSWER(events_reply, .first = 3);
    take_question(TAG_scan_partition_req);
    ANSWER(fail_reply, .error = ERR_READ, .text = span_str("corrupt"));
    CHECK_REPLY("-READERR corrupt");
}
END_TEST

START_TEST(a_state_that_cannot_be_read_is_an_error)
{
    for (unsigned answered = 0; answered < 2; answered++) {
        read_trimmed_stream();
        if (answered == 1) {
            ANSWER(number_reply, .present = true, .first = 3, .value = 5);
            take_question(TAG_scan_stream_req);
        }
        ANSWER(fail_reply, .error = ERR_READ, .text = span_str("corrupt"));
        CHECK_REPLY("-READERR corrupt");
    }
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("ecommit");
    tcase_add_checked_fixture(tcase, run_setup, run_teardown);
    tcase_add_test(tcase, a_conflict_says_what_was_found_and_later_reads_see_it);
    tcase_add_test(tcase, later_reads_see_the_command_of_a_repeat);
    tcase_add_test(tcase, only_a_final_refusal_of_several_keys_asks_for_the_command);
    tcase_add_test(tcase, an_answer_that_cannot_be_read_leaves_the_outcome_unknown);
    tcase_add_test(tcase, a_missing_group_is_named);
    tcase_add_test(tcase, it_takes_20000_guards_and_1000_tickets);
    tcase_add_test(tcase, compat_looks_for_each_key_that_can_exist);
    tcase_add_test(tcase, a_mistake_names_its_clause);
    tcase_add_test(tcase, it_waits_while_the_nodes_write_a_new_data_format);
    tcase_add_test(tcase, a_client_that_leaves_during_its_checks_acknowledges_nothing);
    tcase_add_test(tcase, a_client_may_leave_while_a_reply_waits_for_an_earlier_one);
    tcase_add_test(tcase, checks_count_in_the_bounds_of_the_node_until_they_are_answered);
    tcase_add_test(tcase, only_commits_and_reads_with_state_run_side_by_side);
    tcase_add_test(tcase, a_read_has_the_consistency_that_it_names);
    tcase_add_loop_test(tcase, the_state_of_a_whole_stream_costs_one_request, 0, 2);
    tcase_add_test(tcase, a_stream_may_be_deleted_while_its_state_is_read);
    tcase_add_loop_test(tcase, without_its_lower_bound_the_deletion_log_is_searched_to_its_start, 0,
                        2);
    tcase_add_test(tcase, a_deletion_log_that_cannot_be_read_is_an_error);
    tcase_add_test(tcase, a_state_that_cannot_be_read_is_an_error);
    return run_case(tcase);
}
