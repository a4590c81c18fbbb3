/* Tests a Raft follower: what it stores, refuses and acknowledges, and how fresh it claims its
 * reads to be (*level* means in sync).
 *
 * Node 0 is the real replica, and the test plays its peers in virtual time. After
 * script_begin_following, node 1 leads in term 2, and node 0's log ends with entry 2. REPLICATE
 * sends `count` entries after prev_idx; its string is the leader's log, with the term of each entry
 * from 3 on. A peer counts what it was sent (`acks`, `ticks`), keeps the last of each kind, and
 * sends `says` as its heartbeat (*tick*). script_sync flushes the log. A *probe* is a number that
 * the follower echoes in its acknowledgement. `leader` holds a node's number + 1. A *dismissed*
 * replica has its leader's permission to give up its log.
 *
 * An acknowledgement's `match_idx` ends the part of the log that is durable and known to equal the
 * leader's. While the bucket `lacks_room`, the entries of one message wait in memory, and later
 * ones are `dropped`, so that the leader sends them again. script_set_full fills the disk itself. A
 * leader is `settled` once an entry of its term is committed. A heartbeat echoes the last one that
 * its sender has heard, unless that is *deaf*. TICK is a tenth of the election TIMEOUT. */
#include "bucketd/core/log/internal.h"
#include "bucketd/core/log/recent.h"
#include "tests/unit/bucketd/scripted_raft.h"

static struct script_peer *const one = &script.peers[1], *const two = &script.peers[2];

#define REPLICATE(terms, ...) script_replicate(terms, (struct msg_entries){__VA_ARGS__})

START_TEST(entries_are_acknowledged_once_when_they_are_durable)
{
    script_begin_following(3);
    REPLICATE("222", .prev_idx = 2, .count = 2, .commit_idx = 9, .probe = 7);
    ck_assert(one->acks == 0 && script.appended == 2);
    ck_assert(script_state().commit_idx == 4 && script_state().lag == 5);
    script_pass(TICK);
    ck_assert(one->acks == 1 && one->ack.ok && !one->ack.dropped && one->ack.probe == 7);
    ck_assert(one->ack.match_idx == 4 && one->ack.last_idx == 4 && one->ack.commit_idx == 4);
    ck_assert(one->ack.term == 2 && one->ack.disk_id == DISK(0) && one->tick.match_idx == 4);
    REPLICATE("222", .prev_idx = 4);
    ck_assert(one->acks == 1 && script_state().lag == 5);
    REPLICATE("222", .prev_idx = 2, .count = 1);
    ck_assert(one->acks == 2 && one->ack.match_idx == 4 && one->ack.probe == 7);
    REPLICATE("222", .prev_idx = 2, .count = 3);
    ck_assert_uint_eq(script.appended, 3);
    one->is_unlinked = true;
    script_pass(TICK);
    ck_assert_uint_eq(one->acks, 2);
}
END_TEST

START_TEST(entries_alone_keep_a_follower_from_standing)
{
    script_begin(3);
    one->says.term = 1;
    for (int i = 0; i < 3; i++) {
        script_pass(TIMEOUT - 1);
        REPLICATE("", .prev_idx = 2);
    }
    RECEIVE(2, vote_req, .term = 2, .pre = true, .last_term = 1, .last_idx = 2);
    ck_assert(two->vote_reqs == 0 && !two->vote_reply.granted && script_state().leader == 1 + 1);
    ck_assert_uint_eq(script_await(&two->vote_reqs), TIMEOUT);
}
END_TEST

/* The follower has 7 entries, of which 3 are committed. A refusal names the index after its last
 * entry if the leader is beyond that, or the first index of a conflicting term. In a new term, logs
 * must first be compared at the commit index or later, so the third case names 4. */
