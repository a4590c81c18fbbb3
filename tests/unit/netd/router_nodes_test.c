/* Tests the calls of the router, which sends a node's requests to a bucket (a Raft group), while
 * that bucket's replicas change: unanswered calls go to the successor of a replica that has gone,
 * subscriptions (*follows*) move with the bucket, and reads prefer the node's zone. The test plays
 * the remote replicas of one bucket, at first three. world_next_of takes the router's next message,
 * and world_pass lets ms pass. router_hint names the leader by its node + 1. A sequence_req is a
 * small read, which world_number answers. world.ups and world.losts count how often the router has
 * reported the bucket as up, and as lost. */
#include "tests/unit/netd/router_world.h"
#include "tests/unit/run.h"

#define NEWCOMER 9U

/* Tells the router that the bucket's replicas are now on these nodes. */
static void hold_at(const uint32_t *nodes, uint32_t count)
{
    struct router_nodes list = {.count = count};
    for (uint32_t i = 0; i < count; i++)
        list.list[i] = (struct router_node){.node = nodes[i], .alive = true};
    router_set_nodes(world.router, 0, &list);
    world_flush();
}

START_TEST(what_a_replica_that_has_gone_owes_is_asked_of_its_successor)
{
    struct test_call append;
    struct test_call read;
    world_submit(&append, TAG_append_req, 0);
    world_flush();
    world_next_of(TAG_append_req);
    world_submit(&read, TAG_sequence_req, 0);
    world_flush();
    world_forget();
    hold_at((uint32_t[]){NEWCOMER}, 1);
    const struct sent *again = world_next_of(TAG_append_req);
    ck_assert_uint_eq(again->node, NEWCOMER);
    ck_assert_uint_ne(again->msg.u.append_req.flags & APPEND_RETRY, 0);
    world_number(world_next_of(TAG_sequence_req), 7);
    world_stored(again, 0);
    ck_stored(&append);
    ck_assert_uint_eq(read.done, 1);
}
END_TEST

/* More nodes come and go than the router has room for, and only subscriptions are cancelled. */
START_TEST(a_replica_that_stays_is_not_asked_again)
{
    struct test_call append;
    world_submit(&append, TAG_append_req, 0);
    world_flush();
    const struct sent *first = world_next_of(TAG_append_req);
    for (uint32_t other = NEWCOMER; other < NEWCOMER + 3 * ROUTER_NODES_MAX; other++)
        hold_at((uint32_t[]){other, first->node}, 2);
    for (const struct sent *next; (next = world_next()) != NULL;)
        ck_assert_int_eq(next->msg.tag, TAG_unfollow_req);
    world_stored(first, 0);
    ck_stored(&append);
}
END_TEST

START_TEST(subscriptions_follow_the_bucket)
{
    unsigned ups = world.ups;
    unsigned losts = world.losts;
    hold_at(NULL, 0);
    ck_assert(!router_bucket_is_up(world.router, 0));
    ck_assert_uint_gt(world.losts, losts);
    hold_at((uint32_t[]){NEWCOMER}, 1);
    ck_assert_uint_eq(world.ups - ups, world.losts - losts);
    world_forget();
    struct test_call follow;
    world_submit(&follow, TAG_follow_req, 0);
    world_flush();
    const struct sent *sent = world_next_of(TAG_follow_req);
    ck_assert_uint_eq(sent->node, NEWCOMER);
    world_followed(sent, 0);
    ck_assert_uint_eq(follow.done, 1);
}
END_TEST

/* The supervisor reports a bucket as down if it doesn't run on its node. In case 0 another node is
 * heard soon, and in case 1 none is. For 3 s after a start, that is no reason to fail a call. */
START_TEST(after_a_start_the_nodes_of_a_bucket_are_waited_for)
{
    struct test_call append;
    world_teardown();
    world_setup_young(0);
    router_bucket_state(world.router, 0, BUCKET_DOWN);
    world_submit(&append, TAG_append_req, 0);
    world_pass(100);
    ck_assert_uint_eq(append.done, 0);
    ck_assert(!router_bucket_is_down(world.router, 0));
    if (_i == 0) {
        router_node_state(world.router, world.replicas[0], true);
        world_flush();
        world_stored(world_next_of(TAG_append_req), 0);
        ck_stored(&append);
    } else {
        world_pass(3000);
        ck_failed(&append, ERR_DOWN);
        ck_assert(router_bucket_is_down(world.router, 0));
    }
}
END_TEST

static void check_asked(enum msg_tag tag, uint32_t node)
{
    struct test_call call;
    world_forget();
    world_submit(&call, tag, 0);
    world_flush();
    const struct sent *sent = world_next_of(tag);
    ck_assert_uint_eq(sent->node, node);
    if (tag == TAG_follow_req)
        world_followed(sent, 0);
    else
        world_number(sent, 0);
    ck_assert_uint_eq(call.done, 1);
}

/* Replica 1 leads, and replica _i is in this node's zone. */
START_TEST(reads_and_follows_stay_in_the_zone_while_it_has_a_replica)
{
    struct router_nodes list = {.count = 3};
    for (int i = 0; i < 3; i++)
        list.list[i] =
            (struct router_node){.node = world.replicas[i], .alive = true, .near = i == _i};
    router_hint(world.router, 0, world.replicas[1] + 1, 1);
    router_set_nodes(world.router, 0, &list);
    world_flush();
    check_asked(TAG_sequence_req, world.replicas[_i]);
    check_asked(TAG_follow_req, world.replicas[_i]);
    if (_i == 1)
        return;
    router_node_state(world.router, world.replicas[_i], false);
    world_flush();
    check_asked(TAG_sequence_req, world.replicas[1]);
    router_node_state(world.router, world.replicas[_i], true);
    world_flush();
    check_asked(TAG_follow_req, world.replicas[_i]);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("router_nodes");
    tcase_add_checked_fixture(tcase, world_setup, world_teardown);
    tcase_add_test(tcase, what_a_replica_that_has_gone_owes_is_asked_of_its_successor);
    tcase_add_test(tcase, a_replica_that_stays_is_not_asked_again);
    tcase_add_test(tcase, subscriptions_follow_the_bucket);
    tcase_add_loop_test(tcase, after_a_start_the_nodes_of_a_bucket_are_waited_for, 0, 2);
    tcase_add_loop_test(tcase, reads_and_follows_stay_in_the_zone_while_it_has_a_replica, 0, 3);
    return run_case(tcase);
}
