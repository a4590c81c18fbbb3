/* Tests the cluster view behind `cluster status` while the replicas (*copies*) of one bucket, a
 * Raft group, move: how far the move is, and which states count as degraded or unavailable. Each
 * test gives a target placement (`wanted`), whose first node is the preferred leader, and lets the
 * view hear the replicas' gossip. A complete replica has BYTES, and any other is a learner. A
 * placement is written as {count, nodes}, and the roster is the membership list. `leader` in the
 * gossip is a node's index plus 1. */
#include "netd/cluster/view.h"
#include "tests/unit/run.h"

#define NODES 4U
#define BYTES 1000U

/* Starts a view in which nodes 0 to 3 are alive. `removed` is a node that is leaving, or NODES. */
static void begin(struct cluster_view *view, struct roster *roster, const struct placement *wanted,
                  uint32_t removed)
{
    for (uint32_t node = 0; node < NODES; node++)
        roster_change(roster, node, (struct roster_entry){.removed = node == removed});
    view_init_listed(view, roster, 1);
    view_add_bucket(view, 0, wanted);
    for (uint32_t node = 0; node < NODES; node++) {
        view->nodes[node].alive = true;
        view->nodes[node].boot = 1;
    }
}

/* Reports a node's replica. Node 0 leads, and a replica with less than all bytes has no vote. */
static void hear(struct cluster_view *view, uint32_t node, uint64_t bytes)
{
    view_add_holder(view, 0, node);
    view_hear(view, node,
              &(struct rec_gossip_bucket){.state = BUCKET_UP,
                                          .role = node == 0 ? VIEW_LEADER : VIEW_FOLLOWER,
                                          .leader = 1,
                                          .last_idx = bytes,
                                          .commit_idx = bytes,
                                          .ready = bytes == BYTES,
                                          .voteless = bytes < BYTES,
                                          .bytes = bytes});
}

static void end(struct cluster_view *view, struct roster *roster)
{
    view_release(view);
    roster_release(roster);
}

START_TEST(a_move_is_shown_and_is_no_problem)
{
    struct cluster_view view;
    struct roster roster = {0};
    begin(&view, &roster, &(struct placement){3, {0, 1, 3}}, 2);
    for (uint32_t node = 0; node < NODES; node++)
        hear(&view, node, node == 3 ? 620 : BYTES);
    view_finish(&view);
    ck_assert_int_eq(view.state, VIEW_OK);
    ck_assert_uint_eq(view_replica(&view, 0, 2)->change, COPY_GOES);
    ck_assert_uint_eq(view_replica(&view, 0, 3)->change, COPY_COMES);
    ck_assert_uint_eq(view_replica(&view, 0, 3)->percent, 62);
    ck_assert(view.moving.copies == 1 && view.moving.bytes == BYTES &&
              view.moving.bytes_done == 620);
    end(&view, &roster);
}
END_TEST

START_TEST(a_removed_node_is_missed_only_while_it_holds_something)
{
    struct cluster_view view;
    struct roster roster = {0};
    begin(&view, &roster, &(struct placement){3, {0, 1, 3}}, 2);
    for (uint32_t node = 0; node < NODES; node++) {
        if (node != 2 || _i == 1)
            hear(&view, node, BYTES);
    }
    view.nodes[2].alive = false;
    view_finish(&view);
    ck_assert_int_eq(view.state, _i == 1 ? VIEW_DEGRADED : VIEW_OK);
    ck_assert_int_eq(view.nodes_shown, 3 + _i);
    end(&view, &roster);
}
END_TEST

START_TEST(copies_without_a_vote_make_no_quorum)
{
    struct cluster_view view;
    struct roster roster = {0};
    begin(&view, &roster, &(struct placement){3, {0, 1, 2}}, NODES);
    for (uint32_t node = 0; node < 3; node++)
        hear(&view, node, node == 0 ? BYTES : 500);
    view.nodes[0].alive = _i == 0;
    view_finish(&view);
    ck_assert_int_eq(view.state, _i == 0 ? VIEW_OK : VIEW_UNAVAILABLE);
    end(&view, &roster);
}
END_TEST

/* When a single node gets a second replica, it keeps the only vote. The second is a spare once it
 * has nearly all bytes. */
START_TEST(the_second_of_two_is_done_without_a_vote)
{
    struct cluster_view view;
    struct roster roster = {0};
    begin(&view, &roster, &(struct placement){2, {0, 1}}, NODES);
    hear(&view, 0, BYTES);
    hear(&view, 1, _i == 0 ? 500 : BYTES - 1);
    view_finish(&view);
    ck_assert_uint_eq(view_replica(&view, 0, 1)->change, _i == 0 ? COPY_COMES : COPY_SPARE);
    ck_assert_uint_eq(view.moving.copies, _i == 0 ? 1 : 0);
    end(&view, &roster);
}
END_TEST

