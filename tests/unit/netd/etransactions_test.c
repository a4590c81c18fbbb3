/* Tests the command ETRANSACTIONS. It lists *holds*, the locks of prepared transactions, and lets
 * an operator *settle* (commit or abort) one by hand. A bucket is a shard with its own log. A
 * transaction is committed if its commit event is stored, and that event's bucket decides it. The
 * operator's choice must agree with that commit record, unless it can't be read.
 *
 * The test plays the client, four buckets and the coordinator. SEND starts a command, ANSWER
 * replies to a bucket's request, and end_job finishes the coordinator's job with a result for each
 * bucket. CHECK_REPLY shows RESP's lines with spaces between them. A bucket's `total` counts its
 * holds in a listing, and those that it has ended in a settlement. Each job gets 2 s, because the
 * command is needed most while a bucket is unreachable. */
#include "tests/unit/netd/command_run.h"
#include "tests/unit/run.h"

#define ID(number)     "0" #number "000000-0000-0000-0000-000000000000"
#define BY_BUCKET(...) ((const struct bucket_holds[BUCKETS]){__VA_ARGS__})

static void end_job(unsigned kind, const struct bucket_holds *buckets)
{
    ck_assert_uint_eq(run.job.kind, kind);
    ck_assert_uint_eq(run.job.holds.deadline_ms, NOW_MS + 2000);
    ck_assert(kind == JOB_LIST || run.job.transaction_id.bytes[0] == 1);
    run.job.kind = JOB_NONE;
    run.job.holds.done(run.job.holds.ctx, buckets);
}

/* Adds a hold whose transaction bucket 2 decides. `streams` has a letter for each stream. The
 * commit event has the id of stream d's key, which lies in that bucket. */
static void add_hold(struct buf *holds, uint8_t transaction, uint64_t age_ms, const char *streams)
{
    struct buf names = {0};
    for (const char *each = streams; *each != '\0'; each++) {
        const struct span name = span_of(each, 1);
        rec_pack_stream_name(
            &names,
            &(struct rec_stream_name){.partition_key = uuid_partition_key(name), .stream = name});
    }
    rec_pack_hold_info(holds,
                       &(struct rec_hold_info){.transaction_id = {{transaction}},
                                               .commit_event = uuid_partition_key(span_str("d")),
                                               .deadline = 100U + transaction,
                                               .age_ms = age_ms,
                                               .keys = strlen(streams),
                                               .streams = buf_span(&names)});
    buf_release(&names);
}

/* Answers a listing with four holds in the buckets 0 and 3. Bucket 2 is down. */
static void list_holds(void)
{
    struct buf first = {0}, second = {0};
    add_hold(&first, 1, 70, "ac");
    add_hold(&first, 2, 10, "h");
    add_hold(&second, 3, 90, "");
    add_hold(&second, 4, 70, "f");
    end_job(JOB_LIST, BY_BUCKET({.total = 5, .holds = buf_span(&first)}, {0}, {.error = ERR_DOWN},
                                {.total = 2, .holds = buf_span(&second)}));
    buf_release(&first);
    buf_release(&second);
}

static void begin_to_settle(bool commit)
{
    SEND(commit ? "ETRANSACTIONS SETTLE " ID(1) " COMMIT" : "ETRANSACTIONS SETTLE " ID(1) " ABORT");
    list_holds();
    const struct msg_outcome_req asked = QUESTION(outcome_req);
    ck_assert(run.bucket == 2 && asked.transaction_id.bytes[0] == 1 && asked.deadline == 101);
}

START_TEST(the_oldest_holds_of_all_buckets_are_listed)
{
    run.client.replies.read_ns = 1;
    SEND("ETRANSACTIONS LIST COUNT 3");
    ck_assert_uint_eq(run.client.replies.first->read_ns, 0); /* no latency metric counts it */
    list_holds();
    CHECK_REPLY("%3 total :7 unreachable *1 :2 transactions *3 "
                "%6 transaction_id 03000000-0000-0000-0000-000000000000 "
                "bucket :3 deciding_bucket :2 age_ms :90 keys :0 streams *0 "
                "%6 transaction_id 01000000-0000-0000-0000-000000000000 "
                "bucket :0 deciding_bucket :2 age_ms :70 keys :2 streams *2 a c "
                "%6 transaction_id 04000000-0000-0000-0000-000000000000 "
                "bucket :3 deciding_bucket :2 age_ms :70 keys :1 streams *1 f");
}
END_TEST

START_TEST(the_count_is_100_or_from_1_to_1000)
{
    const char *const lines[] = {"ETRANSACTIONS", "ETRANSACTIONS COUNT 1",
                                 "ETRANSACTIONS COUNT 1000"};
    const uint64_t counts[] = {100, 1, 1000};
    for (size_t i = 0; i < 3; i++) {
        SEND(lines[i]);
        ck_assert_uint_eq(run.job.count, counts[i]);
        end_job(JOB_LIST, BY_BUCKET({0}));
        CHECK_REPLY("%3 total :0 unreachable *0 transactions *0");
    }
}
END_TEST

START_TEST(wrong_arguments_ask_no_bucket)
{
    static const char *const cases[][2] = {
        {"ETRANSACTIONS COUNT 0", "COUNT 0: expected 1 to 1000"},
        {"ETRANSACTIONS COUNT 1001", "COUNT 1001: expected 1 to 1000"},
        {"ETRANSACTIONS COUNT", "count"},
        {"ETRANSACTIONS COUNT 1 2", "end of input"},
        {"ETRANSACTIONS ALL", "LIST, COUNT or SETTLE"},
        {"ETRANSACTIONS LIST ALL", "COUNT or end of input"},
        {"ETRANSACTIONS SETTLE ABORT", "transaction id"},
        {"ETRANSACTIONS SETTLE " ID(1), "COMMIT or ABORT"},
        {"ETRANSACTIONS SETTLE " ID(1) " COMMIT ABORT", "end of input"},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        SEND(cases[i][0]);
        CHECK_REPLY_HAS(cases[i][1]);
        ck_assert_int_eq(run.job.kind, JOB_NONE);
    }
}
END_TEST

