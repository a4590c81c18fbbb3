/* Tests how a bucket's leader decides the conditions of an append. UNLESS(key, stream, .after = p)
 * holds if that stream has no event above position p; otherwise the reply is ERR_CHANGED. The
 * search has a budget, beyond which the reply is ERR_FAR. netd then reads the range itself, and
 * asks again with `was_read` for a larger budget, or names a `match` by its sequence + 1. The
 * scans' tests cover what a filter matches.
 *
 * The test plays netd. WRITE(key, event, stream) is an event to append. hold() prepares a
 * transaction, which locks its keys until it is settled. `told` returns the reply so far, and the
 * CHECK macros first let the bucket finish its work.
 *
 * netd is the process that sends a bucket its requests, and a position is an event's place in the
 * global order. A condition covers only the events of its partition key. The last argument of
 * ask_settle is true for a commit, and false for an abort. TAG_waits says that a request is queued
 * for a locked key. */
#include "proto/filter.h"
#include "tests/unit/bucketd/prepare_run.h"
#include "tests/unit/run.h"

#define SEGMENT_BYTES (1U << 20)

static struct bucket_run *run;
static struct buf conditions, keys;

static void setup(void)
{
    run = run_begin(SEGMENT_BYTES);
}

static void teardown(void)
{
    bucket_run_free(run);
    buf_release(&conditions);
    buf_release(&keys);
}

/* Adds a condition on this key's events in this stream. */
static void add_condition(uint32_t key, const char *stream, struct rec_condition condition)
{
    const struct uuid id = key_of(key);
    struct buf filter = {0};
    filter_pack_key(&filter, &id);
    rec_pack_filter_word(&filter, &(struct rec_filter_word){.text = span_str(stream)});
    condition.filter = buf_span(&filter);
    rec_pack_condition(&conditions, &condition);
    buf_release(&filter);
}

static struct msg_append_req unless(uint32_t key, const char *stream,
                                    struct rec_condition condition)
{
    conditions.len = 0;
    add_condition(key, stream, condition);
    return (struct msg_append_req){.conditions = buf_span(&conditions)};
}
#define UNLESS(key, stream, ...) unless(key, stream, (struct rec_condition){__VA_ARGS__})

/* Prepares a transaction that only locks key 1, and has only a condition on this stream for key
 * 2. */
static uint64_t prepare_unless(uint32_t transaction, const char *stream)
{
    keys.len = 0;
    pack_keys(&keys, SHARES({.key = 1}));
    rec_pack_prepared_key(
        &keys, &(struct rec_prepared_key){.partition_key = key_of(2),
                                          .conditions = UNLESS(2, stream, .after = 0).conditions});
    return ask_prepare(run, transaction, NULL, (struct msg_append_req){.keys = buf_span(&keys)});
}

START_TEST(only_a_match_above_after_refuses)
{
    const uint64_t position = appended(run, ask_append(run, WRITE(1, 1, "a"), PLAIN)).position;
    CHECK_FAILS(run, ask_append(run, WRITE(1, 2, "a"), UNLESS(1, "a", .after = position - 1)),
                ERR_CHANGED);
    CHECK_TAG(run, ask_append(run, WRITE(1, 2, "a"), UNLESS(1, "a", .after = position)),
              append_reply);
    CHECK_TAG(run, ask_append(run, WRITE(2, 3, "b"), UNLESS(2, "a", .after = 0)), append_reply);
}
END_TEST

START_TEST(an_uncommitted_match_counts_and_is_told_when_it_is_committed)
{
    ask_append(run, WRITE(1, 1, "a"), PLAIN);
    add_condition(1, "b", (struct rec_condition){0});
    add_condition(1, "a", (struct rec_condition){0});
    const uint64_t second = ask_append(
        run, WRITE(1, 2, "a"), (struct msg_append_req){.conditions = buf_span(&conditions)});
    ck_assert_int_eq(told(run, second).tag, 0);
    CHECK_FAILS(run, second, ERR_CHANGED);
    /* The refusal has the number of events that a read must see to find the match, and the index of
     * the condition that has failed. */
    ck_assert_uint_eq(told(run, second).u.fail_reply.watermark, 1);
    ck_assert_uint_eq(told(run, second).u.fail_reply.condition, 1);
}
END_TEST

START_TEST(a_repeat_gets_its_first_answer)
{
    for (unsigned i = 0; i < 2; i++) {
        const uint64_t req_id = ask_append(run, WRITE(1, 1, "a"), UNLESS(1, "a", .after = 0));
        CHECK_TAG(run, req_id, append_reply);
        ck_assert_int_eq(told(run, req_id).u.append_reply.duplicate, i == 1);
    }
}
END_TEST

/* The mistakes are: a position beyond the log's end, another key than the append's, a malformed
 * list, conditions on a whole prepare instead of one of its keys, and a filter without a key. */
START_TEST(mistakes_are_refused)
{
    const uint64_t position = appended(run, ask_append(run, WRITE(1, 1, "a"), PLAIN)).position;
    const struct share share = WRITE(1, 2, "a");
    CHECK_FAILS(run, ask_append(run, share, UNLESS(1, "a", .after = position + 1)), ERR_INVALID);
    CHECK_FAILS(run, ask_append(run, share, UNLESS(2, "a", .after = 0)), ERR_INVALID);
    CHECK_FAILS(run, ask_append(run, share, (struct msg_append_req){.conditions = span_str("x")}),
                ERR_INVALID);
    CHECK_FAILS(run, ask_prepare(run, 1, SHARES(share), UNLESS(1, "a", .after = 0)), ERR_INVALID);
    conditions.len = 0;
    rec_pack_condition(&conditions, &(struct rec_condition){0});
    CHECK_FAILS(
        run, ask_append(run, share, (struct msg_append_req){.conditions = buf_span(&conditions)}),
        ERR_INVALID);
    ck_assert_uint_eq(run_stats(run).events, 1);
}
END_TEST

