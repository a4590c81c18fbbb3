/* Whether a node is ready: what each process's state and word mean for it. */
#include <stdlib.h>

#include "supervisor/node/ready.h"
#include "tests/unit/supervisor/supervisor_support.h"
#include "tests/unit/run.h"

static const struct ready_word alone = {0};
static const struct ready_word level = {.replicated = true, .told = true, .level = true};

static void check(unsigned child, const struct ready_word *word, enum readiness readiness,
                  const char *expected)
{
    char why[READY_WHY_LEN];
    ck_assert_int_eq(ready_process(&s.children[child], word, why), readiness);
    ck_assert_str_eq(why, expected);
}

START_TEST(processes_that_are_up_and_linked_are_ready)
{
    supervisor_start(&s, now_ms);
    check(0, &alone, READY_SOON, "netd is starting");
    check(1, &alone, READY_SOON, "bucketd-0 is starting");
    linked(0);
    linked(1);
    ready(0);
    ready(1);
    check(0, &alone, READY, "");
    check(1, &alone, READY_SOON, "bucketd-0 has no link to netd yet");
    make_link(1);
    check(1, &alone, READY, "");
    supervisor_restart(&s, 1, now_ms);
    check(1, &alone, READY_SOON, "bucketd-0 is stopping");
}
END_TEST

START_TEST(a_silent_process_is_not)
{
    all_up();
    for (unsigned i = 0; i < 2; i++) {
        supervisor_on_asked(&s, i);
        look(i, PATIENCE_SILENT_MS / PATIENCE_LOOK_MS, &(struct activity){.waits = true});
    }
    check(0, &alone, READY_SOON, "netd doesn't answer");
    check(1, &alone, READY_SOON, "bucketd-0 doesn't answer");
    supervisor_on_answered(&s, 1);
    check(1, &alone, READY, "");
}
END_TEST

START_TEST(a_bucket_that_is_down_for_good_holds_nobody_back)
{
    supervisor_start(&s, now_ms);
    linked(0);
    ready(0);
    ended(1);
    check(1, &alone, READY_SOON, "bucketd-0 exited and is about to restart");
    for (unsigned i = 0; i < 10 && !s.children[1].reported_down; i++) {
        pass(10000);
        ended(1);
    }
    check(1, &alone, READY_NOT_SOON, "bucketd-0 doesn't start");
    pass(10000); /* it is tried again: not a reason to wait for it */
    ck_assert_int_eq(s.children[1].state, CHILD_STARTING);
    check(1, &alone, READY_NOT_SOON, "bucketd-0 doesn't start");
}
END_TEST

START_TEST(a_replica_is_ready_when_level_or_told_that_it_is_stale)
{
    all_up();
    struct ready_word word = level;
    check(1, &word, READY, "");
    word.level = false;
    check(1, &word, READY_SOON, "bucketd-0 isn't in sync yet");
    word.stale = true;
    check(1, &word, READY, "");
    word.told = false;
    check(1, &word, READY_SOON, "bucketd-0 hasn't reported its replica's state yet");
    word.replicated = false; /* a bucket without other replicas has nothing to tell */
    check(1, &word, READY, "");
}
END_TEST

START_TEST(damage_holds_nobody_back)
{
    all_up();
    struct ready_word word = level;
    word.damaged = true;
    check(1, &word, READY_NOT_SOON, "bucketd-0 has a corrupt log that awaits repair");
    word.replicated = false;
    check(1, &word, READY_NOT_SOON, "bucketd-0 has lost the end of its log: it takes no appends");
    word.damaged = false;
    word.holed = true;
    check(1, &word, READY_NOT_SOON, "bucketd-0 has lost a part of its log: reads of it fail");
    ended(1);
    check(1, &word, READY_SOON, "bucketd-0 is starting");
}
END_TEST

START_TEST(netd_is_ready_once_it_has_said_whether_clients_get_in)
{
    all_up();
    check(0, &(struct ready_word){.untold = true}, READY_SOON,
          "netd hasn't reported its state yet");
}
END_TEST

START_TEST(a_full_or_stalled_disk_is_a_fault)
{
    all_up();
    struct ready_word word = level;
    word.flush_waits_ms = READY_FLUSH_MS_MAX;
    check(1, &word, READY, "");
    word.full = word.holed = true;
    check(1, &word, READY_FAULTY, "bucketd-0 has no disk space for appends");
    ck_assert(!ready_is_hidden_fault(&s.children[1], &word));
    word.flush_waits_ms++;
    check(1, &word, READY_FAULTY, "bucketd-0 is stalled: its disk doesn't complete a write");
    ck_assert(ready_is_hidden_fault(&s.children[1], &word));
}
END_TEST

START_TEST(a_crash_loop_is_a_fault_also_between_two_crashes)
{
    all_up();
    for (unsigned i = 0; i <= QUICK_RESTARTS_MAX; i++) {
        ck_assert(!ready_is_hidden_fault(&s.children[1], &alone));
        ended(1);
        if (s.children[1].state == CHILD_BACKOFF)
            pass(1000);
        linked(1);
        ready(1);
    }
    make_link(1);
    pass(STABLE_MS_MIN - 1);
    supervisor_tick(&s, now_ms);
    check(1, &alone, READY_FAULTY, "bucketd-0 keeps crashing: the log says why");
    pass(1);
    supervisor_tick(&s, now_ms);
    check(1, &alone, READY, "");
}
END_TEST

START_TEST(a_bucket_is_lost_where_nothing_repairs_it)
{
    all_up();
    struct supervised *bucket = &s.children[1];
    ck_assert(!ready_is_lost(bucket, &(struct ready_word){.holed = true}));
    ck_assert(!ready_is_lost(bucket, &(struct ready_word){.damaged = true, .replicated = true}));
    ck_assert(ready_is_lost(bucket, &(struct ready_word){.damaged = true}));
    bucket->reported_down = true;
    ck_assert(ready_is_lost(bucket, &level));
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("ready");
    tcase_add_checked_fixture(tcase, setup, teardown);
    tcase_add_test(tcase, processes_that_are_up_and_linked_are_ready);
    tcase_add_test(tcase, a_silent_process_is_not);
    tcase_add_test(tcase, a_bucket_that_is_down_for_good_holds_nobody_back);
    tcase_add_test(tcase, a_replica_is_ready_when_level_or_told_that_it_is_stale);
    tcase_add_test(tcase, damage_holds_nobody_back);
    tcase_add_test(tcase, netd_is_ready_once_it_has_said_whether_clients_get_in);
    tcase_add_test(tcase, a_full_or_stalled_disk_is_a_fault);
    tcase_add_test(tcase, a_crash_loop_is_a_fault_also_between_two_crashes);
    tcase_add_test(tcase, a_bucket_is_lost_where_nothing_repairs_it);
    return run_case(tcase);
}
