/* Tests Raft's elections: when a replica stands, and whom it votes for. A candidate first asks for
 * a pre-vote (`pre`), which changes no term.
 *
 * Node 0 is the real replica, and the test plays its peers in virtual time. After script_begin(n),
 * its log ends with entry 2 of term 1, and no peer is up. After script_begin_following, node 1
 * leads in term 2; after script_begin_leading, node 0 does, with entry 3. A peer that `is_up` sends
 * `says` as its heartbeat each TICK, a tenth of the election TIMEOUT; a *deaf* one echoes no
 * heartbeats. Peers count what they were sent, and script_await returns the time until such a
 * counter changes.
 *
 * `leader` and `voted_for` hold a node's number + 1. A lower `age` is older. script_want sets the
 * target placement, with a digit for each node, and the first is the preferred leader.
 *
 * A replica stands one TIMEOUT after it has last heard a leader, plus a fifth of one for each live
 * voter that ranks before it: those with disk space first, then those with a quick disk, then the
 * older. One that needs a repair waits four timeouts more. Node 0's age is 10, and peer n's 10 + n.
 * A voter is a node together with its disk's id, DISK(n). script_grant answers a peer's last vote
 * request, and script_sync flushes the log. */
#include "tests/unit/bucketd/scripted_raft.h"

static struct script_peer *const one = &script.peers[1], *const two = &script.peers[2];

enum answer { SILENT, REFUSED, GRANTED };

static enum answer ask(uint32_t node, struct msg_vote_req req)
{
    const struct script_peer *peer = &script.peers[node];
    const unsigned before = peer->vote_replies;
    req.round = 77;
    script_receive(node, &(struct msg){.tag = TAG_vote_req, .u.vote_req = req});
    script_sync();
    if (peer->vote_replies == before)
        return SILENT;
    ck_assert_uint_eq(peer->vote_replies, before + 1);
    ck_assert(peer->vote_reply.term == req.term && peer->vote_reply.pre == req.pre &&
              peer->vote_reply.round == 77);
    return peer->vote_reply.granted ? GRANTED : REFUSED;
}

static struct msg_vote_req candidacy(uint64_t term, bool pre)
{
    return (struct msg_vote_req){.term = term, .pre = pre, .last_idx = 9, .last_term = 2};
}

START_TEST(a_vote_needs_a_log_that_is_as_new)
{
    const struct {
        uint64_t last_term, last_idx;
        enum answer answer;
    } logs[] = {{1, 2, GRANTED}, {1, 1, REFUSED}, {2, 1, GRANTED}, {0, 9, REFUSED}};
    script_begin(3);
    script_pass(TIMEOUT);
    for (size_t i = 0; i < sizeof logs / sizeof *logs; i++) {
        struct msg_vote_req req = {.term = 2 + i,
                                   .pre = true,
                                   .last_idx = logs[i].last_idx,
                                   .last_term = logs[i].last_term};
        ck_assert_int_eq(ask(1, req), logs[i].answer);
        ck_assert_uint_eq(script_state().term, req.term - 1);
        req.pre = false;
        ck_assert_int_eq(ask(1, req), logs[i].answer);
        ck_assert_uint_eq(script_state().term, req.term);
        ck_assert_uint_eq(script_state().voted_for, logs[i].answer == GRANTED ? 1 + 1 : 0);
    }
    ck_assert_int_eq(ask(1, candidacy(5, true)), REFUSED);
    ck_assert_int_eq(ask(1, candidacy(4, false)), REFUSED);
}
END_TEST

