/* Tests the part that the router in netd, which sends a node's requests to the buckets (Raft
 * groups), has in the global order of events. It *proposes* a position, about the time in
 * nanoseconds, for each append, from a clock that needs a majority of the nodes' times, and learns
 * from each bucket's `reached`, its highest position. A *close* asks a leader to promise that it
 * stores nothing more up to a position, so it must wait for the appends that were proposed up to
 * there. Ordered scans and subscriptions concern a whole bucket.
 *
 * The test plays the three remote replicas of one bucket, and the wall clock stands at
 * WORLD_WALL_NS. world_next_of takes the router's next message, and world_pass lets ms pass. The
 * last argument of world_submit is a partition, or a close's position. world_refuse names a leader
 * by its node + 1, and a term. world_setup_young(3) starts a netd that reaches all replicas, and
 * has heard no clock. router_has_room tells whether it takes appends. */
#include "tests/unit/netd/router_world.h"
#include "tests/unit/run.h"

static void hear_clocks(void)
{
    for (unsigned i = 0; i < 3; i++)
        node_clock_hear(router_clock(world.router), world.replicas[i], WORLD_WALL_NS, 0);
}

static void setup(void)
{
    world_setup();
    hear_clocks();
    router_begin_positions(world.router);
}

static const struct sent *send_append(struct test_call *append)
{
    world_submit(append, TAG_append_req, 0);
    world_flush();
    return world_next_of(TAG_append_req);
}

static struct msg reached(uint64_t position)
{
    return (struct msg){.tag = TAG_reached, .u.reached.position = position};
}

START_TEST(nothing_is_proposed_until_positions_begin)
{
    struct test_call append;
    world_teardown();
    world_setup_young(3);
    ck_assert(router_has_room(world.router, 0));
    ck_assert_uint_eq(send_append(&append)->msg.u.append_req.proposal, 0);
}
END_TEST

START_TEST(a_proposal_stays_and_the_next_is_above_what_was_learned)
{
    struct test_call first, second;
    const struct sent *sent = send_append(&first);
    const struct msg later = reached(WORLD_WALL_NS + 500);
    ck_assert_uint_eq(sent->msg.u.append_req.proposal, WORLD_WALL_NS);
    world_answer(sent->node, &later);
    world_refuse(sent, ERR_NOT_LEADER, world_other(sent->node) + 1, 2);
    world_flush();
    sent = world_next_of(TAG_append_req);
    ck_assert_uint_eq(sent->msg.u.append_req.proposal, WORLD_WALL_NS);
    world_stored(sent, 0);
    ck_assert_uint_eq(send_append(&second)->msg.u.append_req.proposal, WORLD_WALL_NS + 501);
}
END_TEST

START_TEST(a_close_waits_only_for_appends_at_or_below_it)
{
    struct test_call append, behind, before, head, read;
    const struct sent *sent = send_append(&append);
    world_submit(&behind, TAG_close_req, WORLD_WALL_NS);
    world_submit(&before, TAG_close_req, WORLD_WALL_NS - 1);
    world_submit(&head, TAG_close_req, 0);
    world_submit(&read, TAG_sequence_req, 0);
    world_flush();
    ck_assert(!behind.call.sent && before.call.sent && head.call.sent && read.call.sent);
    world.read_count = world.sent_count;
    world_stored(sent, 0);
    world_flush();
    const struct sent *close = world_next_of(TAG_close_req);
    ck_assert_uint_eq(close->msg.u.close_req.position, WORLD_WALL_NS);
    ck_assert_uint_eq(close->node, sent->node);
}
END_TEST

START_TEST(a_close_finds_the_leader)
{
    struct test_call close;
    world_submit(&close, TAG_close_req, POSITION_OLD_END);
    world_flush();
    const struct sent *sent = world_next_of(TAG_close_req);
    const uint32_t leader = world_other(sent->node);
    world_refuse(sent, ERR_NOT_LEADER, leader + 1, 2);
    world_flush();
    sent = world_next_of(TAG_close_req);
    ck_assert_uint_eq(sent->node, leader);
    world_answer(leader, &(struct msg){.tag = TAG_close_reply,
                                       .u.close_reply.req_id = sent->msg.u.close_req.req_id});
    ck_assert_uint_eq(close.done, 1);
    ck_assert_int_eq(close.reply.tag, TAG_close_reply);
}
END_TEST

/* Replicas that are unreachable for 2 s count as a lost quorum. */
START_TEST(a_close_behind_an_unanswered_append_fails_without_a_quorum)
{
    struct test_call append, close;
    send_append(&append);
    world_submit(&close, TAG_close_req, WORLD_WALL_NS);
    for (unsigned i = 0; i < 3; i++)
        router_node_state(world.router, world.replicas[i], false);
    world_pass(2000);
    ck_failed(&close, ERR_NO_QUORUM);
    ck_assert_uint_eq(append.done, 0);
}
END_TEST

/* The credit allows 8 scans in flight at first. `gentle` asks the replica to let appends go
 * first. */
START_TEST(ordered_scans_have_the_credit_of_scans_and_give_way_to_appends)
{
    static struct test_call scans[9];
    struct test_call append;
    send_append(&append);
    for (unsigned i = 0; i < 9; i++)
        world_submit(&scans[i], TAG_scan_order_req, 0);
    world_flush();
    ck_assert(scans[7].call.sent && !scans[8].call.sent);
    ck_assert(world_next_of(TAG_scan_order_req)->msg.u.scan_order_req.gentle);
}
END_TEST