START_TEST(a_transaction_without_holds_is_not_found)
{
    SEND("ETRANSACTIONS SETTLE " ID(9) " ABORT");
    list_holds();
    CHECK_REPLY_HAS("-NOTFOUND this transaction holds nothing");
}
END_TEST

START_TEST(the_operator_decides_if_the_commit_record_agrees_or_is_lost)
{
    for (unsigned i = 0; i < 4; i++) {
        const bool commit = i % 2 == 0;
        begin_to_settle(commit);
        if (i < 2)
            ANSWER(outcome_reply, .committed = commit);
        else
            ANSWER(fail_reply, .error = ERR_READ);
        end_job(commit ? JOB_COMMIT : JOB_ABORT,
                BY_BUCKET({.total = 1}, {0}, {.error = ERR_DOWN}, {.total = 1}));
        CHECK_REPLY(":2");
    }
}
END_TEST

START_TEST(the_operator_cannot_contradict_the_commit_record)
{
    begin_to_settle(true);
    buf_printf(&run.services.error, "of another client");
    ANSWER(outcome_reply, .committed = false);
    CHECK_REPLY("-ERR bucket 2 knows that this transaction is aborted: it can't be committed");
    run_join_cluster();
    begin_to_settle(false);
    ANSWER(outcome_reply, .committed = true);
    CHECK_REPLY("-ERR bucket 2 knows that this transaction is committed: it can't be aborted");
}
END_TEST

/* A single node has no replica to repair a corrupt prepare from. So ABORT of a committed
 * transaction first commits all that it can, and then aborts the rest only if corruption (ERR_READ)
 * is the only error. */
START_TEST(a_single_node_gives_up_corrupt_parts_only_when_all_others_are_stored)
{
    const struct bucket_holds *const refused[] = {
        BY_BUCKET({.total = 1}), BY_BUCKET({.error = ERR_READ}, {.error = ERR_DOWN})};
    for (size_t i = 0; i < 2; i++) {
        begin_to_settle(false);
        ANSWER(outcome_reply, .committed = true);
        end_job(JOB_COMMIT, refused[i]);
        CHECK_REPLY_HAS("it can't be aborted");
    }
    begin_to_settle(false);
    ANSWER(outcome_reply, .committed = true);
    end_job(JOB_COMMIT, BY_BUCKET({.error = ERR_READ}, {.total = 1}));
    end_job(JOB_ABORT, BY_BUCKET({.total = 1}, {.error = ERR_EXISTS}));
    CHECK_REPLY(":1");
}
END_TEST

/* "of another client" is stale text in the shared error buffer, which must not reach the reply. */
START_TEST(a_settlement_that_fails_says_why)
{
    static const struct {
        struct bucket_holds buckets[BUCKETS];
        const char *reply;
    } cases[] = {
        {{{0}}, ":0"},
        {{{0}, {.error = ERR_DOWN}, {.error = ERR_READ}},
         "-CLUSTERDOWN bucket 1: partition unavailable"},
        {{{.error = ERR_DOWN}, {.error = ERR_EXISTS}, {.error = ERR_READ}},
         "-ERR bucket 1: the transaction's events are stored: it can't be aborted"},
        {{{.total = 1}, {.error = ERR_EXISTS}, {.error = ERR_DOWN}},
         "-ERR bucket 1: the transaction's events are stored: it can't be aborted. Other buckets "
         "have discarded their parts, so it is stored in part"},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        begin_to_settle(false);
        ANSWER(fail_reply, .error = ERR_READ);
        buf_printf(&run.services.error, "of another client");
        end_job(JOB_ABORT, cases[i].buckets);
        CHECK_REPLY(cases[i].reply);
    }
}
END_TEST

START_TEST(an_operator_who_leaves_early_settles_nothing)
{
    begin_to_settle(false);
    hang_up();
    ANSWER(outcome_reply, .committed = false);
    ck_assert_int_eq(run.job.kind, JOB_NONE);
}
END_TEST

START_TEST(a_settlement_goes_on_without_its_operator)
{
    begin_to_settle(false);
    ANSWER(outcome_reply, .committed = false);
    hang_up();
    ck_assert_int_eq(run.job.kind, JOB_FORGOTTEN);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("etransactions");
    tcase_add_checked_fixture(tcase, run_setup, run_teardown);
    tcase_add_test(tcase, the_oldest_holds_of_all_buckets_are_listed);
    tcase_add_test(tcase, the_count_is_100_or_from_1_to_1000);
    tcase_add_test(tcase, wrong_arguments_ask_no_bucket);
    tcase_add_test(tcase, a_transaction_without_holds_is_not_found);
    tcase_add_test(tcase, the_operator_decides_if_the_commit_record_agrees_or_is_lost);
    tcase_add_test(tcase, the_operator_cannot_contradict_the_commit_record);
    tcase_add_test(tcase, a_single_node_gives_up_corrupt_parts_only_when_all_others_are_stored);
    tcase_add_test(tcase, a_settlement_that_fails_says_why);
    tcase_add_test(tcase, an_operator_who_leaves_early_settles_nothing);
    tcase_add_test(tcase, a_settlement_goes_on_without_its_operator);
    return run_case(tcase);
}
