/* Tests how the core of the supervisor, which runs a node's processes, treats a *staged* replica:
 * the process that builds a new bucket (shard) during a split, beside the buckets in service. It is
 * linked to netd, the network process, under a *slot* above the store's four buckets, is restarted
 * like any child, and doesn't count for the node's readiness.
 *
 * The test plays the child processes, by their index: 0 is netd, and 1 and 2 are the node's
 * buckets, so CHILDREN is 3. all_up() starts those. linked, ready and ended report a child's steps,
 * take() returns a message to it, and `starts` and `kills` count what the supervisor `s` has
 * done.
 *
 * To link two processes, the supervisor has the bucket listen and netd dial, which make_link plays
 * through. A boot identifies one incarnation of a process. told_state is what netd was last told of
 * a bucket. */
#include "tests/unit/run.h"
#include "tests/unit/supervisor/supervisor_support.h"

#define INDEX  2U
#define SLOT   (4U + INDEX)
#define STAGED (1U + SLOT)

static void stage_up(void)
{
    all_up();
    supervisor_stage(&s, INDEX, now_ms, 0);
    linked(STAGED);
    ready(STAGED);
}

START_TEST(a_staged_replica_is_introduced_by_its_slot_and_has_no_state)
{
    stage_up();
    check_none(0, TAG_bucket_state);
    const uint64_t link = take(STAGED, TAG_link_listen).u.link_listen.link;
    say(STAGED, (struct msg){.tag = TAG_link_listening, .u.link_listening.link = link});
    const struct msg_link_dial dial = take(0, TAG_link_dial).u.link_dial;
    ck_assert(dial.peer_index == SLOT && dial.peer_boot == boots[STAGED]);
    ended(STAGED);
    ck_assert_uint_eq(starts[STAGED], 2);
    ck_assert_uint_eq(outboxes[0].len, 0);
}
END_TEST

START_TEST(a_new_netd_meets_it_again)
{
    stage_up();
    make_link(STAGED);
    ended(0);
    linked(0);
    ck_assert_uint_eq(told_state(INDEX), BUCKET_DOWN); /* the bucket of that number is elsewhere */
    make_link(STAGED);
}
END_TEST

START_TEST(the_node_is_ready_without_it)
{
    supervisor_start(&s, now_ms);
    supervisor_stage(&s, INDEX, now_ms, 0);
    for (unsigned i = 0; i < CHILDREN; i++) {
        linked(i);
        ready(i);
    }
    make_link(1);
    make_link(2);
    ck_assert_uint_eq(ready_calls, 1);
}
END_TEST

START_TEST(unstaging_kills_it_and_frees_its_place_for_the_next_plan)
{
    stage_up();
    supervisor_unstage(&s);
    ck_assert(kills[STAGED] == 1 && kills[1] == 0 && supervisor_has_staged(&s));
    ended(STAGED);
    pass(60000);
    ck_assert(starts[STAGED] == 1 && !supervisor_has_staged(&s));
    supervisor_stage(&s, INDEX, now_ms, 0);
    ck_assert_uint_eq(starts[STAGED], 2);
}
END_TEST

START_TEST(one_that_waits_for_its_restart_is_unstaged_too)
{
    all_up();
    supervisor_stage(&s, INDEX, now_ms, 0);
    ended(STAGED);
    ck_assert(supervisor_has_staged(&s));
    supervisor_unstage(&s);
    pass(60000);
    ck_assert(starts[STAGED] == 1 && !supervisor_has_staged(&s));
}
END_TEST

START_TEST(it_starts_after_its_delay_unless_it_is_unstaged)
{
    all_up();
    supervisor_stage(&s, INDEX, now_ms, 100);
    pass(99);
    ck_assert(starts[STAGED] == 0 && supervisor_has_staged(&s));
    if (_i == 1)
        supervisor_unstage(&s);
    pass(1);
    ck_assert_uint_eq(starts[STAGED], _i == 0);
}
END_TEST

/* supervisor_hold starts a replica of the bucket in service with that number, and returns its index
 * as a child. */
START_TEST(a_bucket_may_come_meanwhile)
{
    stage_up();
    ck_assert_uint_eq(supervisor_hold(&s, INDEX, now_ms), CHILDREN);
    supervisor_unstage(&s);
    ck_assert(starts[CHILDREN] == 1 && kills[CHILDREN] == 0 && kills[STAGED] == 1);
}
END_TEST

/* A stop asks the processes to end, and a reload kills them. */
START_TEST(a_stop_and_a_reload_wait_for_it)
{
    stage_up();
    if (_i == 0)
        supervisor_stop(&s, now_ms);
    else
        supervisor_kill_all(&s, now_ms);
    ck_assert_uint_eq(kills[STAGED], (unsigned)_i);
    for (unsigned i = 0; i < CHILDREN; i++)
        ended(i);
    ck_assert_int_eq(s.stopping, STOP_BUCKETS);
    ended(STAGED);
    ck_assert_int_eq(s.stopping, STOP_DONE);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("supervisor_staged");
    tcase_add_checked_fixture(tcase, setup, teardown);
    tcase_add_test(tcase, a_staged_replica_is_introduced_by_its_slot_and_has_no_state);
    tcase_add_loop_test(tcase, it_starts_after_its_delay_unless_it_is_unstaged, 0, 2);
    tcase_add_test(tcase, a_new_netd_meets_it_again);
    tcase_add_test(tcase, the_node_is_ready_without_it);
    tcase_add_test(tcase, unstaging_kills_it_and_frees_its_place_for_the_next_plan);
    tcase_add_test(tcase, one_that_waits_for_its_restart_is_unstaged_too);
    tcase_add_test(tcase, a_bucket_may_come_meanwhile);
    tcase_add_loop_test(tcase, a_stop_and_a_reload_wait_for_it, 0, 2);
    return run_case(tcase);
}