static unsigned count_unfollowed_buckets(void)
{
    unsigned count = 0;
    for (unsigned i = 0; i < world.sent_count; i++)
        count += world.sent[i].msg.tag == TAG_unfollow_req &&
                 world.sent[i].msg.u.unfollow_req.partition == FOLLOW_BUCKET;
    return count;
}

START_TEST(a_whole_bucket_is_followed_at_one_replica)
{
    const struct msg tail = {.tag = TAG_order_tail};
    struct test_call follow;
    world_submit(&follow, TAG_follow_req, FOLLOW_BUCKET);
    world_flush();
    const struct sent *sent = world_next_of(TAG_follow_req);
    world_answer(sent->node, &tail);
    world_answer(world_other(sent->node), &tail);
    ck_assert_uint_eq(world.tails, 1);
    world_refuse(sent, ERR_NOT_READY, 0, 0);
    world_pass(50);
    ck_assert_uint_ne(world_next_of(TAG_follow_req)->node, sent->node);
    ck_assert_uint_eq(count_unfollowed_buckets(), 1);
    router_unfollow(world.router, 0, FOLLOW_BUCKET);
    world_flush();
    ck_assert_uint_eq(count_unfollowed_buckets(), 2);
}
END_TEST

enum ending { BUCKET_TELLS, BUCKET_IS_DOWN, TIME_IS_UP, ENDINGS };

/* A new netd waits up to 2 s for its local bucket's `reached`, or for word that the bucket is
 * down. */
START_TEST(a_new_netd_holds_appends_until_its_clock_is_set)
{
    const struct msg told = reached(0);
    world_teardown();
    world_setup_young(3);
    router_begin_positions(world.router);
    ck_assert(!router_take_room_made(world.router) && !router_has_room(world.router, 0));
    router_set_nodes(
        world.router, 0,
        &(struct router_nodes){.count = 1, .list = {{.node = world.config.node.index}}});
    hear_clocks();
    world_pass(1999);
    ck_assert(!router_take_room_made(world.router) && !router_has_room(world.router, 0));
    if (_i == BUCKET_TELLS)
        router_on_local(world.router, 0, &told);
    else if (_i == BUCKET_IS_DOWN)
        router_bucket_state(world.router, 0, BUCKET_DOWN);
    else
        world_pass(1);
    ck_assert(router_take_room_made(world.router) && router_has_room(world.router, 0));
}
END_TEST

static void restart_unheard(void)
{
    world_teardown();
    world_setup_young(3);
    router_begin_positions(world.router);
}

/* router_on_leading says that some bucket has a leader. After those 2 s, the clocks that were heard
 * then suffice. */
START_TEST(an_append_leaves_only_with_the_time)
{
    struct test_call first, second;
    restart_unheard();
    router_on_leading(world.router); /* too early to do without the others */
    world_pass(2000);
    world_submit(&first, TAG_append_req, 0);
    world_submit(&second, TAG_append_req, 0);
    world_pass(100);
    ck_assert(!first.call.sent);
    if (_i == 0)
        hear_clocks();
    else
        router_on_leading(world.router);
    world_flush();
    ck_assert_uint_eq(world_next_of(TAG_append_req)->msg.u.append_req.proposal, WORLD_WALL_NS);
    ck_assert_uint_eq(world_next_of(TAG_append_req)->msg.u.append_req.proposal, WORLD_WALL_NS + 1);
}
END_TEST

START_TEST(without_the_time_and_a_leader_an_append_finds_no_quorum)
{
    struct test_call append;
    restart_unheard();
    world_pass(3000);
    world_submit(&append, TAG_append_req, 0);
    world_flush();
    ck_failed(&append, ERR_NO_QUORUM);
}
END_TEST

START_TEST(a_node_that_awaits_a_restore_says_so_until_it_hears_of_a_leader)
{
    struct test_call read;
    router_await_restore(world.router);
    router_bucket_state(world.router, 0, BUCKET_DOWN);
    world_submit(&read, TAG_sequence_req, 0);
    world_flush();
    world_pass(100);
    ck_failed(&read, ERR_DOWN);
    ck_assert(!read.call.sent && strstr(read.text, "waits for a restore") != NULL);
    world_submit(&read, TAG_sequence_req, 0);
    world_flush();
    router_hint(world.router, 0, world.replicas[0] + 1, 1);
    world_pass(100);
    ck_assert(read.call.sent && read.done == 0);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("router_order");
    tcase_add_checked_fixture(tcase, setup, world_teardown);
    tcase_add_test(tcase, nothing_is_proposed_until_positions_begin);
    tcase_add_test(tcase, a_proposal_stays_and_the_next_is_above_what_was_learned);
    tcase_add_test(tcase, a_close_waits_only_for_appends_at_or_below_it);
    tcase_add_test(tcase, a_close_finds_the_leader);
    tcase_add_test(tcase, a_close_behind_an_unanswered_append_fails_without_a_quorum);
    tcase_add_test(tcase, ordered_scans_have_the_credit_of_scans_and_give_way_to_appends);
    tcase_add_test(tcase, a_whole_bucket_is_followed_at_one_replica);
    tcase_add_loop_test(tcase, a_new_netd_holds_appends_until_its_clock_is_set, 0, ENDINGS);
    tcase_add_loop_test(tcase, an_append_leaves_only_with_the_time, 0, 2);
    tcase_add_test(tcase, without_the_time_and_a_leader_an_append_finds_no_quorum);
    tcase_add_test(tcase, a_node_that_awaits_a_restore_says_so_until_it_hears_of_a_leader);
    return run_case(tcase);
}