START_TEST(a_spent_budget_decides_nothing_but_a_named_match_does)
{
    run->config.condition_cost = 1;
    run_restart(run);
    for (uint32_t i = 1; i <= 10; i++)
        CHECK_TAG(run, ask_append(run, WRITE(1, i, i == 1 ? "a" : "b"), PLAIN), append_reply);
    const struct share share = WRITE(1, 11, "b");
    const uint64_t far = ask_append(run, share, UNLESS(1, "a", .after = 0));
    CHECK_FAILS(run, far, ERR_FAR);
    ck_assert_uint_eq(told(run, far).u.fail_reply.watermark, 10);
    CHECK_FAILS(run, ask_append(run, share, UNLESS(1, "a", .match = 1)), ERR_CHANGED);
    CHECK_FAILS(run, ask_append(run, share, UNLESS(1, "a", .was_read = true)), ERR_CHANGED);
    /* The stream is erased, so the named event is no longer a match. */
    ask_deletion(run, 1, "a", 12);
    CHECK_FAILS(run, ask_append(run, share, UNLESS(1, "a", .match = 1)), ERR_FAR);
    CHECK_TAG(run, ask_append(run, share, UNLESS(1, "a", .was_read = true)), append_reply);
}
END_TEST

/* The events that arrived during netd's reads are searched once for each of many conditions. */
START_TEST(conditions_that_were_read_have_a_budget_too)
{
    uint64_t last = 0;
    for (uint32_t i = 1; i <= 200; i++)
        last = appended(run, ask_append(run, WRITE(1, i, "b"), PLAIN)).position;
    const uint64_t afters[] = {0, last};
    for (unsigned round = 0; round < 2; round++) {
        conditions.len = 0;
        for (uint32_t i = 0; i < QUERY_WORDS_MAX; i++)
            add_condition(1, "a", (struct rec_condition){.after = afters[round], .was_read = true});
        const uint64_t req_id = ask_append(
            run, WRITE(1, 201, "b"), (struct msg_append_req){.conditions = buf_span(&conditions)});
        if (round == 0)
            CHECK_FAILS(run, req_id, ERR_FAR);
        else
            CHECK_TAG(run, req_id, append_reply);
    }
}
END_TEST

START_TEST(a_condition_waits_for_the_outcome_of_a_prepared_part)
{
    hold(run, 1, SHARES(WRITE(1, 1, "a")));
    const uint64_t waiter = ask_append(run, WRITE(1, 2, "b"), UNLESS(1, "a", .after = 0));
    CHECK_TAG(run, waiter, waits);
    ask_settle(run, 1, _i == 1);
    if (_i == 1)
        CHECK_FAILS(run, waiter, ERR_CHANGED);
    else
        CHECK_TAG(run, waiter, append_reply);
}
END_TEST

START_TEST(a_prepared_condition_holds_its_key_across_a_restart)
{
    CHECK_TAG(run, prepare_unless(1, "a"), prepare_reply);
    run_restart(run);
    const uint64_t match = ask_append(run, WRITE(2, 1, "a"), PLAIN);
    CHECK_TAG(run, match, waits);
    ask_settle(run, 1, true);
    CHECK_TAG(run, match, append_reply);
    const uint64_t late = prepare_unless(2, "a");
    CHECK_FAILS(run, late, ERR_CHANGED);
    ck_assert_uint_eq(told(run, late).u.fail_reply.key, 1);
    ck_assert_uint_eq(run_stats(run).holds, 0);
}
END_TEST

/* The locks protect what a condition has found, and an erasure couldn't remove the names in it. */
START_TEST(a_prepared_condition_is_not_written_to_the_log)
{
    for (uint32_t transaction = 1; transaction <= 2; transaction++) {
        CHECK_TAG(run, prepare_unless(transaction, "ada-lovelace"), prepare_reply);
        struct span holds =
            answer(run, ask(run, (struct msg){.tag = TAG_holds_req, .u.holds_req.count = 1}))
                .u.holds_reply.holds;
        struct rec_hold_info info;
        ck_assert(rec_next_hold_info(&holds, &info) == ERR_OK && info.keys == 2);
        CHECK_TAG(run, ask_settle(run, transaction, true), settle_reply);
    }
    const struct buf *file = mem_disk_bytes(run->mem, "segments/0000000000/data.evts");
    ck_assert_ptr_null(memmem(file->ptr, file->len, "lovelace", 8));
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("conditions");
    tcase_add_checked_fixture(tcase, setup, teardown);
    tcase_add_test(tcase, only_a_match_above_after_refuses);
    tcase_add_test(tcase, an_uncommitted_match_counts_and_is_told_when_it_is_committed);
    tcase_add_test(tcase, a_repeat_gets_its_first_answer);
    tcase_add_test(tcase, mistakes_are_refused);
    tcase_add_test(tcase, a_spent_budget_decides_nothing_but_a_named_match_does);
    tcase_add_test(tcase, conditions_that_were_read_have_a_budget_too);
    tcase_add_loop_test(tcase, a_condition_waits_for_the_outcome_of_a_prepared_part, 0, 2);
    tcase_add_test(tcase, a_prepared_condition_holds_its_key_across_a_restart);
    tcase_add_test(tcase, a_prepared_condition_is_not_written_to_the_log);
    return run_case(tcase);
}