/* Scripts stop the next node as soon as the status says that nothing is wrong. In run 0 the voter
 * on node 2 is lost, which leaves fewer than `voters_min`. In run 1 it still votes. Run 2 is like
 * run 0, in a store that began as a single node. In run 3 a store of two nodes gets its third. */
START_TEST(a_learner_that_replaces_a_lost_voter_is_a_problem)
{
    struct cluster_view view;
    struct roster roster = {0};
    begin(&view, &roster, &(struct placement){3, {0, 1, 3}}, NODES);
    view.voters_min = _i < 2 ? 3 : 0;
    view.began_alone = _i == 2;
    for (uint32_t node = 0; node < NODES; node++) {
        if (node != 2 || _i == 1)
            hear(&view, node, node == 3 ? 620 : BYTES);
    }
    view_finish(&view);
    const bool is_loss = _i == 0 || _i == 2;
    ck_assert_int_eq(view.state, is_loss ? VIEW_DEGRADED : VIEW_OK);
    ck_assert_uint_eq(view.reasons[REASON_REPLICA_BEHIND], is_loss);
    end(&view, &roster);
}
END_TEST

START_TEST(only_a_preferred_leader_that_could_lead_is_awaited)
{
    enum { COULD_LEAD, LEADS, LEARNS, IS_AWAY };
    struct cluster_view view;
    struct roster roster = {0};
    begin(&view, &roster, &(struct placement){3, {_i != LEADS, _i == LEADS, 2}}, NODES);
    for (uint32_t node = 0; node < 3; node++)
        hear(&view, node, node == 1 && _i == LEARNS ? 620 : BYTES);
    view.nodes[1].alive = _i != IS_AWAY;
    view_finish(&view);
    ck_assert(view_awaits_leader(&view) == (_i == COULD_LEAD));
    end(&view, &roster);
}
END_TEST

/* Of five replicas, only the first `heard` were ever heard. After a restore the leader knows that
 * the others have no vote. After a restart they have one, and it can't commit without them. */
START_TEST(replicas_that_were_never_heard_vote_only_if_the_leader_says_so)
{
    static const struct {
        uint32_t heard, voters;
        enum view_state state;
        bool has_one_disk;
    } cases[] = {{1, 1, VIEW_DEGRADED, true},
                 {2, 2, VIEW_DEGRADED, false},
                 {1, 5, VIEW_UNAVAILABLE, false},
                 {2, 5, VIEW_UNAVAILABLE, false}};
    struct cluster_view view;
    struct roster roster = {0};
    for (uint32_t node = 0; node < 5; node++)
        roster_change(&roster, node, (struct roster_entry){0});
    view_init_listed(&view, &roster, 1);
    view_add_bucket(&view, 0, &(struct placement){5, {0, 1, 2, 3, 4}});
    for (uint32_t node = 0; node < cases[_i].heard; node++) {
        view.nodes[node].alive = true;
        view.nodes[node].boot = 1;
        hear(&view, node, BYTES);
        view_replica(&view, 0, node)->voters = cases[_i].voters;
    }
    view_finish(&view);
    ck_assert_int_eq(view.state, cases[_i].state);
    ck_assert_uint_eq(view.reasons[REASON_NO_LEADER], cases[_i].state == VIEW_UNAVAILABLE);
    ck_assert((memmem(view.problems.ptr, view.problems.len, "one disk", 8) != NULL) ==
              cases[_i].has_one_disk);
    end(&view, &roster);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("cluster_moves");
    tcase_add_test(tcase, a_move_is_shown_and_is_no_problem);
    tcase_add_loop_test(tcase, a_removed_node_is_missed_only_while_it_holds_something, 0, 2);
    tcase_add_loop_test(tcase, copies_without_a_vote_make_no_quorum, 0, 2);
    tcase_add_loop_test(tcase, the_second_of_two_is_done_without_a_vote, 0, 2);
    tcase_add_loop_test(tcase, a_learner_that_replaces_a_lost_voter_is_a_problem, 0, 4);
    tcase_add_loop_test(tcase, only_a_preferred_leader_that_could_lead_is_awaited, 0, 4);
    tcase_add_loop_test(tcase, replicas_that_were_never_heard_vote_only_if_the_leader_says_so, 0,
                        4);
    return run_case(tcase);
}
