/* Tests when a Raft leader hands its leadership over, and to whom: on request, to return it to the
 * preferred node, or because its own disk is full, slow or corrupt.
 *
 * Node 0 is the real replica, and the test plays its peers in virtual time. After script_begin(n),
 * its log ends with entry 2 of term 1, and no peer is up. After script_begin_leading, it leads in
 * term 2, with entry 3. A peer that `is_up` sends `says` as its heartbeat each TICK, a tenth of the
 * election TIMEOUT. A peer's `transfers` counts how often it was asked to take over, and
 * script_await returns the time until such a counter changes.
 *
 * A lower `age` is older: node 0's is 10, and peer n's 10 + n. script_want sets the target
 * placement, with a digit for each node, and the first is the preferred leader. script_grant
 * answers a peer's last vote request, and script_sync flushes the log. */
#include "tests/unit/bucketd/scripted_raft.h"

static struct script_peer *const one = &script.peers[1], *const two = &script.peers[2];

/* raft_transfer stops appends. The request to take over leaves once the successor has the last
 * entry, and is repeated each TICK. Node 9 is unknown, and a second transfer is ignored. */
START_TEST(a_transfer_waits_for_the_last_entry_and_ends_after_a_timeout)
{
    script_begin_leading(3);
    script_append(1);
    script_pass(MS);
    raft_transfer(script.raft, 9);
    ck_assert(raft_takes_appends(script.raft) && !raft_busy(script.raft));
    raft_transfer(script.raft, 2);
    raft_transfer(script.raft, 1);
    script_ack(1, 4);
    ck_assert(!raft_takes_appends(script.raft) && raft_busy(script.raft) &&
              raft_yield(script.raft));
    ck_assert_uint_eq(one->transfers + two->transfers, 0);
    script_ack(2, 4);
    ck_assert(two->transfer.term == 2 && two->transfer.last_idx == 4);
    ck_assert_uint_eq(script_await(&two->transfers), TICK);
    ck_assert_uint_eq(script_await(&script.resumed), TIMEOUT - TICK);
    ck_assert(raft_takes_appends(script.raft));
    two->is_up = false;
    script_pass(TIMEOUT);
    raft_transfer(script.raft, 2);
    ck_assert(raft_takes_appends(script.raft));
}
END_TEST

/* Each flaw outweighs all lesser ones. */
START_TEST(a_leader_that_stops_picks_the_fittest_successor)
{
    enum { YOUNG, UNWANTED, SLOW_DISK, FULL, CORRUPT, FLAWS };
    for (int i = 0; i < 2 * FLAWS; i++) {
        const int flaw = i / 2;
        struct script_peer *worse = i % 2 ? one : two, *better = i % 2 ? two : one;
        script_begin_leading(3);
        (flaw == YOUNG ? worse : better)->says.age = 20;
        if (flaw >= UNWANTED)
            script_want((flaw == UNWANTED ? better : worse) == one ? "01" : "02",
                        (struct msg_wanted){0});
        (flaw == SLOW_DISK ? worse : better)->says.slow = flaw >= SLOW_DISK;
        (flaw == FULL ? worse : better)->says.full = flaw >= FULL;
        worse->says.needs_repair = flaw == CORRUPT;
        script_pass(TICK);
        raft_stop(script.raft);
        script_turn();
        ck_assert(better->transfers == 1 && worse->transfers == 0);
    }
}
END_TEST

/* Elects node 0. Node 1 is the preferred leader if `balances` is set, and has been up since a
 * moment before the election. */
static void lead_beside_preferred(bool balances)
{
    script_begin(3);
    script.config.balance_leaders = balances;
    script_restart();
    script_want("102", (struct msg_wanted){0});
    one->is_up = two->is_up = true;
    script_elect();
    one->says.opened_term = 2;
}

/* Returns the rounded number of election timeouts until node 1 is asked to take over. */
static uint64_t timeouts_until_transfer(void)
{
    const uint64_t begun_ns = script.now_ns;
    script_ack(1, 3);
    script_ack(2, 3);
    for (int i = 0; i < 4; i++) {
        if (script_await(&one->transfers) != UINT64_MAX)
            return (script.now_ns - begun_ns + TIMEOUT / 2) / TIMEOUT;
    }
    return UINT64_MAX;
}

