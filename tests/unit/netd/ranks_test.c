/* Tests the *ranks* by which nodes are chosen for placement, in virtual time. A node is *silent*,
 * so that its replicas move, once it has been unreachable for SILENT_MS. All nodes should agree on
 * that, so they gossip their counts of silence, and each takes the longest. But a node that was
 * heard locally counts as silent for no longer than since then. A node counts silence only while it
 * hears a majority, and its ticks are at most a second apart.
 *
 * A node that should hold replicas is RANK_WANTED. One that the roster (membership list) has as
 * removed is RANK_REMOVED while it is heard, and then RANK_GONE. ranks_update returns whether a
 * rank has changed. netd is the process that gossips. */
#include "netd/cluster/ranks.h"
#include "proto/messages.h"
#include "tests/unit/run.h"

#define NODES     5U
#define LOST      3U
#define TICK_MS   100U
#define SILENT_MS 10000U

struct world {
    struct roster roster;
    struct log log;
    struct ranks nodes[NODES];
};

/* Starts the node's netd, which hears the nodes whose bit is set. */
static struct ranks *start(struct world *world, uint32_t node, unsigned heard)
{
    struct ranks *ranks = &world->nodes[node];
    ranks_init(ranks, &world->roster, &world->log, SILENT_MS);
    for (uint32_t other = 0; other < NODES; other++) {
        if (other == node || (heard & 1U << other) != 0)
            ranks_on_node(ranks, other, true);
    }
    return ranks;
}

/* Starts five nodes that all hear each other. */
static void begin(struct world *world)
{
    *world = (struct world){.log.level = LOG_ERROR};
    for (uint32_t node = 0; node < NODES; node++) {
        roster_change(&world->roster, node, (struct roster_entry){0});
        start(world, node, ~0U);
    }
}

static void pass(struct ranks *ranks, uint64_t ms)
{
    for (; ms > 0; ms -= TICK_MS)
        ranks_tick(ranks, TICK_MS);
}

static void tell(const struct ranks *from, struct ranks *to)
{
    struct buf records = {0};
    ranks_pack_silences(from, &records);
    ranks_take_silences(to, buf_span(&records));
    buf_release(&records);
}

static enum placement_rank rank(struct ranks *ranks, uint32_t node)
{
    ranks_update(ranks);
    return ranks->list[node];
}

/* Lets this node miss node LOST for `ms`. */
static struct ranks *miss(struct world *world, uint32_t node, uint64_t ms)
{
    ranks_on_node(&world->nodes[node], LOST, false);
    pass(&world->nodes[node], ms);
    return &world->nodes[node];
}

START_TEST(a_node_is_silent_after_its_time_and_until_it_is_heard)
{
    struct world world;
    begin(&world);
    struct ranks *first = miss(&world, 0, SILENT_MS - TICK_MS);
    ck_assert(!ranks_update(first));
    pass(first, TICK_MS);
    ck_assert(ranks_update(first));
    ck_assert_int_eq(rank(first, LOST), RANK_SILENT);
    ranks_on_node(first, LOST, true);
    ck_assert_int_eq(rank(first, LOST), RANK_WANTED);
    ck_assert_int_eq(rank(miss(&world, 0, TICK_MS), LOST), RANK_WANTED);
    roster_release(&world.roster);
}
END_TEST

START_TEST(a_netd_that_starts_goes_on_with_the_count_of_others)
{
    struct world world;
    begin(&world);
    const struct ranks *first = miss(&world, 0, SILENT_MS / 2);
    struct ranks *second = start(&world, 1, ~(1U << LOST));
    tell(first, second);
    pass(second, SILENT_MS / 2 - TICK_MS);
    tell(first, second); /* an older count takes nothing back */
    ck_assert_int_eq(rank(second, LOST), RANK_WANTED);
    pass(second, TICK_MS);
    ck_assert_int_eq(rank(second, LOST), RANK_SILENT);

    struct ranks *third = start(&world, 2, 1U << 1);
    tell(second, third);
    for (uint32_t node = 0; node < NODES; node++)
        ck_assert_int_eq(rank(third, node), node == LOST ? RANK_SILENT : RANK_WANTED);
    roster_release(&world.roster);
}
END_TEST