START_TEST(a_refusal_says_where_the_logs_may_agree)
{
    const struct {
        uint64_t prev_idx, conflict_idx, conflict_term;
    } cases[] = {{8, 8, 0}, {7, 5, 2}, {2, 4, 0}};
    script_begin_following(3);
    REPLICATE("11222", .prev_idx = 2, .count = 5, .commit_idx = 3);
    script_sync();
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        one->acks = 0;
        one->says.term++;
        REPLICATE("113333", .prev_idx = cases[i].prev_idx, .probe = 5, .commit_idx = 8);
        RECEIVE(2, entries, .term = 1);
        ck_assert_uint_eq(one->acks + two->acks, 0); /* the term isn't durable */
        script_sync();
        ck_assert(one->acks == 1 && !one->ack.ok && one->ack.probe == 5 &&
                  script_state().commit_idx == 3);
        ck_assert_uint_eq(one->ack.conflict_idx, cases[i].conflict_idx);
        ck_assert_uint_eq(one->ack.conflict_term, cases[i].conflict_term);
    }
    RECEIVE(2, entries, .term = 4);
    ck_assert(two->acks == 1 && !two->ack.ok && two->ack.term == 5 &&
              script_state().leader == 1 + 1);
    REPLICATE("113", .prev_idx = 3, .count = 1);
    script_pass(TICK);
    ck_assert(one->ack.ok && one->ack.match_idx == 4 && one->tick.match_idx == 4 &&
              script_state().last_idx == 7);
    REPLICATE("113", .prev_idx = 3, .count = 2);
    ck_assert(script.cut_idx == 5 && script_state().last_idx == 5 && script_state().last_term == 3);
    for (int starts = 0; starts < 2; starts++) {
        const struct recent *recent = raft_recent(script.raft);
        struct recent_entry entry;
        ck_assert(recent_first(recent) == 1 && recent_last(recent) == 5);
        ck_assert(recent_get(recent, 5, &entry) && entry.term == 3);
        script_sync();
        script_restart();
    }
}
END_TEST

START_TEST(entries_wait_in_memory_until_there_is_space)
{
    script_begin_following(3);
    script.lacks_room = true;
    REPLICATE("22222", .prev_idx = 2, .count = 3, .probe = 4);
    script_sync();
    /* The first entry of a term commits the others, so it never waits. */
    ck_assert(one->ack.match_idx == 3 && !one->ack.dropped && one->ack.probe == 0);
    REPLICATE("22222", .prev_idx = 5, .commit_idx = 3);
    ck_assert(one->ack.ok && !one->ack.dropped && script_state().commit_idx == 3);
    script.lacks_room = false;
    raft_on_room(script.raft);
    script_sync();
    ck_assert(one->ack.match_idx == 5 && one->ack.probe == 4);
    script.wal->leaving = true; /* now the segment is full until its entries are committed */
    REPLICATE("22222", .prev_idx = 5, .count = 1);
    ck_assert_uint_eq(script_state().last_idx, 5);
    one->says.commit_idx = 5;
    script_tick(1);
    ck_assert_uint_eq(script_state().last_idx, 6);
}
END_TEST

START_TEST(the_leader_hears_of_dropped_entries_and_of_new_space)
{
    for (int by_probe = 0; by_probe < 2; by_probe++) {
        script_begin_following(3);
        script.lacks_room = true;
        REPLICATE("22222", .prev_idx = 2, .count = 3, .commit_idx = 5);
        script_sync();
        REPLICATE("22222", .prev_idx = 5, .count = 1);
        ck_assert(one->ack.ok && one->ack.dropped && one->ack.match_idx == 3 && one->refusals == 0);
        raft_on_room(script.raft);
        REPLICATE("22222", .prev_idx = 5, .probe = 8);
        ck_assert(one->ack.dropped && one->ack.probe == 0);
        script.lacks_room = false;
        if (by_probe)
            REPLICATE("22222", .prev_idx = 5, .probe = 8);
        else
            raft_on_room(script.raft);
        script_turn();
        ck_assert_uint_eq(script_state().commit_idx, 5);
        script_sync();
        ck_assert(!one->ack.dropped && one->ack.match_idx == 5 && one->ack.probe == 8);
        ck_assert_uint_eq(script_count_logged("entries.refused"), 0);
    }
}
END_TEST

START_TEST(waiting_entries_end_with_their_term)
{
    script_begin_following(3);
    script.lacks_room = true;
    REPLICATE("22", .prev_idx = 2, .count = 2, .probe = 9);
    one->says.term = 3;
    script_tick(1);
    script.lacks_room = false;
    script_sync();
    ck_assert(script_state().last_idx == 3 && one->acks == 0);
    script.lacks_room = true;
    REPLICATE("233", .prev_idx = 3, .count = 2, .probe = 1);
    script_sync();
    script.lacks_room = false;
    raft_on_room(script.raft);
    script_sync();
    ck_assert(one->ack.match_idx == 5 && one->ack.probe == 1);
}
END_TEST