/* The wished leader is the first wanted node with `balance_leaders`, and otherwise the oldest. It
 * gets the leadership after a probation: 2 timeouts after its first start or one outage, and 30
 * after a slow or full disk, a failed transfer or a second outage. Without `balance_leaders` it is
 * always 30. In the first two cases, one timeout of it has passed before the election. */
START_TEST(leadership_returns_to_the_preferred_node_when_that_is_stable)
{
    enum { OLDEST, FIRST_WANTED, RESTARTED, WAS_SLOW, WAS_FULL, IS_FULL, SAME_AGE, CASES };
    const uint64_t waits[CASES] = {29, 1, 2, 30, 30, UINT64_MAX, UINT64_MAX};
    for (int is = 0; is < CASES; is++) {
        const bool balances = is != OLDEST && is != SAME_AGE;
        lead_beside_preferred(balances);
        one->says.age = is == OLDEST ? 1 : 10;
        two->says.age = is == SAME_AGE ? 10 : 2;
        one->says.boot += is == RESTARTED;
        one->says.slow = is == WAS_SLOW;
        one->says.full = is == WAS_FULL || is == IS_FULL;
        script_pass(TICK);
        one->says.slow = false;
        one->says.full = is == IS_FULL;
        ck_assert_uint_eq(timeouts_until_transfer(), waits[is]);
        ck_assert_uint_eq(two->transfers, 0);
    }
}
END_TEST

/* Node 1 restarts, or is silent for longer than a timeout, and then lags. */
static void have_outage(bool restarts)
{
    one->is_up = false;
    script_pass(restarts ? TICK : TIMEOUT + TICK);
    one->says.boot += restarts;
    one->is_up = true;
    script_pass(TICK);
}

/* The long probation doubles with each further outage, three times at most. */
START_TEST(a_preferred_node_that_fails_again_and_again_waits_longer_each_time)
{
    static const uint64_t waits[] = {2, 30, 60, 120, 240, 240};
    for (unsigned outages = 1; outages <= sizeof waits / sizeof *waits; outages++) {
        lead_beside_preferred(true);
        for (unsigned i = 0; i < outages; i++)
            have_outage(_i == 0);
        ck_assert_uint_eq(timeouts_until_transfer(), waits[outages - 1]);
    }
}
END_TEST

/* Outages are forgotten after 600 timeouts without one. */
START_TEST(outages_are_forgotten_after_a_long_stable_time)
{
    lead_beside_preferred(true);
    have_outage(true);
    have_outage(true);
    script_want("012", (struct msg_wanted){0});
    script_pass((_i == 0 ? 590 : 600) * TIMEOUT);
    have_outage(true);
    script_want("102", (struct msg_wanted){0});
    ck_assert_uint_eq(timeouts_until_transfer(), _i == 0 ? 60 : 2);
}
END_TEST

START_TEST(a_transfer_that_has_failed_is_not_repeated_soon)
{
    lead_beside_preferred(true);
    ck_assert_uint_eq(timeouts_until_transfer(), 1);
    script_pass(TIMEOUT);
    ck_assert_uint_eq(timeouts_until_transfer(), 30);
}
END_TEST

START_TEST(a_preferred_leader_that_has_stepped_down_is_not_asked_back_soon)
{
    script_begin(3);
    script.config.balance_leaders = true;
    script_restart();
    script_want(_i == 0 ? "102" : "012", (struct msg_wanted){0});
    one->is_up = two->is_up = one->says.leads = true;
    one->says.term = 2;
    script_pass(3 * TIMEOUT);
    RECEIVE(1, transfer, .term = 2, .last_idx = 2);
    one->says.leads = false;
    script_sync();
    script_grant(1);
    script_sync();
    ck_assert(raft_leads(script.raft));
    script_want("102", (struct msg_wanted){0});
    ck_assert_uint_eq(timeouts_until_transfer(), _i == 0 ? 30 : 1);
}
END_TEST

