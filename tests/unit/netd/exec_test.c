/* Tests WATCH and EXEC: what they ask of buckets (shards), and what the client learns from each
 * reply. A transaction with one partition key is a plain append, and one with several goes to the
 * coordinator of two-phase commits.
 *
 * The test plays the client, the buckets and the coordinator. SEND starts commands, and try_to_send
 * returns false if one has to wait. take_question and ANSWER serve a bucket's next request, and
 * REFUSE_TRANSACTION fails the transaction at the coordinator. Replies are RESP3's lines with
 * spaces between them, so "_" is null. The streams a, c and d are in the partitions 28, 24 and 2.
 * session_need is the watermark, a count of a partition's events, that the connection's later reads
 * must see.
 *
 * x{a} is a stream under the partition key of stream a. EUNLESS adds the condition that no event
 * under a key matches. ERR_CHANGED means that a watch or a condition has failed. The coordinator
 * gets the keys in the order of their UUIDs: c, e, a, d. The event of version N has the id "N-1".
 * "of another client" is stale text in the shared error buffer, which must not reach a reply. The
 * teardown fails if a request or a reply is left over. */
#include "tests/unit/netd/command_run.h"
#include "tests/unit/run.h"

#define KEY_OF_D "be95d493-f2ec-5288-aab8-8d6bb37ec763"
#define TWO_KEYS "MULTI; XADD a * f v; XADD d * f v; EXEC"

/* Answers `count` requests for a stream's last version with this one. */
static void answer_versions(uint32_t count, uint64_t version)
{
    for (uint32_t i = 0; i < count; i++) {
        take_question(TAG_version_req);
        ANSWER(number_reply, .present = true, .value = version);
    }
}

/* Ends the transaction: each of two keys has stored one event, with version 4, at the sequences 10
 * and 20. */
static void store_parts(bool duplicate)
{
    struct buf event = {0};
    rec_pack_appended_event(&event, &(struct rec_appended_event){.version = 4});
    const struct msg_append_reply parts[] = {
        {.first_sequence = 10, .count = 1, .events = buf_span(&event)},
        {.first_sequence = 20, .count = 1, .events = buf_span(&event)}};
    end_transaction((struct transaction_outcome){.parts = parts, .duplicate = duplicate});
    buf_release(&event);
}

/* A bucket stores no key that the stream's name implies (APPEND_NAMES_KEY), and looks for
 * duplicates only of ids that a client has chosen (APPEND_GIVEN_ID). */
START_TEST(each_key_tells_whether_the_client_chose_it_or_an_id)
{
    SEND("MULTI; EAPPEND a E IDEMPOTENCY_KEY k; EAPPEND x E PARTITION_KEY " KEY_OF_D
         "; EAPPEND a E; EAPPEND d E; EAPPEND c E; EUNLESS {e}; EXEC");
    const uint64_t flags[] = {APPEND_NAMES_KEY, 0, APPEND_NAMES_KEY | APPEND_GIVEN_ID, 0};
    for (uint32_t i = 0; i < 4; i++)
        ck_assert_uint_eq(submitted_key(i).flags, flags[i]);
    REFUSE_TRANSACTION(.error = ERR_CHANGED);
    SEND("MULTI; EAPPEND x E IDEMPOTENCY_KEY k PARTITION_KEY " KEY_OF_D "; EAPPEND d E; EXEC");
    ck_assert_uint_eq(QUESTION(append_req).flags, APPEND_GIVEN_ID);
    ANSWER(fail_reply, .error = ERR_CHANGED);
    CHECK_REPLY("_");
}
END_TEST

START_TEST(later_reads_see_each_part_and_a_repeat_is_not_counted)
{
    run_join_cluster();
    for (unsigned i = 0; i < 2; i++) {
        SEND("MULTI; EUNLESS {a}; XADD a * f v; XADD d * f v; EXEC");
        ck_assert_uint_eq(run.job.transaction.deadline_ms,
                          NOW_MS + run.config.network.request_timeout_ms);
        store_parts(i == 1);
        CHECK_REPLY("*3 +OK 4-1 4-1");
        ck_assert_uint_eq(run.services.stats.events_appended, 2);
        ck_assert_uint_eq(run.services.stats.conditions_held, 1);
    }
    ck_assert_uint_eq(session_need(&run.client.session, 28), 11);
    ck_assert_uint_eq(session_need(&run.client.session, 2), 21);
}
END_TEST

START_TEST(later_reads_see_the_match_of_a_failed_condition)
{
    run_join_cluster();
    SEND("MULTI; EUNLESS {c}; EUNLESS {d}; XADD a * f v; EXEC");
    REFUSE_TRANSACTION(.error = ERR_CHANGED, .key = 2, .watermark = 7);
    CHECK_REPLY("_");
    ck_assert_uint_eq(session_need(&run.client.session, 2), 7);
    ck_assert_uint_eq(session_need(&run.client.session, 24), 0);
    SEND(TWO_KEYS);
    REFUSE_TRANSACTION(.error = ERR_CHANGED);
    CHECK_REPLY("_");
    ck_assert_uint_eq(run.services.stats.conditions_failed, 1);
    ck_assert_uint_eq(run.services.stats.appends, 0);
}
END_TEST

