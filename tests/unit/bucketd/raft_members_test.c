/* Tests who is a Raft voter: changes of the configuration, lost and outdated disks, and logs of
 * another *birth*, which is the id of a log's bootstrap. A voter is a node together with its disk's
 * id. A log has *grown* once it has replicas beyond the nodes of its bootstrap.
 *
 * Node 0 is the real replica, and the test plays its peers in virtual time. After
 * script_begin_leading(n), it leads n voters in term 2, and all have the entries up to 3. want()
 * sets the target placement, and script_voters() returns the voters, each with a digit for a node.
 * A peer that `is_up` sends `says` as its heartbeat (*tick*), and keeps the last one that it got,
 * which has the leader's verdict on it. A *guest* is a peer that neither votes nor is wanted.
 *
 * A wanted node is a learner until it has caught up, and gets only committed entries;
 * raft_sendable_idx tells the last one that a node may be sent. The leader changes one voter at a
 * time. JUDGED_UNWANTED invites a replica to leave, HEALTH_GIVEN_UP asks to, and JUDGED_DISMISSED
 * allows it. A *deaf* peer echoes no new heartbeat. TICK is a tenth of the election TIMEOUT. */
#include "tests/unit/bucketd/scripted_raft.h"

static struct script_peer *const one = &script.peers[1], *const two = &script.peers[2];
static struct script_peer *const three = &script.peers[3];

static void want(const char *nodes)
{
    script_want(nodes, (struct msg_wanted){0});
}

/* Flushes the log, and lets these nodes acknowledge its last entry. */
static void acknowledge(const char *nodes)
{
    const uint64_t idx = wal_last_idx(script.wal);
    script_sync();
    for (; *nodes != '\0'; nodes++)
        script_ack((uint32_t)(*nodes - '0'), idx);
}

START_TEST(the_first_leader_names_all_disks_and_the_birth)
{
    script_begin_new(3);
    one->is_up = two->is_up = true;
    script_elect();
    for (uint32_t node = 0; node < 3; node++)
        ck_assert_uint_eq(wal_voters(script.wal)->list[node].disk_id, DISK(node));
    const uint64_t birth = wal_last_chain(script.wal);
    ck_assert(one->append.birth == birth && !one->append.grown);
    acknowledge("12");
    script_pass(TICK);
    ck_assert_uint_eq(one->tick.birth, birth);
}
END_TEST

START_TEST(a_start_finds_the_birth_without_a_read_for_each_batch)
{
    script_begin(3);
    script.config.wal.segment_bytes = 2U << 20;
    script_restart();
    for (int i = 0; i < 30; i++) {
        script_append(LARGE_ENTRY);
        script_sync();
    }
    script_restart();
    ck_assert_uint_eq(one->tick.birth, script.begun.chain);
    ck_assert_uint_lt(script.mem->reads.blocking, 10);
}
END_TEST

/* A log whose first nodes lost their disks may have been bootstrapped anew, while the real one
 * lives on elsewhere. So it ignores a grown rival's messages, and stops (RIVAL_ANEW) once that has
 * committed its birth, the entry LOG_BEGUN_IDX. */
START_TEST(a_log_that_has_not_grown_stands_still_beside_one_that_has)
{
    script_begin_leading(3);
    three->says.birth = 77;
    three->says.grown = true;
    three->says.commit_idx = 1;
    three->says.term = 9;
    script_tick(3);
    RECEIVE(3, entries_ack, .term = 9);
    RECEIVE(1, entries, .term = 9, .birth = 77, .grown = true);
    ck_assert(raft_leads(script.raft) && script_state().rivalry == RIVAL_NONE);
    three->says.commit_idx = LOG_BEGUN_IDX;
    script_tick(3);
    script_tick(3);
    RECEIVE(1, entries_ack, .term = 9);
    ck_assert(!raft_leads(script.raft) && script_state().rivalry == RIVAL_ANEW &&
              !script_state().voter && script_state().term == 2);
    ck_assert_uint_eq(one->tick.health, HEALTH_DAMAGED);
    ck_assert_uint_eq(script_count_logged("log.founded_anew"), 1);
}
END_TEST

/* Two grown logs both go on, and report RIVAL_EQUAL until the rival has been silent for four
 * timeouts. The leader adopts the term of a rival that has stopped, because clients look for the
 * leader of the highest term. */