/* raft_lacks_room says that too many disks are full for a quorum. raft_yield tries to hand over, at
 * most every five timeouts. */
START_TEST(a_full_leader_yields_to_a_replica_with_space)
{
    script_begin_leading(3);
    one->says.full = true;
    script_pass(TICK);
    ck_assert(!raft_lacks_room(script.raft));
    two->says.full = true;
    script_pass(TICK);
    ck_assert(raft_lacks_room(script.raft));
    script_set_full(true);
    ck_assert(!raft_yield(script.raft));
    two->says.full = false;
    script_tick(2);
    ck_assert(raft_lacks_room(script.raft) && two->transfers == 1);
    script_pass(TIMEOUT);
    ck_assert(!raft_yield(script.raft));
    ck_assert_uint_eq(script_await(&two->transfers), 4 * TIMEOUT);
    one->is_up = false;
    script_pass(TIMEOUT);
    ck_assert(!raft_lacks_room(script.raft));
}
END_TEST

/* A leader whose write is `overdue` hands over only if a quorum of quick replicas has committed
 * what it is still writing. While a read hangs, one successor is enough. */
START_TEST(a_slow_leader_yields_if_the_others_do_without_it)
{
    const struct {
        bool overdue, read_hangs, is_two_slow, is_uncommitted, yields;
    } cases[] = {
        {.yields = false},
        {.overdue = true, .yields = true},
        {.overdue = true, .is_two_slow = true},
        {.overdue = true, .is_uncommitted = true},
        {.read_hangs = true, .is_two_slow = true, .is_uncommitted = true, .yields = true},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        script_begin_leading(3);
        if (cases[i].is_uncommitted)
            script_append(1);
        two->says.slow = cases[i].is_two_slow;
        raft_on_disk(script.raft, true, cases[i].overdue, cases[i].read_hangs);
        script_tick(2);
        ck_assert(raft_takes_appends(script.raft) != cases[i].yields);
    }
}
END_TEST

/* raft_on_corrupt returns whether this leader needs a repair, and an intact replica may take
 * over. */
START_TEST(a_corrupt_leader_yields_to_an_intact_replica)
{
    script_begin_leading(3);
    ck_assert(!raft_on_corrupt(script.raft));
    script.needs_repair = true;
    one->says.needs_repair = true;
    two->says.health = HEALTH_DAMAGED;
    script_pass(TICK);
    ck_assert(!raft_on_corrupt(script.raft));
    two->says.health = HEALTH_WHOLE;
    script_tick(2);
    ck_assert(raft_on_corrupt(script.raft));
    script_turn();
    ck_assert_uint_eq(two->transfers, 1);
    RECEIVE(2, entries_ack, .term = 3);
    ck_assert(!raft_on_corrupt(script.raft) && !raft_yield(script.raft) && !raft_busy(script.raft));
}
END_TEST

int main(void)
{
    TCase *tcase = script_case("raft_transfer");
    tcase_add_test(tcase, a_transfer_waits_for_the_last_entry_and_ends_after_a_timeout);
    tcase_add_test(tcase, a_leader_that_stops_picks_the_fittest_successor);
    tcase_add_test(tcase, leadership_returns_to_the_preferred_node_when_that_is_stable);
    tcase_add_loop_test(tcase, a_preferred_node_that_fails_again_and_again_waits_longer_each_time,
                        0, 2);
    tcase_add_loop_test(tcase, outages_are_forgotten_after_a_long_stable_time, 0, 2);
    tcase_add_test(tcase, a_transfer_that_has_failed_is_not_repeated_soon);
    tcase_add_loop_test(tcase, a_preferred_leader_that_has_stepped_down_is_not_asked_back_soon, 0,
                        2);
    tcase_add_test(tcase, a_full_leader_yields_to_a_replica_with_space);
    tcase_add_test(tcase, a_slow_leader_yields_if_the_others_do_without_it);
    tcase_add_test(tcase, a_corrupt_leader_yields_to_an_intact_replica);
    return run_case(tcase);
}