START_TEST(a_term_has_one_vote_which_is_durable_before_it_is_sent)
{
    script_begin(3);
    script_pass(TIMEOUT + TICK);
    RECEIVE(1, vote_req, .term = 1, .last_idx = 2, .last_term = 1);
    RECEIVE(2, vote_req, .term = 0);
    RECEIVE(2, vote_req, .term = 2, .pre = true);
    ck_assert_uint_eq(one->vote_replies + two->vote_replies, 0);
    script_sync();
    ck_assert(one->vote_reply.granted);
    script_grant(2); /* a late grant of the pre-vote that node 0 has given up */
    ck_assert_uint_eq(script_state().term, 1);
    ck_assert(wal_flush_witness(script.wal));
    ck_assert_uint_eq(script_await(&one->vote_reqs), TIMEOUT);
    ck_assert_uint_eq(one->vote_replies, 1);
    script_restart();
    script_pass(TIMEOUT);
    ck_assert_int_eq(ask(2, candidacy(1, false)), REFUSED);
    ck_assert_int_eq(ask(1, candidacy(1, false)), GRANTED);
}
END_TEST

START_TEST(nobody_votes_against_a_leader_that_may_be_alive)
{
    for (int has_started = 0; has_started < 2; has_started++) {
        script_begin_following(3);
        one->is_up = false;
        if (has_started)
            script_restart();
        script_pass(TIMEOUT - 1);
        ck_assert_int_eq(ask(2, candidacy(3, true)), REFUSED);
        ck_assert_int_eq(ask(2, candidacy(3, false)), SILENT);
        ck_assert_uint_eq(script_state().term, 2);
        script_pass(1);
        ck_assert_uint_eq(script_state().leader, 0);
        ck_assert_int_eq(ask(2, candidacy(3, true)), GRANTED);
        ck_assert_int_eq(ask(2, candidacy(3, false)), GRANTED);
    }
    script_begin_leading(3);
    struct msg_vote_req req = candidacy(3, false);
    ck_assert_int_eq(ask(2, req), SILENT);
    req.transfer = true;
    ck_assert_int_eq(ask(2, req), GRANTED);
    ck_assert_uint_eq(script.deposed, 1);
}
END_TEST

enum start { TOGETHER, ONE_SILENT, ONE_DEAF, ONE_RAN_BEFORE, NEWER_TERM, NEVER_LED, STARTS };

/* A new process waits one timeout for a leader, except after a *cold start*: every other voter has
 * echoed its heartbeat, and is still in the term that it started with (`opened_term`). A log that
 * never had a leader waits in any case. */
START_TEST(voters_that_start_together_wait_for_no_leader)
{
    if (_i == NEVER_LED)
        script_begin_new(3);
    else
        script_begin(3);
    const uint64_t term = script_state().term + (_i == NEWER_TERM);
    one->says.term = one->says.opened_term = two->says.term = two->says.opened_term = term;
    one->is_up = true;
    two->is_up = _i != ONE_SILENT;
    two->is_deaf = _i == ONE_DEAF;
    two->says.opened_term -= _i == ONE_RAN_BEFORE;
    script_pass(TIMEOUT - 1);
    ck_assert_uint_eq(one->vote_reqs, _i == TOGETHER);
    ck_assert_int_eq(ask(1, candidacy(3, true)), _i == TOGETHER ? GRANTED : REFUSED);
}
END_TEST

START_TEST(after_a_cold_start_the_preferred_leader_stands_first)
{
    const uint64_t rank = TIMEOUT / 5;
    const struct {
        const char *wanted;
        uint64_t age, wait_ns; /* the age of both peers; the replica's is 10 */
        bool is_balanced;
    } cases[] = {
        {"012", 9, 0, true},        {"012", 9, 2 * rank, false}, {"201", 11, rank, true},
        {"201", 9, 2 * rank, true}, {"201", 11, 0, false},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        script_begin(3);
        script.config.balance_leaders = cases[i].is_balanced;
        script_restart();
        script_want(cases[i].wanted, (struct msg_wanted){0});
        for (uint32_t node = 1; node < 3; node++) {
            script.peers[node].says.age = cases[i].age;
            script.peers[node].says.opened_term = script.peers[node].says.term = 1;
            script_tick(node);
        }
        ck_assert_uint_eq(script_await(&one->vote_reqs), TICK + cases[i].wait_ns);
    }
}
END_TEST

