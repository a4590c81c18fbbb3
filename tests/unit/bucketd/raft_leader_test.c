/* Tests a Raft leader: what it sends to whom and when, what it commits, and how it proves that it
 * leads.
 *
 * Node 0 is the real replica, and the test plays its peers in virtual time. After
 * script_begin_leading(n), node 0 leads n voters in term 2, and all have the entries up to 3. A
 * peer counts the messages that it was sent (`appends`, `ticks`), and keeps the last of each kind
 * (`append`, `tick`). script_await passes time until such a counter changes, and returns how long
 * that took, or UINT64_MAX if it never does.
 *
 * A *tick* is a heartbeat, which peers echo. A *probe* is a numbered append by which the leader
 * finds where a peer's log ends. A *round* is one batch of entries, from sending to commit. A
 * *proof* shows that a quorum still followed the leader after it was asked for.
 *
 * script_ack(node, idx) acknowledges up to an entry, and ACK without `ok` is a refusal. script_sync
 * flushes the log and runs all jobs. A peer that `is_up` sends `says` as its heartbeat each TICK, a
 * tenth of the election TIMEOUT, and a *deaf* one echoes nothing new. A voter is a node together
 * with its disk's id, DISK(n). A leader is `settled` once an entry of its term is committed, and
 * raft_level_until tells until when it may then serve reads. */
#include "tests/unit/bucketd/scripted_raft.h"

static struct script_peer *const one = &script.peers[1], *const two = &script.peers[2];

#define ACK(node, ...)                                                                             \
    RECEIVE(node, entries_ack, .term = wal_term(script.wal), .disk_id = DISK(node), __VA_ARGS__)

static uint64_t sent_idx(const struct script_peer *peer)
{
    return peer->append.prev_idx + peer->append.count;
}

/* Appends an entry, and commits it by the leader's sync and the acknowledgement of node 1. */
static void commit_entry(size_t bytes)
{
    script_append(bytes);
    script_sync();
    script_ack(1, wal_last_idx(script.wal));
}

/* Nodes 3 and 4 have entry 4, and a late acknowledgement doesn't take that back. The others don't
 * count: they are beyond the log's end, of an old term, of another disk, or for entry 3. So the
 * leader's own flush makes the quorum. raft_awaits_others holds until another voter has the
 * entry. */
START_TEST(an_entry_is_committed_when_a_quorum_of_voters_has_it_on_disk)
{
    script_begin_leading(5);
    ck_assert(!raft_awaits_others(script.raft));
    script_append(1);
    ck_assert(raft_awaits_others(script.raft));
    script_ack(4, 4);
    ck_assert(!raft_awaits_others(script.raft));
    script_ack(3, 4);
    script_ack(3, 3);
    script_ack(1, 5);
    RECEIVE(1, entries_ack, .term = 1, .ok = true, .match_idx = 4, .disk_id = DISK(1));
    RECEIVE(2, entries_ack, .term = 2, .ok = true, .match_idx = 4, .disk_id = DISK(9));
    script_ack(2, 3);
    ck_assert_uint_eq(script_state().commit_idx, 3);
    wal_flush(script.wal);
    mem_disk_settle(script.mem);
    ck_assert_uint_eq(script_state().commit_idx, 4);
}
END_TEST

START_TEST(entries_of_earlier_terms_are_committed_only_with_one_of_its_own)
{
    script_begin_leading(3);
    script_append(1);
    RECEIVE(1, entries_ack, .term = 3);
    ck_assert(script_state().ready && !raft_awaits_others(script.raft) &&
              raft_sendable_idx(script.raft, 1) == 3);
    script_elect();
    ck_assert(one->append.prev_idx == 4 && one->append.count == 1 && one->append.probe != 0);
    script_ack(1, 4);
    ck_assert(script_state().commit_idx == 3 && !script_state().settled &&
              raft_level_until(script.raft) == 0);
    script_ack(1, 5);
    ck_assert(script_state().commit_idx == 5 &&
              raft_level_until(script.raft) == script.now_ns + TIMEOUT);
    ACK(2, .last_idx = 2, .probe = two->probe);
    ck_assert_uint_eq(two->append.prev_idx, 2);
}
END_TEST

/* Node 0 leads with 8 entries. A refusal moves the probe behind the peer's last entry, or before
 * the conflicting term. One is ignored if it answers an older probe, or if it would move forward
 * although the peer hasn't committed that far. */