START_TEST(a_full_disk_takes_no_entry_cut_or_term)
{
    script_begin_following(3);
    REPLICATE("1", .prev_idx = 2, .count = 1);
    script_sync();
    script_set_full(true);
    REPLICATE("2", .prev_idx = 2, .count = 1);
    ck_assert(one->ack.dropped && script.cut_idx == 0);
    REPLICATE("12", .prev_idx = 3, .count = 1);
    RECEIVE(2, entries, .term = 3, .prev_idx = 9);
    raft_on_room(script.raft);
    script_turn();
    ck_assert(one->acks == 3 && one->ack.dropped && script_state().last_idx == 3 &&
              script_state().leader == 1 + 1);
    script_set_full(false);
    raft_on_room(script.raft);
    script_turn();
    ck_assert(one->acks == 4 && !one->ack.dropped);
}
END_TEST

/* `raw_bytes` says that the entries are compressed, which these aren't. The others have a term
 * above the leader's, too few bytes, or the wrong index. */
START_TEST(malformed_entries_are_logged_and_not_stored)
{
    const struct entry_head out_of_turn[2] = {
        {.kind = ENTRY_NOOP, .len = sizeof out_of_turn, .idx = 2}, {.kind = ENTRY_NOOP}};
    script_begin_following(3);
    REPLICATE("2", .prev_idx = 2, .count = 1, .raw_bytes = 1000);
    REPLICATE("2", .prev_idx = 2, .count = 1, .raw_bytes = 1ULL << 60);
    ck_assert_uint_eq(script_count_logged("entries.garbled"), 2);
    REPLICATE("3", .prev_idx = 2, .count = 1);
    RECEIVE(1, entries, .term = 2, .count = 1, .entries = span_str("short"));
    RECEIVE(1, entries, .term = 2, .count = 1, .entries = span_of(out_of_turn, sizeof out_of_turn));
    ck_assert_uint_eq(script_count_logged("entries.refused"), 3);
    const struct entry_head head = {.kind = ENTRY_NOOP, .len = sizeof out_of_turn, .idx = 1};
    const struct entry_head entries[] = {head, head, out_of_turn[0], head};
    RECEIVE(1, entries, .term = 2, .count = 2, .entries = span_of(entries, sizeof entries - 1));
    ck_assert_uint_eq(script_count_logged("entries.refused"), 4);
    ck_assert(script_state().last_idx == 2 && script_state().verified_idx == 2 &&
              script.appended == 0);
}
END_TEST

/* The cases are the ways to learn that this log isn't the group's: the leader has another hash
 * chain or term at a committed entry, or another entry of the same term, lacks a committed entry,
 * or judges this disk an old copy. The first three show only in entries, and the others in a
 * heartbeat. HEALTH_GIVEN_UP asks the leader for the dismissal. */
START_TEST(a_log_of_another_history_serves_nothing_until_it_is_dismissed)
{
    enum { CHAIN, TERM, ENTRY, NEW_LEADER_LACKS, LEADER_LACKS, AFTER_START, OLD_COPY, CASES };
    for (int by = 0; by < CASES; by++) {
        script_begin_following(3);
        script_append(1);
        script_sync();
        if (by == AFTER_START)
            script_restart();
        script.begun.chain += by == CHAIN;
        script.begun.term += by == TERM;
        one->says.term += by == NEW_LEADER_LACKS;
        one->says.last_idx = by >= NEW_LEADER_LACKS && by <= AFTER_START ? 1 : 2;
        one->says.verdict = by == OLD_COPY ? JUDGED_OLD_COPY : JUDGED_FINE;
        one->is_deaf = by == NEW_LEADER_LACKS;
        one->says.echo_number = 0;
        script_tick(1);
        ck_assert(raft_is_damaged(script.raft) == (by > ENTRY));
        REPLICATE("22", .prev_idx = 2, .count = 2);
        script_sync();
        ck_assert(one->tick.health == HEALTH_GIVEN_UP && one->acks == 0 &&
                  script_state().last_idx == 3);
        ck_assert_int_eq(raft_freshness(script.raft, script.now_ns + STALE_AFTER), FRESH_NOTHING);
        RECEIVE(2, vote_req, .term = 9, .pre = true);
        ck_assert(two->vote_replies == 0 && script.dismissed == 0);
        one->is_deaf = false;
        one->says.verdict = JUDGED_DISMISSED;
        script_tick(1);
        ck_assert(script.dismissed == 1 && script.released == 0);
        ck_assert_uint_eq(script_count_logged("log.other_history"), 1);
    }
}
END_TEST

