/* Tests a connection's watched streams (WATCH): what they remember, for which transaction, and how
 * much memory they take. A watch has a stream's partition key and name, its `length`, and whether
 * its events are `gone` (all deleted). A stream whose WATCH failed is *missed*, and is remembered
 * approximately, with false positives only. After a failed EXEC, the watches stay for a repeat of
 * the same commands. `arrivals` counts the memory of all clients. */

#include <stdio.h>

#include "netd/clients/transaction.h"
#include "tests/unit/run.h"

static struct arrivals arrivals;
static struct transaction transaction;
static const struct uuid key = {{1}}, other_key = {{2}};

static void setup(void)
{
    arrivals_init(&arrivals);
}

static void teardown(void)
{
    transaction_end(&transaction);
    ck_assert_uint_eq(arrivals.bytes, 0);
    ck_assert_uint_eq(arrivals.watched_bytes, 0);
}

static void watch(const struct uuid *of, const char *name, uint64_t length, bool gone)
{
    watches_add(&transaction.watches, &arrivals,
                &(struct watched){*of, span_str(name), length, gone}, 7);
}

/* Sends MULTI, and queues one command with these two arguments. */
static void queue(const char *first, const char *second)
{
    const struct resp_arg args[] = {
        {.value = span_str("XADD")}, {.value = span_str(first)}, {.value = span_str(second)}};
    transaction_open(&transaction);
    transaction_add(&transaction, NULL, args, 3);
}

static void fail_exec(void)
{
    ck_assert(transaction_close(&transaction));
    struct transaction failed = transaction;
    transaction = (struct transaction){0};
    transaction_keep_watches(&transaction, &failed);
    transaction_end(&failed);
}

static uint32_t watches_of_exec(void)
{
    ck_assert(transaction_close(&transaction));
    return watches_count(&transaction.watches);
}

/* A shorter stream is older, and at one length the state before the deletion. */
START_TEST(the_oldest_state_of_a_stream_counts)
{
    watch(&key, "a", 5, true);
    watch(&other_key, "a", 9, false);
    watch(&key, "a", 5, false);
    watch(&key, "a", 6, false);
    watch(&other_key, "a", 8, true);
    const struct watched *first = watches_at(&transaction.watches, 0);
    const struct watched *second = watches_at(&transaction.watches, 1);
    ck_assert(first->length == 5 && !first->gone && second->length == 8 && second->gone);
    ck_assert_uint_eq(watches_count(&transaction.watches), 2);
    ck_assert_uint_eq(arrivals.bytes, 2 * watches_cost(span_str("a")));
}
END_TEST

START_TEST(no_missed_stream_is_forgotten_and_few_others_are_taken_for_one)
{
    const uint32_t count = _i == 0 ? 3 : WATCHED_MAX + 1;
    char name[32];
    uint32_t mistaken = 0;
    for (uint32_t i = 0; i < count; i++) {
        snprintf(name, sizeof name, "missed-%u", i);
        watches_miss(&transaction.watches, &arrivals, span_str(name), count);
    }
    for (uint32_t i = 0; i < WATCHED_MAX; i++) {
        snprintf(name, sizeof name, "missed-%u", i % count);
        ck_assert(watches_lack(&transaction.watches, &key, span_str(name)));
        snprintf(name, sizeof name, "other-%u", i);
        mistaken += watches_lack(&transaction.watches, &key, span_str(name));
    }
    ck_assert_uint_le(mistaken, _i == 0 ? 0 : WATCHED_MAX / 250);
    ck_assert_uint_le(arrivals.bytes, ARRIVAL_SMALL_BYTES);
    watch(&key, "missed-1", 0, false);
    ck_assert(!watches_lack(&transaction.watches, &key, span_str("missed-1")));
    ck_assert(watches_lack(&transaction.watches, &other_key, span_str("missed-1")));
}
END_TEST

START_TEST(watches_stay_for_the_same_commands)
{
    watch(&key, "a", 1, false);
    for (int i = 0; i < 3; i++) {
        queue("ab", "c");
        ck_assert_uint_eq(watches_of_exec(), 1);
        fail_exec();
    }
    queue("a", "bc");
    ck_assert_uint_eq(watches_of_exec(), 0);
}
END_TEST

/* The node gives a transaction up when it needs the memory, so the commands can't be compared. A
 * new WATCH (run 1) forgets the kept watches. */
START_TEST(watches_stay_for_any_commands_if_the_node_gave_those_up)
{
    watch(&key, "a", 1, false);
    queue("a", "b");
    transaction_give_up(&transaction);
    ck_assert(transaction.refused && transaction.bytes == 0);
    transaction_abort(&transaction);
    ck_assert(!transaction.open && !transaction.refused);
    if (_i == 1)
        transaction_watch_anew(&transaction);
    queue("c", "d");
    ck_assert_uint_eq(watches_of_exec(), _i == 0);
}
END_TEST

START_TEST(watches_end_with_a_transaction_that_the_client_got_wrong)
{
    watch(&key, "a", 1, false);
    queue("a", "b");
    transaction.refused = true;
    transaction_abort(&transaction);
    queue("a", "b");
    ck_assert_uint_eq(watches_of_exec(), 0);
}
END_TEST

/* arrivals_may_watch gets the bytes that a client's watches take, and those that it adds. At the
 * bound, a client may still have ARRIVAL_WATCHED_SMALL_BYTES. */
START_TEST(a_few_watches_are_always_allowed)
{
    arrivals_watch(&arrivals, ARRIVALS_WATCHED_BYTES_MAX - 1);
    ck_assert(!arrivals_are_full(&arrivals));
    ck_assert(arrivals_may_watch(&arrivals, 1 << 20, 1));
    ck_assert(!arrivals_may_watch(&arrivals, 1 << 20, 2));
    ck_assert(arrivals_may_watch(&arrivals, 0, ARRIVAL_WATCHED_SMALL_BYTES));
    ck_assert(!arrivals_may_watch(&arrivals, 1, ARRIVAL_WATCHED_SMALL_BYTES));
    arrivals_unwatch(&arrivals, ARRIVALS_WATCHED_BYTES_MAX - 1);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("transaction");
    tcase_add_checked_fixture(tcase, setup, teardown);
    tcase_add_test(tcase, the_oldest_state_of_a_stream_counts);
    tcase_add_loop_test(tcase, no_missed_stream_is_forgotten_and_few_others_are_taken_for_one, 0,
                        2);
    tcase_add_test(tcase, watches_stay_for_the_same_commands);
    tcase_add_loop_test(tcase, watches_stay_for_any_commands_if_the_node_gave_those_up, 0, 2);
    tcase_add_test(tcase, watches_end_with_a_transaction_that_the_client_got_wrong);
    tcase_add_test(tcase, a_few_watches_are_always_allowed);
    return run_case(tcase);
}