START_TEST(a_refusal_moves_the_probe)
{
    script_begin_following(3);
    script_replicate("11222", (struct msg_entries){.prev_idx = 2, .count = 5, .commit_idx = 6});
    one->says.leads = false;
    script_elect();
    ACK(1, .last_idx = 6, .probe = one->probe);
    ck_assert(one->append.prev_idx == 6 && one->append.count == 2);
    ACK(1, .last_idx = 3, .probe = one->probe - 1);
    ACK(1, .last_idx = 7, .commit_idx = 6, .probe = one->probe);
    ck_assert_uint_eq(one->appends, 2);
    ACK(1, .last_idx = 6, .conflict_idx = 3, .conflict_term = 1, .probe = one->probe);
    ck_assert(one->append.prev_idx == 2 && one->append.prev_term == 1 &&
              one->append.prev_chain == script.begun.chain);
    ACK(1, .last_idx = 99, .commit_idx = 3, .probe = one->probe);
    ck_assert_uint_eq(one->append.prev_idx, 8);
    ACK(1, .last_idx = 0, .probe = one->probe);
    ck_assert(one->append.prev_idx == 0 && one->append.count == 8);
}
END_TEST

/* The wait for an answer starts at a quarter of a timeout, and doubles five times at most. Progress
 * halves it, and a restart of the peer (`boot`) or a new term resets it. */
START_TEST(unanswered_entries_are_probed_for_with_backoff)
{
    const uint64_t quarters[] = {1, 2, 4, 8, 16, 32, 32};
    script_begin_leading(3);
    script_append(1);
    for (size_t i = 0; i < sizeof quarters / sizeof *quarters; i++) {
        ck_assert_uint_eq(script_await(&one->appends), quarters[i] * TIMEOUT / 4);
        ck_assert(one->append.prev_idx == 3 && one->append.count == 0 && one->append.probe != 0);
    }
    one->appends = 0;
    ACK(1, .last_idx = 2, .probe = one->probe);
    ACK(1, .ok = true, .match_idx = 3, .probe = one->probe - 1);
    ck_assert(one->appends == 1 && sent_idx(one) == 3);
    script_ack(1, 3);
    ck_assert(sent_idx(one) == 4 && one->append.probe == 0);
    script_ack(1, 4);
    script_append(1);
    ck_assert_uint_eq(script_await(&one->appends), 16 * TIMEOUT / 4);
    one->says.boot++;
    one->says.opened_term = 2;
    script_tick(1);
    ck_assert_uint_eq(sent_idx(one), 5);
    ck_assert_uint_eq(script_await(&one->appends), TIMEOUT / 4);
    ck_assert_uint_eq(one->append.prev_idx, 0);
    one->is_up = false;
    script_pass(TIMEOUT);
    ck_assert_uint_eq(script_await(&one->appends), UINT64_MAX);
    RECEIVE(2, entries_ack, .term = 3);
    script_elect();
    ck_assert_uint_eq(script_await(&two->appends), TIMEOUT / 4);
}
END_TEST

START_TEST(at_most_64_messages_are_in_flight)
{
    script_begin_leading(3);
    for (int i = 0; i < 70; i++)
        script_append(1);
    ck_assert_uint_eq(sent_idx(one), 3 + 64);
    script_ack(1, 4);
    ck_assert(one->append.count == 6 && sent_idx(one) == 3 + 70);
    script_append(1);
    ck_assert_uint_eq(sent_idx(one), 3 + 70);
}
END_TEST

/* A peer without room reports entries as `dropped`. The bytes in flight are then limited to half of
 * what was sent between two drops: here 10 of the 20 entries. */
START_TEST(a_replica_that_drops_entries_gets_half_as_many_bytes_at_a_time)
{
    script_begin_leading(3);
    for (int i = 0; i < 20; i++)
        script_append(10000);
    ACK(1, .ok = true, .match_idx = 23, .dropped = true);
    ACK(1, .ok = true, .match_idx = 23, .dropped = true);
    script_sync();
    ck_assert(one->append.commit_idx == 23 && one->append.prev_idx == 23 && one->append.probe == 0);
    one->appends = 0;
    script_append(10000);
    ck_assert_uint_eq(one->appends, 0);
    script_ack(1, 23);
    for (int i = 0; i < 12; i++)
        script_append(10000);
    ck_assert_uint_eq(sent_idx(one), 23 + 10);
    script_ack(1, 24);
    ck_assert_uint_eq(sent_idx(one), 23 + 13);
}
END_TEST

