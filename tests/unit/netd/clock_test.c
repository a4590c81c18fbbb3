/* Tests the hybrid logical clock by which netd, the process that serves clients, proposes
 * positions: the numbers that order all events, about the nanoseconds since 1970. Each proposal
 * lies in the *lane* of its bucket (that shard's share of each block of POSITION_TICK numbers), not
 * below the time, and above all that netd has proposed or learned. "The time" is the median of the
 * nodes' wall clocks, which they hear by gossip, so a minority of wrong clocks can't move it. It is
 * 0 while it is unknown. node_clock_hear gets a node's wall clock, and this machine's monotonic
 * clock at that moment. A roster is the membership list. */
#include "netd/routing/clock.h"

#include "tests/unit/run.h"

#define SECOND    UINT64_C(1000000000)
#define YEAR      (UINT64_C(31536000) * SECOND)
#define TRUE_TIME (UINT64_C(1797501025) * SECOND)
#define UPTIME    (50 * SECOND)

static struct config config;
static struct node_clock own; /* the clock of node 0 */

static void setup(void)
{
    config_init(&config);
    config.node.count = 1;
    node_clock_init(&own, &config);
}

static void teardown(void)
{
    config_release(&config);
}

static struct clock_reading at(uint64_t wall_ns)
{
    return (struct clock_reading){.wall_ns = wall_ns, .monotonic_ns = UPTIME};
}

/* position_place returns the first number from its argument on at which `count` events fit into the
 * lane. A lane recurs in each tick, so that is less than two ticks away. */
START_TEST(proposals_ascend_across_lanes_whatever_the_time_does)
{
    static const uint64_t times[] = {TRUE_TIME, TRUE_TIME, TRUE_TIME - YEAR, TRUE_TIME + YEAR, 0};
    uint64_t last = 0;
    for (uint32_t i = 0; i < 200; i++) {
        const struct lane lane = position_lane(i * 7 % 16, 16);
        const uint64_t count = 1 + (i * 37 % 600);
        const uint64_t first = node_clock_propose(&own, lane, count, at(times[i / 40]));
        ck_assert_uint_gt(first, last);
        ck_assert_uint_ge(first, times[i / 40]);
        ck_assert_uint_lt(first, max_u64(last, times[i / 40]) + (2 * (uint64_t)POSITION_TICK));
        ck_assert_uint_eq(first, position_place(lane, first, count));
        last = position_in_transaction(lane, first, count - 1);
        ck_assert_uint_eq(own.position, last);
    }
    ck_assert_uint_eq(node_clock_ahead_ns(&own, at(TRUE_TIME)), last - TRUE_TIME);
    ck_assert_uint_eq(node_clock_ahead_ns(&own, at(last + 1)), 0);
}
END_TEST

START_TEST(it_learns_only_what_is_higher_and_possible)
{
    node_clock_learn(&own, TRUE_TIME + YEAR);
    node_clock_learn(&own, TRUE_TIME);
    node_clock_learn(&own, POSITION_MAX + 1);
    ck_assert_uint_eq(node_clock_propose(&own, position_lane(0, 1), 1, at(TRUE_TIME)),
                      TRUE_TIME + YEAR + 1);
}
END_TEST

/* The model of the median: the latest of the clocks that a majority has reached. */
static uint64_t median_of(const uint64_t *clocks, uint32_t count)
{
    uint64_t best = 0;
    for (uint32_t i = 0; i < count; i++) {
        uint32_t reached = 0;
        for (uint32_t k = 0; k < count; k++)
            reached += clocks[k] >= clocks[i];
        if (2 * reached > count)
            best = max_u64(best, clocks[i]);
    }
    return best;
}

