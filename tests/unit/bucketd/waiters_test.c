/* Tests when a request that waits for a *hold* (the locks of a prepared transaction) goes on or
 * gives up. A transaction has ALLOWANCE_MS, a second. Its hold is then reported as overdue each
 * second, and after five more it is *stuck*, which fails its waiters with ERR_HELD.
 *
 * The test plays netd, with small numbers for transactions and keys. SHARES lists a prepare's keys,
 * and ask_settle(run, n, false) aborts transaction n. `waits` is the interim reply to a queued
 * request. A deadline is a position, and is *closed* once the bucket has promised to store nothing
 * up to it.
 *
 * netd is the process that coordinates transactions. A position is a place in the global order,
 * about a time; TAG_close_req asks for such a promise. hold() prepares a transaction, and asserts
 * that it has its locks. Each ask_ function returns a request id, whose reply the CHECK macros
 * await. ask_commit sends a transaction's commit event, and WRITE(key, event, stream) is an event
 * to append. */
#include "tests/unit/bucketd/prepare_run.h"
#include "tests/unit/run.h"

static struct bucket_run *run;

/* Each test starts with key 1 locked by transaction 1. */
static void setup(void)
{
    run = run_begin(1U << 20);
    hold(run, 1, SHARES({.key = 1}));
}

static void teardown(void)
{
    bucket_run_free(run);
}

/* With less time left, a prepare would lock its keys only to be aborted. */
START_TEST(a_prepare_needs_a_quarter_of_its_time_left)
{
    const uint64_t waiter = ask_prepare(run, 2, SHARES({.key = 1}), PLAIN);
    run_pass_ms(run, (ALLOWANCE_MS * 3 / 4) + (unsigned)_i);
    ask_settle(run, 1, false);
    if (_i == 0)
        CHECK_TAG(run, waiter, prepare_reply);
    else
        CHECK_FAILS(run, waiter, ERR_LATE);
    ck_assert_uint_eq(run_stats(run).hold_waiters, 0);
}
END_TEST

START_TEST(each_waiter_fails_when_its_own_deadline_is_closed)
{
    uint64_t waiters[3];
    CHECK_TAG(
        run,
        ask_prepare(run, 9, SHARES({.key = 1}), (struct msg_append_req){.deadline = DEADLINE + 9}),
        waits);
    for (uint32_t i = 0; i < 3; i++)
        waiters[i] = ask_prepare(run, 2 + i, SHARES({.key = 1}),
                                 (struct msg_append_req){.deadline = DEADLINE + i});
    for (uint32_t i = 0; i < 3; i++) {
        CHECK_TAG(run, waiters[i], waits);
        ask(run, (struct msg){.tag = TAG_close_req, .u.close_req.position = DEADLINE + i});
        CHECK_FAILS(run, waiters[i], ERR_LATE);
    }
}
END_TEST

/* The first, the second or the last of three is aborted, and then a fourth comes. */
START_TEST(the_others_keep_their_order_when_one_leaves)
{
    for (uint32_t aborted = 0; aborted < 3; aborted++) {
        uint64_t waiters[4];
        for (uint32_t i = 0; i < 3; i++)
            waiters[i] = ask_prepare(run, 2 + i, SHARES({.key = 1}, {.key = 2}), PLAIN);
        ask_settle(run, 2 + aborted, false);
        CHECK_FAILS(run, waiters[aborted], ERR_LATE);
        waiters[3] = ask_prepare(run, 5, SHARES({.key = 2}), PLAIN);
        for (uint32_t i = 0, holder = 1; i < 4; i++) {
            if (i == aborted)
                continue;
            CHECK_TAG(run, waiters[i], waits);
            ask_settle(run, holder, false);
            CHECK_TAG(run, waiters[i], prepare_reply);
            holder = 2 + i;
        }
        ask_settle(run, 5, false);
        hold(run, 1, SHARES({.key = 1}));
    }
}
END_TEST

START_TEST(an_abort_fails_each_copy_of_a_prepare_but_no_commit)
{
    const uint64_t first = ask_prepare(run, 2, SHARES({.key = 1}), PLAIN);
    const uint64_t commit = ask_commit(run, 2, WRITE(1, 1002, "a"));
    const uint64_t again = ask_prepare(run, 2, SHARES({.key = 1}), PLAIN);
    ask_settle(run, 2, false);
    CHECK_FAILS(run, first, ERR_LATE);
    CHECK_FAILS(run, again, ERR_LATE);
    CHECK_TAG(run, commit, waits);
}
END_TEST

START_TEST(one_stuck_hold_among_others_fails_a_request_at_once)
{
    run_pass_ms(run, ALLOWANCE_MS + 5000);
    hold(run, 2, SHARES(WRITE(2, 1, "b")));
    CHECK_FAILS(run, ask_prepare(run, 3, SHARES({.key = 1}, {.key = 2}), PLAIN), ERR_HELD);
    CHECK_FAILS(run, ask_prepare(run, 3, SHARES({.key = 2}, {.key = 1}), PLAIN), ERR_HELD);
    CHECK_FAILS(run, ask_append(run, WRITE(1, 1, "b"), PLAIN), ERR_HELD);
}
END_TEST

/* Hold 1 is reported at 1 s and 2 s, and hold 2 at 1.3 s and 2.3 s. The latter is stuck at 6.3
 * s. */
START_TEST(each_hold_is_reported_and_gets_stuck_by_its_own_age)
{
    run_pass_ms(run, 300);
    hold(run, 2, SHARES({.key = 2}));
    const uint64_t waiter = ask_append(run, WRITE(2, 1, "b"), PLAIN);
    for (uint64_t reports = 1; reports <= 4; reports++) {
        run_pass_ms(run, reports % 2 == 1 ? 700 : 300);
        ck_assert_uint_eq(count_told(run, TAG_overdue), reports);
    }
    run_pass_ms(run, 3900);
    CHECK_TAG(run, waiter, waits);
    run_pass_ms(run, 100);
    CHECK_FAILS(run, waiter, ERR_HELD);
}
END_TEST

static struct buf *no_outbox(struct env *env, uint32_t link)
{
    (void)env, (void)link;
    return NULL;
}

START_TEST(requests_take_effect_although_their_answers_cannot_be_sent)
{
    run->env_ops.outbox = no_outbox;
    ask_append(run, WRITE(1, 1, "a"), PLAIN);
    ask_prepare(run, 1, SHARES({.key = 1}), PLAIN);
    ask_settle(run, 2, false);
    ask(run, (struct msg){.tag = TAG_holds_req});
    run_pass_ms(run, ALLOWANCE_MS);
    ask_outcome(run, 1, 1001);
    ask_settle(run, 1, false);
    bucket_run_settle(run);
    ck_assert(run_stats(run).holds == 0 && run_stats(run).events == 1);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("waiters");
    tcase_add_checked_fixture(tcase, setup, teardown);
    tcase_add_loop_test(tcase, a_prepare_needs_a_quarter_of_its_time_left, 0, 2);
    tcase_add_test(tcase, each_waiter_fails_when_its_own_deadline_is_closed);
    tcase_add_test(tcase, the_others_keep_their_order_when_one_leaves);
    tcase_add_test(tcase, an_abort_fails_each_copy_of_a_prepare_but_no_commit);
    tcase_add_test(tcase, one_stuck_hold_among_others_fails_a_request_at_once);
    tcase_add_test(tcase, each_hold_is_reported_and_gets_stuck_by_its_own_age);
    tcase_add_test(tcase, requests_take_effect_although_their_answers_cannot_be_sent);
    return run_case(tcase);
}