/* `read` says that clients read at that replica. Others hear of a commit 5 ms later. */
START_TEST(only_a_replica_with_readers_hears_of_a_commit_at_once)
{
    script_begin_leading(3);
    script_append(1);
    script_pass(MS);
    ACK(1, .ok = true, .match_idx = 4, .read = true);
    script_ack(2, 4);
    ck_assert(one->append.commit_idx == 4 && two->append.commit_idx == 3);
    ck_assert_uint_eq(script_await(&two->appends), 5 * MS);
    ck_assert(two->append.commit_idx == 4 && two->append.probe == 0);
    ck_assert_uint_eq(script_await(&two->appends), UINT64_MAX);
}
END_TEST

START_TEST(a_round_gathers_entries_for_as_long_as_rounds_queue)
{
    script_begin(3);
    one->is_up = true;
    script_elect();
    script_pass(16 * MS);
    script_ack(1, 3);
    /* While a round is in flight, the next one waits for 3 * (average - quickest) + quickest / 16
     * of the rounds' durations, and 20 ms at most. Each row has the expected wait and the round's
     * duration, whose weight in the average is 1/8. The first round took 16 ms. The first row
     * raises the average by 1 ms, and the second enough to reach the limit. */
    const uint64_t rounds[][2] = {{MS, 24 * MS}, {4 * MS, 200 * MS}, {20 * MS, 30 * MS}};
    for (size_t i = 0; i < sizeof rounds / sizeof *rounds; i++) {
        script_append(1);
        script_sync();
        ck_assert(!raft_gathers(script.raft) && sent_idx(one) == wal_last_idx(script.wal));
        script_append(1);
        ck_assert(raft_gathers(script.raft));
        ck_assert_uint_eq(script_await(&one->appends), rounds[i][0]);
        script_pass(rounds[i][1] - rounds[i][0]);
        script_ack(1, wal_last_idx(script.wal));
    }
}
END_TEST

/* Rounds take 2 ms at best, and 4 ms usually. Entry 5 is such a round, and others come during it.
 */
static void commit_usual_round(bool lacks_cpu, unsigned entries_behind)
{
    script_begin(3);
    one->is_up = true;
    script_elect();
    script_pass(2 * MS);
    script_ack(1, 3);
    script_append(1);
    script_sync();
    script_pass(18 * MS);
    script_ack(1, 4);
    raft_on_cpu(script.raft, lacks_cpu);
    script_append(1);
    script_sync();
    for (unsigned i = 0; i < entries_behind; i++)
        script_append(1);
    script_pass(4 * MS);
    ck_assert_uint_eq(sent_idx(one), 5);
    script_ack(1, 5);
}

/* The pause needs three entries in and behind the round. It lasts for the usual round's excess over
 * the quickest. */
START_TEST(a_pause_follows_a_shared_round_only_while_cpu_is_short)
{
    commit_usual_round(false, 2);
    ck_assert(sent_idx(one) == 7 && !raft_gathers(script.raft));
    commit_usual_round(true, 1);
    ck_assert(sent_idx(one) == 6 && !raft_gathers(script.raft));
    commit_usual_round(true, 2);
    ck_assert(sent_idx(one) == 5 && raft_gathers(script.raft));
    script_append(1);
    ck_assert_uint_eq(script_await(&one->appends), 2 * MS);
    ck_assert(sent_idx(one) == 8 && !raft_gathers(script.raft));
}
END_TEST

/* A round is large from 32 entries or 16 KiB on. */
START_TEST(a_pause_ends_when_the_next_round_is_large)
{
    commit_usual_round(true, 31);
    ck_assert_uint_eq(sent_idx(one), 5);
    script_append(1);
    ck_assert_uint_eq(sent_idx(one), 37);
    commit_usual_round(true, 2);
    for (int i = 0; i < 2; i++) {
        ck_assert_uint_eq(sent_idx(one), 5);
        script_append(8192);
    }
    ck_assert_uint_eq(sent_idx(one), 9);
}
END_TEST

/* Copies that leave together share the leader's network, so the second follower waits. Each case
 * ends that wait: the commit, two timeouts, or a first follower that is full, slow or down. */