START_TEST(a_full_disk_neither_votes_nor_stands)
{
    script_begin(3);
    script_pass(TIMEOUT);
    script_set_full(true);
    ck_assert_int_eq(ask(1, candidacy(2, true)), REFUSED);
    ck_assert_int_eq(ask(1, candidacy(2, false)), SILENT);
    ck_assert_int_eq(ask(1, candidacy(1, false)), SILENT);
    script_grant(1);
    script_set_full(false);
    script_grant(2);
    ck_assert(script_state().term == 1 && script_state().voted_for == 0);
}
END_TEST

/* Until the first leader has written the disks into the configuration, a new replica looks like one
 * that has lost its disk. It votes only if it knows that all replicas are new, or if the
 * candidate's log names its disk (`your_disk_id`). A placement shows that the log isn't new. */
START_TEST(an_unnamed_disk_votes_only_if_all_replicas_are_new)
{
    enum { ALL_NEW, UNHEARD, NO_ECHO, RESTARTED, PEER_HAS_MORE, HAS_MORE, HAD_LOG, TOLD, CASES };
    for (int is = 0; is < CASES; is++) {
        script_begin_new(3);
        if (is == HAS_MORE)
            wal_append_noop(script.wal);
        script_sync();
        script.config.wal.had_log = is == HAD_LOG;
        script_restart();
        if (is == TOLD)
            script_want("012", (struct msg_wanted){0});
        one->is_up = true;
        two->is_up = is != UNHEARD;
        two->is_deaf = is == NO_ECHO;
        two->says.last_idx += is == PEER_HAS_MORE;
        script_pass(TIMEOUT);
        if (is == RESTARTED)
            RECEIVE(2, tick, .boot = 6, .number = 1, .disk_id = DISK(2));
        struct msg_vote_req req = candidacy(1, true);
        ck_assert_int_eq(ask(1, req), is == ALL_NEW ? GRANTED : SILENT);
        req.your_disk_id = DISK(0);
        ck_assert_int_eq(ask(1, req), GRANTED);
    }
}
END_TEST

/* `term_min` is the least term in which the replica may stand, and a `round` numbers one
 * attempt. */
START_TEST(only_grants_of_this_round_by_voters_count)
{
    script_begin(5);
    one->is_up = two->is_up = true;
    script.config.term_min = 7;
    script_restart();
    script_pass(TIMEOUT);
    script_grant(3);
    const uint64_t earlier = one->vote_req.round;
    ck_assert_uint_eq(script_await(&one->vote_reqs), TIMEOUT);
    for (int pre = 1; pre >= 0; pre--) {
        const uint64_t round = one->vote_req.round;
        const struct msg_vote_reply valid = {
            .term = 7, .pre = pre, .granted = true, .disk_id = DISK(2), .round = round};
        struct msg_vote_reply invalid[] = {valid, valid, valid, valid, valid};
        invalid[0].term++;
        invalid[1].pre = !pre;
        invalid[2].granted = false;
        invalid[3].disk_id++;
        invalid[4].round = earlier;
        ck_assert(one->vote_req.pre == pre && one->vote_req.term == 7 && !one->vote_req.transfer);
        ck_assert_uint_eq(one->vote_req.your_disk_id, DISK(1));
        script_grant(1);
        for (size_t i = 0; i < sizeof invalid / sizeof *invalid; i++)
            script_receive(2, &(struct msg){.tag = TAG_vote_reply, .u.vote_reply = invalid[i]});
        ck_assert(script_state().role == ROLE_CANDIDATE && script_state().term == (pre ? 1 : 7));
        script_grant(2);
        ck_assert_uint_eq(one->vote_req.round, round); /* node 0's own vote isn't durable yet */
        script_sync();
    }
    ck_assert(script_state().leader == 0 + 1 && script_state().voted_for == 0 + 1);
    ck_assert(one->tick.leads && one->tick.ask && script.resumed == 1);
    RECEIVE(4, vote_reply, .own_term = 9);
    ck_assert(script_state().role == ROLE_FOLLOWER && script_state().term == 9);
}
END_TEST