START_TEST(a_log_that_has_grown_goes_on_beside_any_other)
{
    script_begin_leading(3);
    want("0123");
    three->is_up = true;
    script_pass(2 * TICK);
    acknowledge("3");
    acknowledge("123");
    ck_assert(one->append.grown);
    two->is_up = false;
    two->says.birth = 77;
    two->says.grown = true;
    two->says.commit_idx = LOG_BEGUN_IDX;
    two->says.term = 9;
    script_pass(TICK);
    script_tick(2);
    script_tick(2);
    ck_assert_uint_eq(script_count_logged("log.two_births"), 1);
    raft_transfer(script.raft, 2);
    ck_assert(raft_takes_appends(script.raft));
    script_pass(4 * TIMEOUT - 1);
    ck_assert_uint_eq(script_state().rivalry, RIVAL_EQUAL);
    script_pass(1);
    ck_assert_uint_eq(script_state().rivalry, RIVAL_NONE);
    two->says.grown = false;
    script_tick(2);
    ck_assert(raft_leads(script.raft) && script_state().rivalry == RIVAL_NONE);
    two->says.health = HEALTH_DAMAGED; /* the rival log has stopped */
    script_tick(2);
    script_tick(2);
    ck_assert_uint_eq(script_state().term, 9);
    two->says.birth = 0;
    two->says.term = 10;
    script_tick(2);
    ck_assert_uint_eq(script_state().term, 10);
}
END_TEST

START_TEST(a_learner_votes_when_it_has_caught_up_within_a_timeout)
{
    script_begin_leading(3);
    want("013");
    ck_assert(!script_state().feeds);
    three->is_up = true;
    script_pass(TICK);
    script_tick(3);
    ck_assert(script_state().feeds);
    script_append(1);
    ck_assert(raft_sendable_idx(script.raft, 3) == 3 && raft_sendable_idx(script.raft, 1) == 4);
    acknowledge("12");
    script_pass(TIMEOUT);
    script_ack(3, 3);
    script_turn();
    ck_assert_str_eq(script_voters(), "012");
    ck_assert(!script_state().feeds);
    script_ack(3, 4);
    /* A new voter's `generation` is the index of the configuration entry that adds it. */
    ck_assert_uint_eq(wal_voters(script.wal)->list[3].generation, 5);
    ck_assert_uint_eq(raft_sendable_idx(script.raft, 1), 4); /* entry 5 isn't durable yet */
    acknowledge("1");
    ck_assert_str_eq(script_voters(), "0123");
    acknowledge("3");
    ck_assert_str_eq(script_voters(), "013");
    script_pass(TICK);
    ck_assert_uint_eq(two->tick.verdict, JUDGED_FINE);
    acknowledge("1");
    script_pass(TICK);
    ck_assert(two->tick.verdict == JUDGED_UNWANTED && one->tick.verdict == JUDGED_FINE);
    two->is_deaf = true; /* node 2 may be leaving, until it echoes a later heartbeat */
    two->says.echo_number = two->tick.number;
    want("0123");
    acknowledge("2");
    script_pass(TICK);
    ck_assert_str_eq(script_voters(), "013");
    two->is_deaf = false;
    script_pass(2 * TICK);
    ck_assert_str_eq(script_voters(), "0123");
}
END_TEST

/* Node 2 goes only once the wanted node 4 is back. An unwanted leader transfers leadership instead,
 * to a wanted node with a quick disk, and tries again every five timeouts. */
START_TEST(unwanted_voters_go_one_by_one_the_silent_first_and_the_leader_last)
{
    script_begin_leading(5);
    two->is_up = script.peers[4].is_up = false;
    script_pass(TIMEOUT);
    want("034");
    ck_assert_str_eq(script_voters(), "01234");
    script.peers[4].is_up = true;
    script_pass(TICK);
    ck_assert_str_eq(script_voters(), "0134");
    want("431");
    script.peers[4].says.slow = true;
    script_tick(4);
    acknowledge("134");
    ck_assert_str_eq(script_voters(), "0134");
    ck_assert(three->transfers == 1 && one->transfers == 0);
    script_pass(TIMEOUT);
    ck_assert_uint_eq(script_await(&three->transfers), 4 * TIMEOUT);
}
END_TEST