START_TEST(a_large_entry_goes_first_to_the_replicas_that_its_commit_needs)
{
    enum { COMMITTED, TOO_LONG, FULL, SLOW_DISK, DOWN, CASES };
    for (int is = 0; is < CASES; is++) {
        script_begin_leading(3);
        script_pass(MS);
        script_append(LARGE_ENTRY);
        script_sync();
        const uint32_t node = sent_idx(one) == 4 ? 1 : 2;
        struct script_peer *first = &script.peers[node], *second = &script.peers[3 - node];
        ck_assert(sent_idx(first) == 4 && sent_idx(second) == 3);
        first->says.full = is == FULL;
        first->says.slow = is == SLOW_DISK;
        script_tick(node);
        if (is == COMMITTED)
            script_ack(node, 4);
        if (is == TOO_LONG)
            ck_assert_uint_eq(script_await(&second->appends), 2 * TIMEOUT);
        if (is == DOWN)
            raft_on_peer_down(script.raft, &(struct msg_peer_down){.node = node, .boot = 5});
        script_turn();
        ck_assert_uint_eq(sent_idx(second), 4);
    }
}
END_TEST

/* No tick is due here. One leaves after the large entry is stored, and one with each copy. */
START_TEST(a_tick_leaves_with_each_copy_of_a_large_entry)
{
    script_begin_leading(3);
    script_pass(MS);
    one->ticks = two->ticks = 0;
    script_append(LARGE_ENTRY);
    script_sync();
    ck_assert(one->ticks == 2 && two->ticks == 2);
    script_ack(sent_idx(one) == 4 ? 1 : 2, 4);
    ck_assert(sent_idx(one) == 4 && sent_idx(two) == 4);
    ck_assert(one->ticks == 3 && two->ticks == 3);
    script_append(LARGE_ENTRY / 2);
    script_sync();
    ck_assert(one->ticks == 3 && two->ticks == 3);
}
END_TEST

/* Node 2 has entry 3. Entries 4 to 6 are only in the files, from which a job is about to read.
 * raft_reread_below drops entries from memory, and raft_busy says that such a job runs. */
static void begin_catching_up(size_t bytes)
{
    script_begin_leading(3);
    ACK(2, .ok = true, .match_idx = 3, .dropped = true);
    for (int i = 0; i < 4; i++)
        commit_entry(bytes);
    raft_reread_below(script.raft, 7);
    two->appends = 0;
    script_ack(2, 3);
    ck_assert(raft_busy(script.raft) && two->appends == 0 && !script_state().feeds);
}

/* Entries are compressed from 1 KiB on, and `raw_bytes` then has their plain size. */
START_TEST(older_entries_come_from_the_files_and_are_compressed_if_large)
{
    for (size_t bytes = 10; bytes <= 1000; bytes *= 100) {
        begin_catching_up(bytes);
        script.now_ns += MS;
        script_sync();
        ck_assert(!raft_busy(script.raft) && two->appends == 1 && two->append.prev_idx == 3 &&
                  two->append.count == 4);
        ck_assert(bytes == 10 ? two->append.raw_bytes == 0 : two->append.raw_bytes > 4000);
        ck_assert_uint_lt(two->append.entries.len, 1000);
        const uint64_t chain = two->append.prev_chain;
        script.mem->reads.jobs = 0;
        ck_assert_uint_eq(script_await(&two->appends), TIMEOUT / 4);
        ck_assert(two->append.count == 0 && two->append.prev_term == 2 &&
                  two->append.prev_chain == chain);
        ck_assert_uint_eq(script.mem->reads.jobs, 0);
        script_ack(2, 6);
        script_sync();
        ck_assert_uint_eq(sent_idx(two), 7);
    }
}
END_TEST

START_TEST(a_read_that_is_outdated_or_fails_sends_nothing)
{
    begin_catching_up(10);
    raft_reread_below(script.raft, 7);
    ck_assert(mem_disk_run_job(script.mem, 0));
    script_turn();
    RECEIVE(1, entries_ack, .term = 3);
    script_sync();
    ck_assert(two->appends == 0 && script.damaged == 0);

    begin_catching_up(10);
    ACK(2, .ok = true, .match_idx = 3, .dropped = true);
    script_sync();
    ck_assert_uint_eq(two->appends, 0);

    begin_catching_up(10);
    mem_disk_resize(script.mem, "segments/0000000000/data.evts", 0);
    script_sync();
    ck_assert(two->appends == 0 && script.damaged == 1);
}
END_TEST