START_TEST(the_fittest_replica_stands_first)
{
    const uint64_t rank = TIMEOUT / 5;
    const struct {
        uint64_t age, wait_ns;
        bool full, slow, own_full, own_slow, needs_repair;
    } cases[] = {
        {.age = 11},
        {.age = 10},
        {.age = 9, .wait_ns = rank},
        {.age = 9, .full = true},
        {.age = 9, .slow = true},
        {.age = 11, .own_slow = true, .wait_ns = 2 * rank},
        {.age = 11, .own_slow = true, .full = true, .wait_ns = rank},
        {.age = 11, .own_full = true, .slow = true, .wait_ns = 2 * rank},
        {.age = 11, .needs_repair = true, .wait_ns = 4 * TIMEOUT},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        script_begin_following(3);
        two->says.age = cases[i].age;
        two->says.full = cases[i].full;
        two->says.slow = cases[i].slow;
        script.needs_repair = cases[i].needs_repair;
        script.jitter_ns = i * MS;
        script_set_full(cases[i].own_full);
        raft_on_disk(script.raft, cases[i].own_slow, false, false);
        ck_assert_uint_eq(script_count_logged("disk.slow"), cases[i].own_slow);
        script_pass(2 * TICK);
        one->is_up = false;
        ck_assert_uint_eq(script_await(&two->vote_reqs),
                          TIMEOUT + cases[i].wait_ns + script.jitter_ns);
    }
}
END_TEST

/* A peer's `boot` numbers its process, and is 5. The first three notices name an earlier process, a
 * follower and an unknown node, and so change nothing. */
START_TEST(nobody_waits_for_a_leader_that_is_known_to_be_gone)
{
    for (int has_exited = 0; has_exited < 2; has_exited++) {
        script_begin_following(3);
        raft_on_peer_down(script.raft, &(struct msg_peer_down){.node = 1, .boot = 4});
        raft_on_peer_down(script.raft, &(struct msg_peer_down){.node = 2, .boot = 5});
        raft_on_peer_down(script.raft, &(struct msg_peer_down){.node = 9, .boot = 5});
        script_turn();
        ck_assert_uint_eq(two->vote_reqs, 0);
        one->says.leads = false;
        if (has_exited)
            raft_on_peer_down(script.raft, &(struct msg_peer_down){.node = 1, .boot = 5});
        else
            script_tick(1);
        script_turn();
        ck_assert_uint_eq(two->vote_reqs, 1);
        ck_assert(raft_may_get_leader(script.raft, script.now_ns) == !has_exited);
        ck_assert_int_eq(ask(2, candidacy(3, true)), GRANTED);
    }
}
END_TEST

START_TEST(a_replica_with_more_committed_entries_gets_five_timeouts_to_lead)
{
    script_begin_following(3);
    const struct {
        uint64_t commit_idx, health, timeouts;
    } cases[] = {
        {2, HEALTH_WHOLE, 1}, {3, HEALTH_DAMAGED, 1}, {3, HEALTH_WHOLE, 6}, {4, HEALTH_WHOLE, 6}};
    one->is_up = false;
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        two->says.commit_idx = cases[i].commit_idx;
        two->says.health = cases[i].health;
        script_tick(1);
        ck_assert_int_eq(script_state().role, ROLE_FOLLOWER);
        ck_assert_uint_eq(script_await(&two->vote_reqs), cases[i].timeouts * TIMEOUT);
    }
    raft_stop(script.raft);
    ck_assert_uint_eq(script_await(&two->vote_reqs), UINT64_MAX);
}
END_TEST

/* A row has how late the replica's own turn comes, and by how much that postpones its election: not
 * at all below a quarter of a TICK, and by half a timeout at most. */