START_TEST(a_wrong_version_is_told_in_the_words_of_its_own_command)
{
    static const char *const replies[] = {"in stream 'a'", "-WRONGVER of the bucket",
                                          "in stream 'y{a}'"};
    for (uint32_t event = 0; event < 3; event++) {
        SEND("MULTI; EAPPEND d E; XADD a 5-1 f v; EAPPEND x{a} E; XADD y{a} 5-1 f v; EXEC");
        REFUSE_TRANSACTION(.error = ERR_WRONGVER, .event = event,
                           .text = span_str("of the bucket"));
        CHECK_REPLY_HAS(replies[event]);
    }
}
END_TEST

START_TEST(an_answer_that_lacks_events_is_an_error)
{
    SEND(TWO_KEYS);
    end_transaction((struct transaction_outcome){.parts = (struct msg_append_reply[2]){{0}}});
    CHECK_REPLY_HAS("-READERR");
    SEND("MULTI; XADD a * f v; EXEC");
    take_question(TAG_append_req);
    ANSWER(append_reply, .count = 0);
    CHECK_REPLY_HAS("-READERR");
}
END_TEST

START_TEST(a_transaction_waits_for_the_coordinator_and_for_a_new_data_format)
{
    run.is_coordinator_full = true;
    ck_assert(!try_to_send(TWO_KEYS) && run.client.is_stalled);
    run.is_coordinator_full = false;
    run.services.formats.appends_wait = true;
    ck_assert(!try_to_send("EXEC"));
    run.services.formats.appends_wait = false;
    SEND("EXEC");
    store_parts(false);
    CHECK_REPLY("*2 4-1 4-1");
}
END_TEST

/* ERR_CROSSSLOT means that the acknowledged event has another partition key than the append. */
START_TEST(an_acknowledgement_of_another_key_takes_two_phases_once_there_is_room)
{
    SEND("MULTI; XADD a * f v; XACK b g 0-1; EXEC");
    take_question(TAG_append_req);
    run.is_coordinator_full = true;
    ANSWER(fail_reply, .error = ERR_CROSSSLOT);
    ck_assert_int_eq(run.job.kind, JOB_NONE);
    run.is_coordinator_full = false;
    replies_resume(&run.client.replies);
    ck_assert_uint_eq(run.job.transaction.key_count, 1);
    store_parts(false);
    CHECK_REPLY("*2 4-1 :1");
}
END_TEST

START_TEST(a_wrong_acknowledgement_stores_nothing)
{
    SEND("MULTI; XADD a * f v; XACK a g no-id; EXEC");
    CHECK_REPLY_HAS("-ERR ");
}
END_TEST

START_TEST(a_transaction_outlives_its_client)
{
    const struct transaction_request *submitted = &run.job.transaction;
    SEND(TWO_KEYS);
    ck_assert(!submitted->is_unwanted(submitted->ctx));
    run.client.has_left = true;
    ck_assert(submitted->is_unwanted(submitted->ctx));
    hang_up();
    ck_assert(submitted->is_unwanted(submitted->ctx));
    store_parts(false);
    ck_assert_uint_eq(run.services.stats.events_appended, 2);
}
END_TEST

START_TEST(a_connection_watches_10000_streams_and_a_transaction_has_as_many_keys)
{
    send_many("WATCH", " s#", 10000);
    answer_versions(10000, 0);
    CHECK_REPLY("+OK");
    SEND("WATCH one-more");
    buf_printf(&run.services.error, "of another client");
    answer_versions(1, 0);
    CHECK_REPLY("-MAXSIZE a connection may watch 10000 streams");
    run.client.transaction.unseen = UNSEEN_NONE; /* the client has read the error */
    SEND(_i == 0 ? "MULTI; XADD s0 * f v; EXEC" : "MULTI; XADD a * f v; EXEC");
    if (_i == 0)
        REFUSE_TRANSACTION(.error = ERR_CHANGED);
    CHECK_REPLY_HAS(_i == 0 ? "_"
                            : "-MAXSIZE the transaction writes or watches 10001 partition keys");
}
END_TEST

START_TEST(the_watches_of_all_clients_share_a_bound)
{
    arrivals_watch(&run.clients.arrivals, ARRIVALS_WATCHED_BYTES_MAX);
    send_many("WATCH", " s#", 1000);
    answer_versions(1000, 0);
    CHECK_REPLY_HAS("-MAXSIZE the streams that this node's clients watch may take 96 MiB");
    arrivals_unwatch(&run.clients.arrivals, ARRIVALS_WATCHED_BYTES_MAX);
}
END_TEST