START_TEST(a_voter_that_gives_up_goes_when_the_others_have_all_entries)
{
    script_begin_leading(3);
    script_append(1);
    acknowledge("1");
    one->says.health = HEALTH_GIVEN_UP;
    script_pass(TICK);
    ck_assert_str_eq(script_voters(), "012");
    script_set_full(true);
    acknowledge("2");
    ck_assert_str_eq(script_voters(), "012");
    script_set_full(false);
    acknowledge("21");
    script_pass(2 * TICK);
    ck_assert_str_eq(script_voters(), "02");
    ck_assert_uint_eq(one->tick.verdict, JUDGED_DISMISSED);
}
END_TEST

/* Node 2 has reported 5 entries in term 2, of which 3 were committed and durable. It restarts with
 * the row's term and last index. It is an old copy with a lower term, without those 3, or with
 * fewer than 5 in the same term. That needs an intact log, and an echo to show that the report is
 * current. */
START_TEST(a_disk_that_returns_with_less_is_an_old_copy)
{
    const struct {
        uint64_t term, idx;
        bool is_damaged, is_deaf, is_old;
    } cases[] = {
        {.term = 2, .idx = 5},
        {.term = 2, .idx = 4, .is_old = true},
        {.term = 1, .idx = 5, .is_old = true},
        {.term = 3, .idx = 3},
        {.term = 3, .idx = 2, .is_old = true},
        {.term = 2, .idx = 4, .is_damaged = true},
        {.term = 2, .idx = 4, .is_deaf = true},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        script_begin_leading(3);
        two->says.match_idx = 5;
        two->says.commit_idx = 4;
        two->says.durable_idx = 3;
        script_tick(2);
        two->says.match_idx = two->says.commit_idx = 0;
        script_tick(2);
        two->says.boot++;
        two->says.opened_term = cases[i].term;
        two->says.opened_idx = cases[i].idx;
        two->says.health = cases[i].is_damaged ? HEALTH_DAMAGED : HEALTH_WHOLE;
        two->is_deaf = cases[i].is_deaf;
        script_pass(3 * TICK);
        ck_assert_uint_eq(two->tick.verdict, cases[i].is_old ? JUDGED_OLD_COPY : JUDGED_FINE);
        ck_assert_str_eq(script_voters(), cases[i].is_old ? "01" : "012");
        two->says.disk_id = DISK(9);
        two->is_deaf = false;
        script_pass(3 * TICK);
        ck_assert_uint_eq(two->tick.verdict, JUDGED_FINE);
        ck_assert_str_eq(script_voters(), "01");
    }
    script_restart();
    ck_assert(one->tick.opened_term == 2 && one->tick.opened_idx == 4);
}
END_TEST

START_TEST(the_survivor_of_two_goes_on_alone_only_if_its_partner_surely_lost_its_log)
{
    enum { LOST, SAME_DISK, HAS_ENTRIES, NO_ECHO, SILENT, THREE_WANTED, GIVES_UP, CASES };
    for (int is = 0; is < CASES; is++) {
        script_begin(2);
        one->says.disk_id = DISK(is == SAME_DISK ? 1 : 9);
        one->says.last_idx = is == HAS_ENTRIES ? LOG_BEGUN_IDX : 1;
        one->is_deaf = is == NO_ECHO;
        one->is_up = is != SILENT;
        want(is == THREE_WANTED ? "012" : "01");
        if (is == GIVES_UP)
            raft_give_up(script.raft, "a test");
        script_tick(1);
        script_pass(TIMEOUT);
        ck_assert_str_eq(script_voters(), is == LOST ? "0" : "01");
        if (is != LOST)
            continue;
        ck_assert(raft_proven(script.raft, raft_prove(script.raft)) &&
                  raft_sendable_idx(script.raft, 1) == 3);
        script_restart();
        script_sync();
        ck_assert(script_state().settled);
        script_pass(2 * TICK);
        acknowledge("1");
        ck_assert_str_eq(script_voters(), "01");
    }
}
END_TEST

/* The survivor of two voters may go on alone. So the third must not commit with the leader while
 * the partner still takes itself for one of a pair, unless that has lost its log or can't
 * append. */
