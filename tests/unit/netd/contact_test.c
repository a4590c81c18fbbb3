/* Tests when a node counts as cut off from its cluster, and what it then does with its clients, in
 * virtual time. It is cut off if it sees neither a majority of the nodes nor the leader of any
 * bucket (Raft group). After PATIENCE_MS of that, it *dismisses* its waiting clients, so that they
 * try another node. A node that isn't cut off *invites* clients a second after another node's loss,
 * which tells them to come to it. Each change of a node is also reported once, as *news*: that it
 * is first heard, is lost, or is back. A `census` is what the node sees, and CONTACT_SETTLE_MS is
 * that second. */
#include "netd/cluster/contact.h"
#include "tests/unit/run.h"

#define TICK_MS     50U
#define PATIENCE_MS 10000U

struct world {
    struct contact contact;
    uint64_t now_ms;
    unsigned invitations, dismissals;
};

static const struct {
    struct census census;
    bool is_cut_off;
} decisions[] = {
    {{.nodes = 1, .nodes_alive = 1}, false},
    {{.nodes = 2, .nodes_alive = 1, .buckets_led = 4}, false}, /* the first of two votes alone */
    {{.nodes = 2, .nodes_alive = 1}, true},                    /* the second has no vote */
    {{.nodes = 2, .nodes_alive = 2}, false},
    {{.nodes = 3, .nodes_alive = 1}, true},
    {{.nodes = 3, .nodes_alive = 2}, false}, /* a majority is electing leaders */
    {{.nodes = 4, .nodes_alive = 2}, true},
    {{.nodes = 5, .nodes_alive = 2}, true},
    {{.nodes = 5, .nodes_alive = 2, .buckets_led = 1}, false}, /* a quorum of one bucket */
    {{.nodes = 5, .nodes_alive = 3}, false},
};

/* Lets time pass in which `alive` of three nodes are alive. `losses` counts all losses so far. */
static void pass(struct world *world, uint64_t time_ms, uint32_t alive, uint64_t losses)
{
    struct census census = {.nodes = 3, .nodes_alive = alive, .losses = losses};
    for (uint64_t end_ms = world->now_ms + time_ms; world->now_ms < end_ms;
         world->now_ms += TICK_MS) {
        enum contact_action action =
            contact_update(&world->contact, &census, world->now_ms, PATIENCE_MS);
        world->invitations += action == CONTACT_INVITE;
        world->dismissals += action == CONTACT_DISMISS;
        ck_assert(world->contact.is_cut_off == (alive == 1));
    }
}

START_TEST(cut_off_needs_both_no_majority_and_no_leader)
{
    ck_assert(census_is_cut_off(&decisions[_i].census) == decisions[_i].is_cut_off);
}
END_TEST

START_TEST(each_loss_brings_one_invitation_a_second_later)
{
    struct world world = {0};
    pass(&world, PATIENCE_MS, 3, 0);
    pass(&world, CONTACT_SETTLE_MS, 2, 1);
    ck_assert_uint_eq(world.invitations, 0);
    pass(&world, TICK_MS, 2, 1);
    ck_assert_uint_eq(world.invitations, 1);
    pass(&world, PATIENCE_MS, 2, 1);
    pass(&world, PATIENCE_MS, 3, 1);
    ck_assert_uint_eq(world.invitations, 1);
    /* A node went and came back between two updates. */
    pass(&world, PATIENCE_MS, 3, 2);
    ck_assert_uint_eq(world.invitations, 2);
    ck_assert_uint_eq(world.dismissals, 0);
}
END_TEST

START_TEST(a_node_that_is_cut_off_invites_only_once_a_majority_is_back)
{
    struct world world = {0};
    pass(&world, CONTACT_SETTLE_MS - TICK_MS, 2, 1);
    pass(&world, PATIENCE_MS, 1, 2);
    ck_assert_uint_eq(world.invitations, 0);
    pass(&world, PATIENCE_MS, 2, 2);
    ck_assert_uint_eq(world.invitations, 1);
}
END_TEST

START_TEST(waiting_clients_are_dismissed_once_for_each_long_cut)
{
    struct world world = {0};
    pass(&world, PATIENCE_MS, 1, 0);
    ck_assert_uint_eq(world.dismissals, 0);
    pass(&world, TICK_MS, 1, 0);
    ck_assert_uint_eq(world.dismissals, 1);
    pass(&world, 3 * (uint64_t)PATIENCE_MS, 1, 0);
    ck_assert_uint_eq(world.dismissals, 1);
    pass(&world, TICK_MS, 2, 0);
    pass(&world, PATIENCE_MS + TICK_MS, 1, 1);
    ck_assert_uint_eq(world.dismissals, 2);
}
END_TEST

START_TEST(short_cuts_do_not_add_up)
{
    struct world world = {0};
    for (uint64_t losses = 1; losses <= 3; losses++) {
        pass(&world, PATIENCE_MS - TICK_MS, 1, losses);
        pass(&world, TICK_MS, 2, losses);
    }
    pass(&world, PATIENCE_MS, 2, 3);
    ck_assert_uint_eq(world.dismissals, 0);
}
END_TEST

/* Takes the news about node 2. */
static enum contact_news news(struct world *world, bool is_heard)
{
    return contact_take_news(&world->contact, 2, is_heard, world->now_ms);
}

START_TEST(each_change_of_a_node_is_news_once_and_a_loss_only_when_it_has_settled)
{
    struct world world = {0};
    pass(&world, TICK_MS, 2, 0);
    ck_assert_int_eq(news(&world, false), CONTACT_NEWS_NONE);
    ck_assert_int_eq(news(&world, true), CONTACT_NEWS_JOINED);
    ck_assert_int_eq(news(&world, true), CONTACT_NEWS_NONE);
    pass(&world, CONTACT_SETTLE_MS - TICK_MS, 1, 1);
    ck_assert_int_eq(news(&world, false), CONTACT_NEWS_NONE);
    pass(&world, TICK_MS, 1, 1);
    ck_assert_int_eq(news(&world, false), CONTACT_NEWS_LOST);
    ck_assert_int_eq(news(&world, false), CONTACT_NEWS_NONE);
    ck_assert_int_eq(news(&world, true), CONTACT_NEWS_BACK);
    ck_assert_int_eq(news(&world, true), CONTACT_NEWS_NONE);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("contact");
    tcase_add_loop_test(tcase, cut_off_needs_both_no_majority_and_no_leader, 0,
                        sizeof decisions / sizeof decisions[0]);
    tcase_add_test(tcase, each_loss_brings_one_invitation_a_second_later);
    tcase_add_test(tcase, a_node_that_is_cut_off_invites_only_once_a_majority_is_back);
    tcase_add_test(tcase, waiting_clients_are_dismissed_once_for_each_long_cut);
    tcase_add_test(tcase, short_cuts_do_not_add_up);
    tcase_add_test(tcase, each_change_of_a_node_is_news_once_and_a_loss_only_when_it_has_settled);
    return run_case(tcase);
}