/* One proof is under way at a time. Requests share it until its heartbeat has left, and later ones
 * share the next. */
START_TEST(a_proof_needs_echoes_of_a_later_heartbeat_from_a_quorum)
{
    script_begin_leading(5);
    const uint64_t first = raft_prove(script.raft);
    ck_assert_uint_eq(raft_prove(script.raft), first);
    one->is_deaf = true;
    one->says.echo_number = one->tick.number;
    script_turn();
    const uint64_t second = raft_prove(script.raft);
    script_tick(1);
    script_tick(2);
    ck_assert(!raft_proven(script.raft, first));
    one->is_deaf = false;
    script_tick(1);
    script_tick(3);
    ck_assert(raft_proven(script.raft, first) && !raft_proven(script.raft, second));
    one->ticks = 0;
    script_tick(4);
    ck_assert(raft_proven(script.raft, second) && one->ticks == 0);
    const uint64_t third = raft_prove(script.raft);
    script_turn();
    script_set_full(true); /* a full disk keeps the leader from adopting the newer term */
    one->says.term = two->says.term = 3;
    script_tick(1);
    script_tick(2);
    ck_assert(raft_leads(script.raft) && !raft_proven(script.raft, third));
}
END_TEST

/* The leader and the nodes 3 and 4 are the last quorum, so the echo of node 3 counts. */
START_TEST(a_leader_steps_down_a_timeout_after_the_last_echo_of_a_quorum)
{
    script_begin_leading(5);
    uint64_t echoed_ns[5];
    for (uint32_t node = 1; node < 5; node++) {
        echoed_ns[node] = script.now_ns;
        script_tick(node);
        script.peers[node].is_deaf = true;
        script_pass(TICK);
    }
    ck_assert_uint_eq(raft_level_until(script.raft), echoed_ns[3] + TIMEOUT);
    script_await(&script.deposed);
    ck_assert_uint_eq(script.now_ns, echoed_ns[3] + TIMEOUT);
    ck_assert_uint_eq(script_await(&one->vote_reqs), TIMEOUT);
}
END_TEST

/* A leader is idle once all is committed, and nothing has changed for a timeout. A commit restores
 * the full rate at once, and a peer's restart or a new placement after the next heartbeat. */
START_TEST(an_idle_leader_sends_a_third_of_the_heartbeats)
{
    script_begin_leading(3);
    two->says.opened_term = 2;
    for (int change = 0; change < 3; change++) {
        script_pass(2 * TIMEOUT);
        script_await(&one->ticks);
        ck_assert_uint_eq(script_await(&one->ticks), 3 * TICK);
        ck_assert_uint_eq(script.now_ns % (3 * TICK), 0);
        if (change == 0)
            commit_entry(1);
        else if (change == 1)
            two->says.boot++;
        else
            script_want("0123", (struct msg_wanted){0});
        ck_assert_uint_eq(script_await(&one->ticks), change == 0 ? TICK : 3 * TICK);
        ck_assert_uint_eq(script_await(&one->ticks), TICK);
    }
    script_append(1);
    script_pass(2 * TIMEOUT);
    script_await(&one->ticks);
    ck_assert_uint_eq(script_await(&one->ticks), TICK);
}
END_TEST

START_TEST(a_second_leader_of_the_term_is_fatal)
{
    script_begin_leading(3);
    RECEIVE(1, entries, .term = 2);
    ck_assert_int_eq(script.mem->fatal_err, ERR_CORRUPT);
    script_begin_leading(3);
    one->says.leads = true;
    script_tick(1);
    ck_assert_int_eq(script.mem->fatal_err, ERR_CORRUPT);
}
END_TEST

START_TEST(a_new_term_keeps_no_proof_or_progress_of_the_one_before)
{
    script_begin_leading(3);
    script_append(LARGE_ENTRY);
    const uint32_t was_first = sent_idx(one) == 4 ? 1 : 2, other = 3 - was_first;
    script_pass(TICK);
    for (int i = 0; i < 2; i++) {
        raft_prove(script.raft);
        script_turn();
    }
    one->is_deaf = two->is_deaf = true;
    RECEIVE(1, entries_ack, .term = 3);
    script_elect();
    one->ticks = 0;
    const uint64_t proof = raft_prove(script.raft);
    script_turn();
    one->is_deaf = false;
    script_tick(1);
    ck_assert(raft_proven(script.raft, proof) && one->ticks == 1);
    ck_assert_uint_eq(script_await(&one->appends), TIMEOUT / 4);
    ck_assert_uint_eq(one->append.prev_idx, 0);
    script_ack(other, 3);
    ck_assert_uint_eq(sent_idx(&script.peers[other]), 5);
}
END_TEST