START_TEST(a_stall_of_the_process_is_not_the_silence_of_its_peers)
{
    const uint64_t stalls[][2] = {{TICK / 4 - 1, 0}, {TICK / 4, TICK / 4}, {TIMEOUT, TIMEOUT / 2}};
    for (size_t i = 0; i < sizeof stalls / sizeof *stalls; i++) {
        script_begin(3);
        const uint64_t start_ns = script.now_ns;
        script.now_ns = script.wanted_ns + stalls[i][0];
        script_turn();
        script_await(&one->vote_reqs);
        ck_assert_uint_eq(script.now_ns - start_ns, TIMEOUT + stalls[i][1]);
    }
    script_begin_leading(3);
    one->is_up = two->is_up = false;
    script.now_ns += TIMEOUT;
    script_turn();
    ck_assert_int_eq(raft_freshness(script.raft, script.now_ns), FRESH_BEHIND);
    script_pass(TIMEOUT / 2 - 1);
    script_turn();
    ck_assert(raft_leads(script.raft));
    script_pass(1);
    script_turn();
    ck_assert(!raft_leads(script.raft) && !one->tick.leads && one->tick.ask);
}
END_TEST

START_TEST(an_echo_after_a_stall_restores_the_usual_timeout)
{
    script_begin_leading(3);
    one->is_up = two->is_up = false;
    script.now_ns += TIMEOUT;
    script_turn();
    script_await(&one->ticks);
    script_tick(1);
    script_pass(TIMEOUT - 1);
    script_turn();
    ck_assert(raft_leads(script.raft));
    script_pass(1);
    script_turn();
    ck_assert(!raft_leads(script.raft));
}
END_TEST

START_TEST(a_successor_stands_only_if_it_can_lead)
{
    script_begin_following(3);
    RECEIVE(1, transfer, .term = 1, .last_idx = 2);
    RECEIVE(2, transfer, .term = 2, .last_idx = 2);
    RECEIVE(1, transfer, .term = 2, .last_idx = 3);
    script.needs_repair = true;
    RECEIVE(1, transfer, .term = 2, .last_idx = 2);
    ck_assert_uint_eq(script_state().term, 2);
    script.needs_repair = false;
    script_replicate("", (struct msg_entries){.prev_idx = 2});
    RECEIVE(1, transfer, .term = 2, .last_idx = 2);
    script_sync();
    ck_assert(two->vote_req.transfer && !two->vote_req.pre && two->vote_req.term == 3);
    ck_assert(script_state().role == ROLE_CANDIDATE && script_state().leader == 0 &&
              script_state().verified_idx == 0);
    ck_assert_int_eq(ask(2, candidacy(4, true)), GRANTED);
}
END_TEST

START_TEST(a_replica_that_its_log_does_not_name_votes_if_the_candidates_log_does)
{
    for (uint32_t count = 1; count <= 2; count++) {
        script_begin(3);
        wal_append_config(script.wal, &(struct wal_voters){count,
                                                           {{.node = 1, .disk_id = DISK(1)},
                                                            {.node = 0, .disk_id = DISK(9)}}});
        script_pass(2 * TIMEOUT);
        struct msg_vote_req req = candidacy(2, false);
        ck_assert(ask(1, req) == SILENT && one->vote_reqs == 0);
        req.your_disk_id = DISK(0);
        ck_assert_int_eq(ask(1, req), GRANTED);
    }
}
END_TEST

START_TEST(a_leader_begins_its_term_when_its_log_has_space)
{
    script_begin(3);
    one->is_up = true;
    script_pass(TIMEOUT);
    script_append(1);
    script_grant(1);
    script_sync();
    script_set_full(true);
    one->says.full = true;
    script_tick(1);
    script_grant(1);
    script_ack(1, 3);
    ck_assert(raft_leads(script.raft) && !raft_takes_appends(script.raft) && script.resumed == 0 &&
              script_state().commit_idx == 2);
    script_set_full(false);
    ck_assert(raft_takes_appends(script.raft) && script.resumed == 1 &&
              script_state().last_idx == 4);
}
END_TEST

/* raft_begin_alone writes the vote and the first entry of a single replica's term. A leader is
 * `settled` once an entry of its term is committed. */