/* A client that has read the error may go on with other streams. After a failed WATCH, EXEC replies
 * null in three cases: it was sent before the client could read the error (`unseen`); its MULTI was
 * sent before that, even though the error is read by the time of EXEC; or it writes that stream. */
START_TEST(a_watch_that_a_bucket_fails_stops_what_it_was_to_guard)
{
    static const struct {
        const char *before, *after;
        bool is_error_read;
    } cases[] = {{"WATCH a", "MULTI; XADD d * f v; EXEC", false},
                 {"WATCH a; MULTI", "XADD d * f v; EXEC", true},
                 {"WATCH a", "MULTI; XADD a * f v; EXEC", true}};
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        SEND(cases[i].before);
        take_question(TAG_version_req);
        ANSWER(fail_reply, .error = ERR_READ);
        CHECK_REPLY_HAS("-READERR");
        if (cases[i].is_error_read)
            run.client.transaction.unseen = UNSEEN_NONE;
        SEND(cases[i].after);
        CHECK_REPLY("_");
    }
}
END_TEST

/* A transaction's watches survive an error that invites a retry. */
START_TEST(a_refused_watch_replaces_the_watches_of_a_failed_transaction)
{
    SEND("WATCH d");
    answer_versions(1, 5);
    SEND(TWO_KEYS);
    REFUSE_TRANSACTION(.error = ERR_BUSY);
    ck_assert_uint_eq(watches_count(&run.client.transaction.watches), 1);
    SEND("WATCH");
    ck_assert_uint_eq(watches_count(&run.client.transaction.watches), 0);
    SEND("WATCH a $all");
    CHECK_REPLY("-ERR only streams can be watched");
}
END_TEST

START_TEST(without_appends_several_keys_are_checked_at_their_leaders)
{
    run_join_cluster();
    for (uint32_t keys = 1; keys <= 2; keys++) {
        SEND(keys == 1 ? "WATCH a x{a}" : "WATCH a d");
        answer_versions(2, 5);
        SEND("MULTI; PING; EXEC");
        ck_assert_int_eq(run.client.replies.first->lookups[0].call.consistency,
                         keys == 1 ? CONSISTENCY_NODE : CONSISTENCY_LINEARIZABLE);
        answer_versions(2, 5);
        CHECK_REPLY("*1 +PONG");
    }
}
END_TEST

/* The watch stays after the error. A reply with only `first` says that all events below it are
 * deleted. */
START_TEST(a_check_of_watches_sees_a_deletion_and_may_fail_or_be_left)
{
    SEND("WATCH a");
    answer_versions(1, 5);
    SEND("MULTI; EXEC");
    take_question(TAG_version_req);
    ANSWER(fail_reply, .error = ERR_READ, .text = span_str("corrupt"));
    CHECK_REPLY("-READERR corrupt");
    SEND("MULTI; EXEC");
    take_question(TAG_version_req);
    ANSWER(number_reply, .first = 6);
    CHECK_REPLY("_");
    SEND("WATCH a");
    answer_versions(1, 5);
    SEND("MULTI; EXEC");
    hang_up();
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("exec");
    tcase_add_checked_fixture(tcase, run_setup, run_teardown);
    tcase_add_test(tcase, each_key_tells_whether_the_client_chose_it_or_an_id);
    tcase_add_test(tcase, later_reads_see_each_part_and_a_repeat_is_not_counted);
    tcase_add_test(tcase, later_reads_see_the_match_of_a_failed_condition);
    tcase_add_test(tcase, a_wrong_version_is_told_in_the_words_of_its_own_command);
    tcase_add_test(tcase, an_answer_that_lacks_events_is_an_error);
    tcase_add_test(tcase, a_transaction_waits_for_the_coordinator_and_for_a_new_data_format);
    tcase_add_test(tcase, an_acknowledgement_of_another_key_takes_two_phases_once_there_is_room);
    tcase_add_test(tcase, a_wrong_acknowledgement_stores_nothing);
    tcase_add_test(tcase, a_transaction_outlives_its_client);
    tcase_add_loop_test(
        tcase, a_connection_watches_10000_streams_and_a_transaction_has_as_many_keys, 0, 2);
    tcase_add_test(tcase, the_watches_of_all_clients_share_a_bound);
    tcase_add_test(tcase, a_watch_that_a_bucket_fails_stops_what_it_was_to_guard);
    tcase_add_test(tcase, a_refused_watch_replaces_the_watches_of_a_failed_transaction);
    tcase_add_test(tcase, without_appends_several_keys_are_checked_at_their_leaders);
    tcase_add_test(tcase, a_check_of_watches_sees_a_deletion_and_may_fail_or_be_left);
    return run_case(tcase);
}