START_TEST(a_third_voter_gets_its_configuration_after_the_second)
{
    enum { ACKNOWLEDGES, NEW_DISK, DAMAGED, CASES };
    for (int partner = 0; partner < CASES; partner++) {
        script_begin_leading(2);
        const struct wal_voter *list = wal_voters(script.wal)->list;
        wal_append_config(script.wal, &(struct wal_voters){2, {list[1], list[0]}});
        acknowledge("1");
        script_append(1);
        ck_assert_uint_eq(raft_sendable_idx(script.raft, 1), 5);
        acknowledge("1");
        want("012");
        two->is_up = true;
        script_pass(2 * TICK);
        acknowledge("2");
        script_sync();
        ck_assert_str_eq(script_voters(), "012");
        ck_assert(raft_sendable_idx(script.raft, 1) == 6 && raft_sendable_idx(script.raft, 2) == 5);
        one->says.disk_id = DISK(partner == NEW_DISK ? 9 : 1);
        one->says.health = partner == DAMAGED ? HEALTH_DAMAGED : HEALTH_WHOLE;
        script_tick(1);
        if (partner == ACKNOWLEDGES)
            acknowledge("1");
        ck_assert_uint_eq(raft_sendable_idx(script.raft, 2), 6);
    }
}
END_TEST

static bool is_peer(uint32_t node)
{
    uint32_t nodes[ENV_PEERS_MAX];
    bool found = false;
    for (uint32_t i = raft_peer_nodes(script.raft, nodes); i-- > 0;)
        found |= nodes[i] == node;
    return found;
}

START_TEST(guests_are_forgotten_when_they_are_silent_or_a_leader_needs_their_place)
{
    const uint32_t last = ENV_PEERS_MAX + 1;
    script_begin(3);
    want("0");
    script_pass(MS);
    for (uint32_t node = 3; node <= last; node++) {
        script_tick(node);
        script_pass(1);
    }
    script_tick(3);
    ck_assert(is_peer(4) && !is_peer(last));
    script.peers[last].says.leads = true;
    script_tick(last);
    ck_assert(is_peer(3) && !is_peer(4) && is_peer(last));
    script_pass(4 * TIMEOUT - 1);
    script_turn();
    ck_assert(is_peer(3) && !is_peer(5) && is_peer(1));
}
END_TEST

/* The replica leaves only if its own placement agrees with the verdict. It is then `released`,
 * which removes its files, whereas a `dismissed` one would begin anew. */
START_TEST(an_unwanted_replica_asks_at_once_to_be_released)
{
    script_begin_following(3);
    one->says.verdict = JUDGED_UNWANTED;
    script_tick(1);
    ck_assert(!script_state().leaving);
    want("123");
    script_tick(1);
    ck_assert(script_state().leaving && one->tick.health == HEALTH_GIVEN_UP &&
              script.released == 0);
    one->says.verdict = JUDGED_DISMISSED;
    script_tick(1);
    ck_assert(script.released == 1 && script.dismissed == 0);
}
END_TEST

int main(void)
{
    TCase *tcase = script_case("raft_members");
    tcase_add_test(tcase, the_first_leader_names_all_disks_and_the_birth);
    tcase_add_test(tcase, a_start_finds_the_birth_without_a_read_for_each_batch);
    tcase_add_test(tcase, a_log_that_has_not_grown_stands_still_beside_one_that_has);
    tcase_add_test(tcase, a_log_that_has_grown_goes_on_beside_any_other);
    tcase_add_test(tcase, a_learner_votes_when_it_has_caught_up_within_a_timeout);
    tcase_add_test(tcase, unwanted_voters_go_one_by_one_the_silent_first_and_the_leader_last);
    tcase_add_test(tcase, a_voter_that_gives_up_goes_when_the_others_have_all_entries);
    tcase_add_test(tcase, a_disk_that_returns_with_less_is_an_old_copy);
    tcase_add_test(tcase,
                   the_survivor_of_two_goes_on_alone_only_if_its_partner_surely_lost_its_log);
    tcase_add_test(tcase, a_third_voter_gets_its_configuration_after_the_second);
    tcase_add_test(tcase, guests_are_forgotten_when_they_are_silent_or_a_leader_needs_their_place);
    tcase_add_test(tcase, an_unwanted_replica_asks_at_once_to_be_released);
    return run_case(tcase);
}