/* script_want sets the target placement, which makes node 3 a learner. With `waits`, it isn't this
 * bucket's turn to fill learners, though `feeds` reports that one needs it. `bytes_per_s` limits
 * their reads. Neither holds up voter 2. */
START_TEST(only_learners_wait_for_their_turn_and_the_speed_limit)
{
    struct script_peer *learner = &script.peers[3];
    begin_catching_up(1000);
    learner->is_up = true;
    script_want("0123", (struct msg_wanted){.waits = true, .bytes_per_s = 1});
    script_pass(TICK);
    ACK(3, .last_idx = 3, .probe = learner->probe);
    ck_assert(!raft_busy(script.raft) && script_state().feeds);
    script_ack(2, 4);
    ck_assert(raft_busy(script.raft));
    script_sync();
    script_want("012", (struct msg_wanted){.bytes_per_s = 1});
    ck_assert(!raft_busy(script.raft));
    script_want("0123", (struct msg_wanted){.bytes_per_s = 1000});
    script_sync();
    script_ack(3, 3); /* unused time has paid for the first read */
    script_sync();
    const uint64_t bytes = learner->append.raw_bytes;
    script_ack(3, 3);
    ck_assert_uint_eq(script_await(&learner->appends), bytes * MS);
    script_ack(3, 3);
    script_want("0123", (struct msg_wanted){0});
    ck_assert(raft_busy(script.raft));
    script_ack(2, 4);
    ck_assert(mem_disk_run_job(script.mem, 1) && raft_busy(script.raft));
    learner->is_up = false;
    script_want("012", (struct msg_wanted){0});
    script_pass(5 * TIMEOUT);
    script_ack(2, 4);
    script_sync();
    ck_assert(sent_idx(two) == 7 && !raft_busy(script.raft));
}
END_TEST

int main(void)
{
    TCase *tcase = script_case("raft_leader");
    tcase_add_test(tcase, an_entry_is_committed_when_a_quorum_of_voters_has_it_on_disk);
    tcase_add_test(tcase, entries_of_earlier_terms_are_committed_only_with_one_of_its_own);
    tcase_add_test(tcase, a_refusal_moves_the_probe);
    tcase_add_test(tcase, unanswered_entries_are_probed_for_with_backoff);
    tcase_add_test(tcase, at_most_64_messages_are_in_flight);
    tcase_add_test(tcase, a_replica_that_drops_entries_gets_half_as_many_bytes_at_a_time);
    tcase_add_test(tcase, only_a_replica_with_readers_hears_of_a_commit_at_once);
    tcase_add_test(tcase, a_round_gathers_entries_for_as_long_as_rounds_queue);
    tcase_add_test(tcase, a_pause_follows_a_shared_round_only_while_cpu_is_short);
    tcase_add_test(tcase, a_pause_ends_when_the_next_round_is_large);
    tcase_add_test(tcase, a_large_entry_goes_first_to_the_replicas_that_its_commit_needs);
    tcase_add_test(tcase, a_tick_leaves_with_each_copy_of_a_large_entry);
    tcase_add_test(tcase, older_entries_come_from_the_files_and_are_compressed_if_large);
    tcase_add_test(tcase, a_read_that_is_outdated_or_fails_sends_nothing);
    tcase_add_test(tcase, a_proof_needs_echoes_of_a_later_heartbeat_from_a_quorum);
    tcase_add_test(tcase, a_leader_steps_down_a_timeout_after_the_last_echo_of_a_quorum);
    tcase_add_test(tcase, an_idle_leader_sends_a_third_of_the_heartbeats);
    tcase_add_test(tcase, a_second_leader_of_the_term_is_fatal);
    tcase_add_test(tcase, a_new_term_keeps_no_proof_or_progress_of_the_one_before);
    tcase_add_test(tcase, only_learners_wait_for_their_turn_and_the_speed_limit);
    return run_case(tcase);
}
