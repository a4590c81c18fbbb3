/* Tests when a replica's disk counts as slow, as stalled (STALL_DISK), and as quick again. The
 * limit is a second for the log here, and 5 s for reads. stalls_turn(stalls, log, read, now) takes
 * the times since which the log and the oldest read have been waiting, or 0, and returns when it
 * wants to be called again. stalls_on_flush takes a flush's duration, and the time.
 *
 * `is_overdue` and `read_hangs` say that the log's or the read's present wait is over its limit. A
 * disk stays slow for 5 s after its last slow wait, and after one of the log also until a flush has
 * been quick. The last test checks since when the log waits: since the oldest job that it needs. */
#include "bucketd/core/env.h"
#include "bucketd/core/stalls.h"
#include "tests/unit/run.h"

#define S (1000 * NS_PER_MS)

START_TEST(a_wait_is_slow_after_the_limit_and_stalled_after_ten_seconds)
{
    struct stalls stalls = {.limit_ns = S};
    ck_assert_uint_eq(stalls_turn(&stalls, 5 * S, 0, 6 * S - 1), 6 * S);
    ck_assert(stalls.stall == STALL_NONE && !stalls.is_overdue);
    ck_assert_uint_eq(stalls_turn(&stalls, 5 * S, 0, 6 * S), 15 * S);
    ck_assert(stalls.stall == STALL_SLOW_DISK && stalls.is_overdue);
    (void)stalls_turn(&stalls, 5 * S, 0, 15 * S);
    ck_assert_int_eq(stalls.stall, STALL_DISK);
    (void)stalls_turn(&stalls, 0, 0, 16 * S);
    ck_assert(stalls.stall == STALL_SLOW_DISK && !stalls.is_overdue);
}
END_TEST

START_TEST(it_recovers_by_a_quick_flush_and_a_while_without_a_slow_one)
{
    struct stalls stalls = {.limit_ns = S};
    stalls_on_flush(&stalls, 2 * S, 10 * S);
    ck_assert_uint_eq(stalls_turn(&stalls, 0, 0, 100 * S), UINT64_MAX);
    ck_assert_int_eq(stalls.stall, STALL_SLOW_DISK);
    stalls_on_flush(&stalls, 2 * S, 101 * S);
    stalls_on_flush(&stalls, S / 2, 102 * S);
    ck_assert_uint_eq(stalls_turn(&stalls, 0, 0, 102 * S), 106 * S);
    ck_assert_int_eq(stalls.stall, STALL_SLOW_DISK);
    (void)stalls_turn(&stalls, 0, 0, 106 * S);
    ck_assert_int_eq(stalls.stall, STALL_NONE);
}
END_TEST

START_TEST(a_read_gets_five_seconds_and_its_end_needs_no_flush)
{
    struct stalls stalls = {.limit_ns = S};
    ck_assert_uint_eq(stalls_turn(&stalls, 0, 5 * S, 10 * S - 1), 10 * S);
    ck_assert(stalls.stall == STALL_NONE && !stalls.read_hangs);
    ck_assert_uint_eq(stalls_turn(&stalls, 0, 5 * S, 10 * S), 15 * S);
    ck_assert(stalls.stall == STALL_SLOW_DISK && stalls.read_hangs && !stalls.is_overdue);
    stalls_on_flush(&stalls, S / 2, 12 * S);
    (void)stalls_turn(&stalls, 0, 5 * S, 15 * S);
    ck_assert_int_eq(stalls.stall, STALL_DISK);
    ck_assert_uint_eq(stalls_turn(&stalls, 0, 0, 16 * S), 20 * S);
    ck_assert(stalls.stall == STALL_SLOW_DISK && !stalls.read_hangs);
    (void)stalls_turn(&stalls, 0, 0, 20 * S);
    ck_assert_int_eq(stalls.stall, STALL_NONE);
}
END_TEST

/* An environment whose jobs end when the test calls their `done`. */
struct still_env {
    struct env env;
    uint64_t now_ns;
};

static uint64_t still_now_ns(struct env *env)
{
    return ((struct still_env *)env)->now_ns;
}

static void keep_job(struct env *, struct job *)
{
}

static void forget_job(struct job *)
{
}

START_TEST(the_log_waits_since_the_oldest_job_that_it_needs)
{
    const struct env_ops ops = {.now_ns = still_now_ns, .submit = keep_job};
    const uint64_t reached = 0;
    struct disk disk = {0};
    struct still_env still = {.env = {.ops = &ops, .disk = &disk}};
    struct env *env = &still.env;
    struct job read = {.kind = JOB_READ}, space = {.kind = JOB_SPACE}, check = {.kind = JOB_CHECK},
               flush = {.kind = JOB_FLUSH};
    struct job *const jobs[] = {&read, &space, &check, &flush};
    env_attach(env, &reached);
    for (size_t i = 0; i < 4; i++) {
        still.now_ns = 1 + i;
        jobs[i]->done = forget_job;
        env_start_job(env, jobs[i]);
        ck_assert_uint_eq(env_jobs_awaited_ns(env), i < 2 ? 0 : 3);
    }
    for (still.now_ns = 5; still.now_ns < 7; still.now_ns++)
        env_await_job(env, &space);
    flush.done(&flush);
    ck_assert_uint_eq(env_jobs_awaited_ns(env), 3);
    check.done(&check);
    ck_assert_uint_eq(env_jobs_awaited_ns(env), 5);
    space.done(&space);
    env_start_job(env, &space);
    ck_assert_uint_eq(env_jobs_awaited_ns(env), 0);
    env_start_job(env, &flush);
    space.done(&space);
    read.done(&read);
    ck_assert_uint_eq(env_jobs_awaited_ns(env), 7);
    env_detach(env);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("stalls");
    tcase_add_test(tcase, a_wait_is_slow_after_the_limit_and_stalled_after_ten_seconds);
    tcase_add_test(tcase, it_recovers_by_a_quick_flush_and_a_while_without_a_slow_one);
    tcase_add_test(tcase, a_read_gets_five_seconds_and_its_end_needs_no_flush);
    tcase_add_test(tcase, the_log_waits_since_the_oldest_job_that_it_needs);
    return run_case(tcase);
}