START_TEST(a_log_beyond_repair_serves_until_it_is_dismissed)
{
    script_begin_following(3);
    raft_give_up(script.raft, "a test");
    REPLICATE("2", .prev_idx = 2, .count = 1);
    script_sync();
    ck_assert(one->tick.health == HEALTH_GIVEN_UP && one->ack.match_idx == 3);
    ck_assert_uint_eq(script_count_logged("log.beyond_repair"), 1);
    const uint64_t boot = script.config.boot, last = max_u64(one->tick.number, two->tick.number);
    /* A dismissal is void if its term is old, or it echoes no heartbeat of this process. A row has
     * the term, and the echoed process and number. */
    const uint64_t void_ticks[][3] = {
        {1, boot, last}, {2, boot - 1, last}, {2, boot, 0}, {2, boot, last + 1}};
    for (size_t i = 0; i < sizeof void_ticks / sizeof *void_ticks; i++)
        RECEIVE(2, tick, .boot = 5, .number = ++two->says.number, .verdict = JUDGED_DISMISSED,
                .term = void_ticks[i][0], .echo_boot = void_ticks[i][1],
                .echo_number = void_ticks[i][2]);
    ck_assert_uint_eq(script.dismissed, 0);
}
END_TEST

START_TEST(a_damaged_log_neither_stores_nor_stands)
{
    script_begin_following(3);
    script.is_damaged = true;
    script_restart();
    REPLICATE("2", .prev_idx = 2, .count = 1);
    RECEIVE(1, transfer, .term = 2, .last_idx = 2);
    one->says.settled = true;
    script_pass(TICK);
    ck_assert(one->tick.health == HEALTH_DAMAGED && script_state().last_idx == 2 &&
              script_state().term == 2);
    ck_assert_uint_eq(raft_level_until(script.raft), 0);
    one->says.leads = false;
    script_pass(2 * TIMEOUT);
    ck_assert(two->vote_reqs == 0 && script_state().leader == 0);
}
END_TEST

/* Once the follower has reached the commit index in a settled leader's heartbeat, it is level until
 * a timeout after it sent the heartbeat which that one echoes. It is then *behind*, and *stale*
 * after STALE_AFTER without a quorum. */
START_TEST(a_follower_is_in_sync_for_a_timeout_after_what_it_has_reached)
{
    script_begin_following(3);
    const uint64_t asked_ns = script.now_ns;
    one->says.settled = true;
    one->says.commit_idx = 3;
    script_pass(TICK);
    one->says.commit_idx = 4;
    script_pass(TICK);
    ck_assert(raft_level_until(script.raft) == 0 && !script_state().ready);
    REPLICATE("2", .prev_idx = 2, .count = 1);
    ck_assert(script_state().ready);
    ck_assert_int_eq(raft_freshness(script.raft, asked_ns + TIMEOUT - 1), FRESH_LEVEL);
    ck_assert_int_eq(raft_freshness(script.raft, asked_ns + TIMEOUT), FRESH_BEHIND);
    REPLICATE("22", .prev_idx = 3, .count = 1);
    script_tick(1);
    ck_assert_uint_eq(raft_level_until(script.raft), script.now_ns + TIMEOUT);
    ck_assert_int_eq(raft_freshness(script.raft, script.now_ns + STALE_AFTER - 1), FRESH_BEHIND);
    ck_assert_int_eq(raft_freshness(script.raft, script.now_ns + STALE_AFTER), FRESH_STALE);
    one->says.term = 3; /* node 0 hasn't compared its log with that of this term */
    script_pass(TIMEOUT);
    ck_assert_int_eq(raft_freshness(script.raft, script.now_ns), FRESH_BEHIND);
}
END_TEST

/* A leader may come while a quorum is heard, or in the process's first timeout. A replica is
 * *leaderless* after six timeouts without one, and an *orphan* if the silent node is the only
 * voter. An empty log beside one that has begun (LOG_BEGUN_IDX) has lost its disk, and has no
 * vote. */