/* Only the link between node 0 and node LOST was cut. */
START_TEST(no_node_is_silent_for_longer_than_it_is_unheard_here)
{
    struct world world;
    begin(&world);
    const struct ranks *first = miss(&world, 0, 2 * (uint64_t)SILENT_MS);
    for (uint32_t node = 1; node < NODES; node++) {
        tell(first, &world.nodes[node]);
        ck_assert_int_eq(rank(&world.nodes[node], LOST), RANK_WANTED);
    }
    struct ranks *second = miss(&world, 1, SILENT_MS - TICK_MS);
    tell(first, second);
    ck_assert_int_eq(rank(second, LOST), RANK_WANTED);
    roster_release(&world.roster);
}
END_TEST

/* Node 1 hears nobody (case 0), or its process stands still (case 1). */
START_TEST(who_cannot_tell_counts_nothing_and_learns_it_later)
{
    struct world world;
    begin(&world);
    const struct ranks *first = miss(&world, 0, SILENT_MS);
    struct ranks *second = miss(&world, 1, 0);
    for (uint32_t node = 0; node < NODES; node++)
        ranks_on_node(second, node, node == 1 || (_i == 1 && node != LOST));
    if (_i == 0)
        pass(second, SILENT_MS);
    else
        ranks_tick(second, SILENT_MS);
    ck_assert(!ranks_update(second));
    tell(first, second);
    for (uint32_t node = 0; node < NODES; node++)
        ck_assert_int_eq(rank(second, node), node == LOST ? RANK_SILENT : RANK_WANTED);
    roster_release(&world.roster);
}
END_TEST

START_TEST(a_removed_node_is_never_silent_and_is_not_told_of)
{
    struct world world;
    begin(&world);
    roster_change(&world.roster, LOST, (struct roster_entry){.removed = true});
    ck_assert_int_eq(rank(&world.nodes[0], LOST), RANK_REMOVED);
    struct ranks *first = miss(&world, 0, SILENT_MS);
    ck_assert_int_eq(rank(first, LOST), RANK_GONE);
    struct buf records = {0};
    ranks_pack_silences(first, &records);
    ck_assert_uint_eq(records.len, 0);
    roster_release(&world.roster);
}
END_TEST

/* 0xc1 is invalid in MessagePack. A silent_ms_max of 0 turns the rule off. */
START_TEST(records_of_no_node_are_passed_over)
{
    struct world world;
    begin(&world);
    struct buf records = {0};
    const uint64_t nodes[] = {UINT64_MAX, NODE_COUNT_MAX, NODES, LOST};
    for (unsigned i = 0; i < sizeof nodes / sizeof *nodes; i++)
        rec_pack_gossip_silence(&records,
                                &(struct rec_gossip_silence){.node = nodes[i], .ms = SILENT_MS});
    buf_append_span(&records, span_str("\xc1"));
    struct ranks *first = start(&world, 0, 0);
    ranks_take_silences(first, buf_span(&records));
    ck_assert_int_eq(rank(first, LOST), RANK_SILENT);
    first->silent_ms_max = 0;
    ck_assert_int_eq(rank(first, LOST), RANK_WANTED);
    buf_release(&records);
    roster_release(&world.roster);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("ranks");
    tcase_add_test(tcase, a_node_is_silent_after_its_time_and_until_it_is_heard);
    tcase_add_test(tcase, a_netd_that_starts_goes_on_with_the_count_of_others);
    tcase_add_test(tcase, no_node_is_silent_for_longer_than_it_is_unheard_here);
    tcase_add_loop_test(tcase, who_cannot_tell_counts_nothing_and_learns_it_later, 0, 2);
    tcase_add_test(tcase, a_removed_node_is_never_silent_and_is_not_told_of);
    tcase_add_test(tcase, records_of_no_node_are_passed_over);
    return run_case(tcase);
}
