/* Tests how long a command repeats a failed request to the object storage that holds the archive,
 * in virtual time. Until some request has succeeded, the settings may be wrong, so it gives up
 * within seconds, or after two timeouts. Afterwards it retries for ten minutes. Pauses double from
 * 100 ms to 5 s, and `random` takes up to half off each. A pause of 0 means giving up. */
#include "archived/storage/retry.h"
#include "tests/unit/run.h"

/* Returns the time at which a request that always fails gives up. */
static uint64_t fail_until_given_up(bool has_succeeded, uint32_t random, uint64_t *ret_tries)
{
    struct retry retry = {0};
    uint64_t now_ms = 0;
    uint64_t pause_ms;
    while ((pause_ms = retry_pause_ms(&retry, has_succeeded, now_ms, random)) != 0) {
        ck_assert_uint_le(pause_ms, RETRY_PAUSE_MS_MAX);
        now_ms += pause_ms;
    }
    *ret_tries = retry.failures;
    return now_ms;
}

/* Six tries have five pauses, of 100 to 1600 ms. */
START_TEST(a_wrong_endpoint_fails_within_seconds)
{
    uint64_t tries;
    ck_assert_uint_le(fail_until_given_up(false, 0, &tries), 3100);
    ck_assert_uint_eq(tries, 6);
}
END_TEST

/* Each request takes a minute to time out, and an unknown endpoint gets 10 s from its first
 * failure. */
START_TEST(an_endpoint_that_has_never_answered_misses_only_two_deadlines)
{
    struct retry retry = {0};
    ck_assert_uint_gt(retry_pause_ms(&retry, false, 60000, 0), 0);
    ck_assert_uint_eq(retry_pause_ms(&retry, false, 120000, 0), 0);
}
END_TEST

/* 2499 takes the most off a pause of 5 s. */
START_TEST(a_known_storage_gets_ten_minutes_and_few_requests)
{
    static const uint32_t randoms[] = {0, 2499, UINT32_MAX};
    uint64_t tries;
    const uint64_t waited_ms = fail_until_given_up(true, randoms[_i], &tries);
    ck_assert_uint_ge(waited_ms, 600000);
    ck_assert_uint_le(waited_ms, 605000);
    ck_assert_uint_le(tries, 250);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("archive_retry");
    tcase_add_test(tcase, a_wrong_endpoint_fails_within_seconds);
    tcase_add_test(tcase, an_endpoint_that_has_never_answered_misses_only_two_deadlines);
    tcase_add_loop_test(tcase, a_known_storage_gets_ten_minutes_and_few_requests, 0, 3);
    return run_case(tcase);
}