/* Each of _i nodes is unheard, behind, right, ahead, or beyond the year 2200. */
START_TEST(the_time_is_the_median)
{
    static const uint64_t walls[] = {0, TRUE_TIME - (3 * SECOND), TRUE_TIME, TRUE_TIME + YEAR,
                                     UINT64_MAX};
    const uint32_t count = config.node.count = (uint32_t)_i;
    uint32_t cases = 1;
    for (uint32_t node = 0; node < count; node++)
        cases *= 5;
    for (uint32_t number = 0; number < cases; number++) {
        uint64_t counted[4];
        node_clock_init(&own, &config);
        for (uint32_t node = 0, rest = number; node < count; node++, rest /= 5) {
            counted[node] = rest % 5 == 4 ? 0 : walls[rest % 5];
            if (node > 0)
                node_clock_hear(&own, node, walls[rest % 5], UPTIME);
        }
        ck_assert_uint_eq(node_clock_time_ns(&own, at(walls[number % 5])),
                          median_of(counted, count));
    }
}
END_TEST

START_TEST(without_a_majority_the_clocks_that_were_heard_can_count)
{
    const struct clock_reading wrong = at(TRUE_TIME + YEAR);
    config.node.count = 5;
    ck_assert(!node_clock_is_known(&own, wrong));
    node_clock_waive_majority(&own);
    ck_assert(node_clock_is_known(&own, wrong));
    ck_assert_uint_eq(node_clock_time_ns(&own, at(TRUE_TIME)), TRUE_TIME);
    node_clock_hear(&own, 1, TRUE_TIME, UPTIME);
    ck_assert_uint_eq(node_clock_time_ns(&own, wrong), TRUE_TIME);
    /* Once a majority has been heard, two of five are too few again. */
    node_clock_hear(&own, 2, TRUE_TIME + YEAR, UPTIME);
    ck_assert_uint_eq(node_clock_time_ns(&own, wrong), TRUE_TIME);
}
END_TEST

/* The last NODE_CLOCK_SAMPLES readings of a node are kept, and the one that is furthest ahead
 * counts, as it was delayed least. */
START_TEST(a_late_gossip_is_ignored_but_a_corrected_clock_is_believed)
{
    config.node.count = 2;
    node_clock_hear(&own, 1, TRUE_TIME, UPTIME - SECOND);
    for (unsigned i = 0; i < NODE_CLOCK_SAMPLES; i++) {
        ck_assert_uint_eq(node_clock_time_ns(&own, at(TRUE_TIME + YEAR)), TRUE_TIME + SECOND);
        node_clock_hear(&own, 1, TRUE_TIME, UPTIME);
    }
    ck_assert_uint_eq(node_clock_time_ns(&own, at(TRUE_TIME + YEAR)), TRUE_TIME);
}
END_TEST

/* Node 1's wrong reading is void once it corrects its clock, or its session ends. */
START_TEST(two_clocks_that_are_wrong_in_turn_are_no_majority)
{
    config.node.count = 3;
    node_clock_hear(&own, 1, TRUE_TIME + YEAR, UPTIME);
    node_clock_hear(&own, 2, TRUE_TIME, UPTIME);
    if (_i == 0)
        node_clock_hear(&own, 1, TRUE_TIME, UPTIME);
    else
        node_clock_on_silence(&own, 1, at(TRUE_TIME));
    node_clock_hear(&own, 2, TRUE_TIME + YEAR, UPTIME);
    ck_assert_uint_eq(node_clock_time_ns(&own, at(TRUE_TIME)), TRUE_TIME);
}
END_TEST

START_TEST(removed_nodes_do_not_count)
{
    struct roster roster = {0};
    for (uint32_t node = 0; node < 3; node++)
        roster_change(&roster, node, (struct roster_entry){.listed = true});
    node_clock_set_roster(&own, &roster);
    ck_assert_uint_eq(node_clock_time_ns(&own, at(TRUE_TIME)), 0);
    for (uint32_t node = 1; node < 3; node++)
        roster_change(&roster, node, (struct roster_entry){.listed = true, .removed = true});
    node_clock_set_roster(&own, &roster);
    ck_assert_uint_eq(node_clock_time_ns(&own, at(TRUE_TIME)), TRUE_TIME);
    roster_release(&roster);
}
END_TEST