START_TEST(the_only_replica_begins_one_term_with_each_start)
{
    script_begin_new(1);
    for (uint64_t term = 1; term <= 2; term++) {
        script_set_full(true);
        ck_assert(!raft_begin_alone(script.raft));
        script_set_full(false);
        for (int calls = 0; calls < 2; calls++)
            ck_assert(raft_begin_alone(script.raft));
        ck_assert(script_state().term == term && script_state().last_idx == 1 + term &&
                  script_state().voted_for == 0 + 1 && !script_state().settled);
        ck_assert(wal_config_idx(script.wal) == 2 &&
                  wal_voters(script.wal)->list[0].disk_id == DISK(0));
        script_sync();
        raft_reread_below(script.raft, 2);
        ck_assert(script_state().settled && script_state().leader == 0 + 1 &&
                  raft_prove(script.raft) == 0);
        ck_assert(!raft_admit(script.raft, 1, &(struct msg){.tag = TAG_tick}));
        script_restart();
    }
    script.is_damaged = true;
    script_restart();
    ck_assert(!raft_begin_alone(script.raft));
}
END_TEST

START_TEST(a_candidate_names_its_term_only_when_its_vote_is_durable)
{
    script_begin(3);
    script_pass(TIMEOUT);
    ck_assert(wal_flush_witness(script.wal));
    script_grant(1);
    mem_disk_settle(script.mem); /* ends the flush that began before the vote */
    one->says.ask = true;
    script_tick(1);
    ck_assert(script_state().term == 2 && one->vote_req.pre && one->tick.term == 1);
    script_sync();
    ck_assert(!one->vote_req.pre && one->tick.term == 2);
}
END_TEST

START_TEST(a_candidate_that_hears_a_leader_ignores_late_grants)
{
    script_begin_following(3);
    one->is_up = false;
    script_await(&two->vote_reqs);
    script_tick(1);
    script_grant(2);
    ck_assert(script_state().role == ROLE_FOLLOWER && script_state().term == 2);
}
END_TEST

int main(void)
{
    TCase *tcase = script_case("raft_election");
    tcase_add_test(tcase, a_vote_needs_a_log_that_is_as_new);
    tcase_add_test(tcase, a_term_has_one_vote_which_is_durable_before_it_is_sent);
    tcase_add_test(tcase, nobody_votes_against_a_leader_that_may_be_alive);
    tcase_add_loop_test(tcase, voters_that_start_together_wait_for_no_leader, 0, STARTS);
    tcase_add_test(tcase, after_a_cold_start_the_preferred_leader_stands_first);
    tcase_add_test(tcase, a_full_disk_neither_votes_nor_stands);
    tcase_add_test(tcase, an_unnamed_disk_votes_only_if_all_replicas_are_new);
    tcase_add_test(tcase, only_grants_of_this_round_by_voters_count);
    tcase_add_test(tcase, the_fittest_replica_stands_first);
    tcase_add_test(tcase, nobody_waits_for_a_leader_that_is_known_to_be_gone);
    tcase_add_test(tcase, a_replica_with_more_committed_entries_gets_five_timeouts_to_lead);
    tcase_add_test(tcase, a_stall_of_the_process_is_not_the_silence_of_its_peers);
    tcase_add_test(tcase, an_echo_after_a_stall_restores_the_usual_timeout);
    tcase_add_test(tcase, a_successor_stands_only_if_it_can_lead);
    tcase_add_test(tcase, a_replica_that_its_log_does_not_name_votes_if_the_candidates_log_does);
    tcase_add_test(tcase, a_leader_begins_its_term_when_its_log_has_space);
    tcase_add_test(tcase, the_only_replica_begins_one_term_with_each_start);
    tcase_add_test(tcase, a_candidate_names_its_term_only_when_its_vote_is_durable);
    tcase_add_test(tcase, a_candidate_that_hears_a_leader_ignores_late_grants);
    return run_case(tcase);
}