START_TEST(a_replica_knows_whether_a_leader_can_be_expected)
{
    script_begin(3);
    const uint64_t start_ns = script.now_ns;
    ck_assert(raft_may_get_leader(script.raft, start_ns + TIMEOUT - 1));
    ck_assert(!raft_may_get_leader(script.raft, start_ns + TIMEOUT));
    script_pass(TIMEOUT);
    script_tick(1);
    ck_assert(raft_may_get_leader(script.raft, script.now_ns + TIMEOUT - 1));
    ck_assert(!raft_may_get_leader(script.raft, script.now_ns + TIMEOUT));
    ck_assert(!raft_is_leaderless(script.raft, start_ns + 6 * TIMEOUT - 1));
    ck_assert(raft_is_leaderless(script.raft, start_ns + 6 * TIMEOUT));
    ck_assert(!raft_is_orphan(script.raft, start_ns + 6 * TIMEOUT));
    wal_append_config(script.wal, &(struct wal_voters){1, {{.node = 1, .disk_id = DISK(1)}}});
    ck_assert(!raft_is_orphan(script.raft, script.now_ns) &&
              raft_is_orphan(script.raft, start_ns + 6 * TIMEOUT));

    script_begin_new(3);
    script_pass(TIMEOUT);
    script_tick(1);
    ck_assert(raft_may_get_leader(script.raft, script.now_ns));
    one->says.last_idx = LOG_BEGUN_IDX;
    script_tick(1);
    ck_assert(!raft_may_get_leader(script.raft, script.now_ns));
    ck_assert_int_eq(raft_freshness(script.raft, script.now_ns + STALE_AFTER), FRESH_NOTHING);
}
END_TEST

/* A follower answers its leader's heartbeat if its own last one is half a TICK old, and sends the
 * other followers every second one. After a timeout in which nothing has changed, the interval
 * triples. With a leader, the follower's own timer waits a quarter longer. */
START_TEST(a_follower_sends_heartbeats_when_it_is_awake_anyway)
{
    script_begin_following(3);
    one->ticks = two->ticks = 0;
    script_pass(10 * TICK);
    ck_assert(one->ticks == 10 && two->ticks == 5 && one->tick.routine);
    script_pass(TICK / 2 - 1);
    script_tick(1);
    ck_assert_uint_eq(one->ticks, 10);
    script_pass(1);
    script_tick(1);
    ck_assert_uint_eq(one->ticks, 11);
    one->is_up = false;
    ck_assert_uint_eq(script_await(&one->ticks), 3 * TICK * 5 / 4);

    script_begin(3);
    ck_assert_uint_eq(script_await(&one->ticks), TICK);
    script_pass(2 * TIMEOUT - TICK);
    ck_assert_uint_eq(script_await(&one->ticks), 3 * TICK);
    one->is_up = true;
    script_pass(2 * TIMEOUT);
    ck_assert_uint_eq(script_await(&one->ticks), TICK);
}
END_TEST

static bool is_answered(uint64_t boot, uint64_t number)
{
    const unsigned before = two->ticks;
    RECEIVE(2, tick, .boot = boot, .number = number, .ask = true);
    return two->ticks == before + 1 && two->tick.echo_boot == boot &&
           two->tick.echo_number == number && !two->tick.routine;
}

/* A heartbeat has its process's `boot` number, and a number of its own. A lower boot number counts
 * only after four timeouts of silence, when no old message can still arrive. */
START_TEST(overtaken_heartbeats_are_ignored)
{
    script_begin(3);
    ck_assert(is_answered(5, 7));
    ck_assert(!is_answered(5, 7) && !is_answered(5, 6));
    ck_assert(is_answered(6, 1));
    script_pass(4 * TIMEOUT - 1);
    ck_assert(!is_answered(5, 8));
    script_pass(1);
    ck_assert(is_answered(5, 8));
}
END_TEST

int main(void)
{
    TCase *tcase = script_case("raft_follower");
    tcase_add_test(tcase, entries_are_acknowledged_once_when_they_are_durable);
    tcase_add_test(tcase, entries_alone_keep_a_follower_from_standing);
    tcase_add_test(tcase, a_refusal_says_where_the_logs_may_agree);
    tcase_add_test(tcase, entries_wait_in_memory_until_there_is_space);
    tcase_add_test(tcase, the_leader_hears_of_dropped_entries_and_of_new_space);
    tcase_add_test(tcase, waiting_entries_end_with_their_term);
    tcase_add_test(tcase, a_full_disk_takes_no_entry_cut_or_term);
    tcase_add_test(tcase, malformed_entries_are_logged_and_not_stored);
    tcase_add_test(tcase, a_log_of_another_history_serves_nothing_until_it_is_dismissed);
    tcase_add_test(tcase, a_log_beyond_repair_serves_until_it_is_dismissed);
    tcase_add_test(tcase, a_damaged_log_neither_stores_nor_stands);
    tcase_add_test(tcase, a_follower_is_in_sync_for_a_timeout_after_what_it_has_reached);
    tcase_add_test(tcase, a_replica_knows_whether_a_leader_can_be_expected);
    tcase_add_test(tcase, a_follower_sends_heartbeats_when_it_is_awake_anyway);
    tcase_add_test(tcase, overtaken_heartbeats_are_ignored);
    return run_case(tcase);
}