/* Before it has its membership list, a node of a cluster that has grown looks like a single one. */
START_TEST(a_node_that_joins_leaves_a_known_time_known)
{
    struct roster roster = {0};
    const bool was_alone = _i == 1;
    ck_assert(node_clock_is_known(&own, at(TRUE_TIME)));
    for (uint32_t node = 0; node < 3; node++) {
        roster_change(&roster, node, (struct roster_entry){.listed = true});
        node_clock_set_roster(&own, &roster);
        if (node > 0 || was_alone)
            ck_assert_uint_eq(node_clock_time_ns(&own, at(TRUE_TIME)), was_alone ? TRUE_TIME : 0);
    }
    roster_release(&roster);
}
END_TEST

START_TEST(skews_are_measured_against_the_time)
{
    const struct clock_reading now = at(TRUE_TIME + YEAR);
    config.node.count = 3;
    ck_assert_int_eq(node_clock_skew_ns(&own, 0, now), 0);
    node_clock_hear(&own, 1, TRUE_TIME, UPTIME);
    ck_assert_int_eq(node_clock_skew_ns(&own, 2, now), 0);
    node_clock_hear(&own, 2, TRUE_TIME - (3 * SECOND), UPTIME);
    ck_assert_int_eq(node_clock_skew_ns(&own, 0, now), (int64_t)YEAR);
    ck_assert_int_eq(node_clock_skew_ns(&own, 1, now), 0);
    ck_assert_int_eq(node_clock_skew_ns(&own, 2, now), -3 * (int64_t)SECOND);
}
END_TEST

/* The median lags by the delay of the gossip, which is at most a heartbeat timeout. So the start of
 * a delay is the own clock, clamped to between the median and that much later. */
START_TEST(a_wait_counts_from_the_own_clock_unless_that_is_wrong)
{
    const uint64_t heard = TRUE_TIME - (SECOND / 2);
    config.node.count = 3;
    ck_assert_uint_eq(node_clock_now_ns(&own, at(TRUE_TIME)), TRUE_TIME);
    for (uint32_t node = 1; node < 3; node++)
        node_clock_hear(&own, node, heard, UPTIME);
    ck_assert_uint_eq(node_clock_time_ns(&own, at(TRUE_TIME)), heard);
    ck_assert_uint_eq(node_clock_now_ns(&own, at(TRUE_TIME)), TRUE_TIME);
    ck_assert_uint_eq(node_clock_now_ns(&own, at(TRUE_TIME - YEAR)), heard);
    ck_assert_uint_eq(node_clock_now_ns(&own, at(TRUE_TIME + YEAR)),
                      heard + (config.heartbeat.timeout_ms * (SECOND / 1000)));
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("clock");
    tcase_add_checked_fixture(tcase, setup, teardown);
    tcase_add_test(tcase, proposals_ascend_across_lanes_whatever_the_time_does);
    tcase_add_test(tcase, it_learns_only_what_is_higher_and_possible);
    tcase_add_loop_test(tcase, the_time_is_the_median, 1, 5);
    tcase_add_test(tcase, without_a_majority_the_clocks_that_were_heard_can_count);
    tcase_add_test(tcase, a_late_gossip_is_ignored_but_a_corrected_clock_is_believed);
    tcase_add_loop_test(tcase, two_clocks_that_are_wrong_in_turn_are_no_majority, 0, 2);
    tcase_add_test(tcase, removed_nodes_do_not_count);
    tcase_add_loop_test(tcase, a_node_that_joins_leaves_a_known_time_known, 0, 2);
    tcase_add_test(tcase, skews_are_measured_against_the_time);
    tcase_add_test(tcase, a_wait_counts_from_the_own_clock_unless_that_is_wrong);
    return run_case(tcase);
}
