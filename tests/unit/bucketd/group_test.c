/* Replicas of one bucket over links that are slow or far. */
#include <stdlib.h>

#include "bucketd/core/bucket_internal.h"
#include "bucketd/core/raft/internal.h"
#include "tests/unit/bucketd/group_world.h"
#include "tests/unit/run.h"

#define MS 1000000ull
#define US 1000ull

/* A read that needs a proof of leadership every 200 us, and 30 ms for each proof. */
START_TEST(strong_reads_over_a_distance)
{
    struct group_world *group = group_new(15 * MS);
    uint32_t leader = group_leader(group);
    uint64_t term = group_term(group), asked = 0;
    while (asked < 10000) {
        struct msg msg = {.tag = TAG_sequence_req,
                          .u.sequence_req = {.req_id = ++asked, .mode = READ_STRONG}};
        group_ask(group, leader, &msg);
        group_run(group, 200 * US, 200 * US);
    }
    group_run(group, 100 * MS, MS);
    ck_assert_uint_eq(group->answered, asked);
    ck_assert_uint_eq(group->refused, 0);
    ck_assert_uint_eq(group_term(group), term);
    group_free(group);
}
END_TEST

/* 30 MiB over links of 200 Mbit/s: each replica gets them once, while ticks pass them. One follower
 * is enough for the commit, so the other one's copy doesn't compete with its copy. */
START_TEST(a_large_transaction_is_sent_once)
{
    enum { BYTES = 30u << 20 };
    struct group_world *group = group_new(MS);
    uint32_t leader = group_leader(group);
    uint64_t term = group_term(group), packed = group->packed_bytes, begin = group->now_ns;
    group->bytes_per_s = 25000000;
    group_append(group, leader, 1, BYTES);
    group_run(group, 1000 * MS, MS);
    ck_assert_uint_lt(group->packed_bytes - packed, BYTES + BYTES / 10);
    while (group->answered == 0 && group->now_ns - begin < 10000 * MS)
        group_run(group, MS, MS);
    ck_assert_uint_eq(group->answered, 1);
    ck_assert_uint_lt(group->now_ns - begin, 1400 * MS);
    group_run(group, 5000 * MS, MS);
    ck_assert_uint_gt(group->packed_bytes - packed, 2 * BYTES);
    ck_assert_uint_lt(group->packed_bytes - packed, 2 * BYTES + BYTES / 10);
    ck_assert_uint_eq(group_term(group), term);
    group_free(group);
}
END_TEST

/* Storing and sending each take long on a busy CPU, so a heartbeat leaves between them. The second
 * append must not postpone the first one again. */
START_TEST(a_heartbeat_leaves_before_a_large_entry_is_sent)
{
    enum { BYTES = 4096 };
    struct group_world *group = group_new(MS);
    group_run(group, 50 * MS, MS);
    const uint32_t leader = group_leader(group);
    struct group_node *node = &group->nodes[leader];
    const struct buf *outs[] = {&node->peers[(leader + 1) % GROUP_NODES],
                                &node->peers[(leader + 2) % GROUP_NODES]};
    node->bucket->raft->config.large_entry_bytes = BYTES;
    group_append(group, leader, 1, BYTES);
    ck_assert_uint_le(bucket_turn(node->bucket), group->now_ns);
    for (size_t i = 0; i < 2; i++) {
        struct span rest = buf_span(outs[i]);
        struct msg msg;
        ck_assert_int_eq(msg_unpack(&rest, &msg), ERR_OK);
        ck_assert(msg.tag == TAG_tick && msg.u.tick.ask && rest.len == 0);
    }
    group_append(group, leader, 2, BYTES);
    bucket_turn(node->bucket);
    ck_assert_uint_gt(outs[0]->len + outs[1]->len, BYTES);
    group_run(group, 50 * MS, MS);
    ck_assert_uint_eq(group->answered, 2);
    group_free(group);
}
END_TEST

/* Whichever of the followers has the slow link: the other one gets the entry soon enough. */
START_TEST(a_slow_follower_holds_up_no_large_transaction)
{
    struct group_world *group = group_new(MS);
    uint32_t leader = group_leader(group);
    group->bytes_per_s = 25000000;
    group->slow_node = (leader + 1 + (uint32_t)_i) % GROUP_NODES;
    group_append(group, leader, 1, 30u << 20);
    group_run(group, 3500 * MS, MS);
    ck_assert_uint_eq(group->answered, 1);
    group_free(group);
}
END_TEST

static uint64_t bytes_used(struct group_world *group, uint32_t node)
{
    struct bucket_stats stats;
    bucket_get_stats(group->nodes[node].bucket, &stats);
    return stats.disk_bytes;
}

/* Asks the leader, and the next one where that refuses as no longer leading. */
static void append_anywhere(struct group_world *group, uint64_t number)
{
    uint64_t answered = group->answered;
    for (int tries = 0; tries < 50 && group->answered == answered; tries++) {
        uint64_t refused = group->refused;
        uint32_t leader = group_leader(group);
        if (leader != GROUP_NOBODY)
            group_append(group, leader, number, 64u << 10);
        for (int i = 0; i < 200 && group->answered == answered && group->refused == refused; i++)
            group_run(group, MS, MS);
        ck_assert(group->refused == refused || group->last_error == ERR_NOT_LEADER);
    }
    ck_assert_uint_eq(group->answered, answered + 1);
}

START_TEST(a_full_disk_leads_nobody)
{
    struct group_world *group = group_new(MS);
    uint32_t full = group_leader(group);
    group->nodes[full].mem->capacity = bytes_used(group, full) + (1u << 20);
    for (uint64_t number = 0; number < 400; number++)
        append_anywhere(group, number);
    ck_assert_uint_ne(group_leader(group), full);
    uint64_t term = group_term(group);
    group_run(group, 60000 * MS, 5 * MS);
    ck_assert_uint_eq(group_term(group), term); /* nor does it come back */

    /* Nobody has room: the leader says so, and stays. */
    for (uint32_t i = 0; i < GROUP_NODES; i++)
        group->nodes[i].mem->capacity = 1;
    uint64_t refused = group->refused;
    for (uint64_t number = 400; group->refused == refused && number < 2000; number++) {
        group_append(group, group_leader(group), number, 64u << 10);
        group_run(group, 10 * MS, MS);
    }
    ck_assert_int_eq(group->last_error, ERR_FULL);
    group_run(group, 10000 * MS, 5 * MS);
    ck_assert_uint_le(group_term(group), term + 1);

    /* It takes appends again as soon as there is room. */
    for (uint32_t i = 0; i < GROUP_NODES; i++)
        group->nodes[i].mem->capacity = 0;
    group_run(group, 1000 * MS, 5 * MS);
    append_anywhere(group, 5000);
    group_free(group);
}
END_TEST

/* Two groups come to the same terms by the same steps, and then store different events: entries of
 * one idx and term that aren't the same. A disk of one is put into the other. */
START_TEST(a_disk_of_another_history_is_fed_anew)
{
    struct group_world *other = group_new(MS), *group = group_new(MS);
    ck_assert_uint_eq(group_term(other), group_term(group));
    for (uint64_t number = 0; number < 5; number++) {
        append_anywhere(other, 100 + number);
        append_anywhere(group, number);
    }
    group_run(other, 1000 * MS, MS);
    uint32_t node = (group_leader(group) + 1) % GROUP_NODES;
    group_restart(group, node, mem_disk_copy(other->nodes[node].mem));
    uint64_t starts = group->nodes[node].starts;
    struct replica_state leader, replica = {0};
    for (int i = 0; i < 10000 && !(replica.voter && group->nodes[node].starts > starts); i++) {
        group_run(group, 10 * MS, MS);
        bucket_get_replica_state(group->nodes[node].bucket, &replica);
    }
    ck_assert_uint_eq(group->nodes[node].starts, starts + 1);
    append_anywhere(group, 10);
    group_run(group, 1000 * MS, MS);
    bucket_get_replica_state(group->nodes[group_leader(group)].bucket, &leader);
    bucket_get_replica_state(group->nodes[node].bucket, &replica);
    ck_assert(replica.voter && !replica.damaged);
    ck_assert_uint_eq(replica.last_idx, leader.last_idx);
    ck_assert_uint_eq(replica.last_chain, leader.last_chain);
    group_free(group);
    group_free(other);
}
END_TEST

/* It has forgotten votes and entries, also where the leader feeds it at once. */
START_TEST(an_old_copy_of_a_disk_is_noticed)
{
    for (uint64_t seed = 0; seed < 20; seed += test_stride()) {
        struct group_world *group = group_new(MS + seed * 100 * US);
        uint32_t node = (group_leader(group) + 1 + (uint32_t)seed % 2) % GROUP_NODES;
        append_anywhere(group, 1);
        group_run(group, 1000 * MS, MS);
        struct mem_disk *copy = mem_disk_copy(group->nodes[node].mem);
        for (uint64_t number = 2; number < 6; number++)
            append_anywhere(group, number);
        group_run(group, (1000 + 17 * seed) * MS, MS);
        uint64_t starts = group->nodes[node].starts;
        group_restart(group, node, copy);
        for (uint64_t number = 6; number < 12; number++)
            append_anywhere(group, number);
        for (int i = 0; i < 1000 && group->nodes[node].starts < starts + 2; i++)
            group_run(group, 10 * MS, MS);
        ck_assert_uint_eq(group->nodes[node].starts, starts + 2);
        group_free(group);
    }
}
END_TEST

/* It never has all that is committed: the next append is committed before it has the last one. */
START_TEST(a_new_disk_gets_a_vote_under_load)
{
    struct group_world *group = group_new(5 * MS);
    uint32_t leader = group_leader(group), node = (leader + 1) % GROUP_NODES;
    uint64_t number = 0, term = group_term(group);
    struct replica_state replica = {0};
    for (; number < 1000; number++) {
        group_append(group, leader, number, 100);
        group_run(group, MS, MS);
    }
    group_restart(group, node, mem_disk_new());
    for (; number < 6000 && !(replica.voter && replica.commit_idx > 1000); number++) {
        group_append(group, leader, number, 100);
        group_run(group, MS, MS);
        bucket_get_replica_state(group->nodes[node].bucket, &replica);
    }
    ck_assert(replica.voter);
    ck_assert_uint_lt(number, 6000);
    ck_assert_uint_eq(group_term(group), term);
    group_free(group);
}
END_TEST

START_TEST(any_replica_lists_streams)
{
    struct group_world *group = group_new(MS);
    append_anywhere(group, 1);
    group_run(group, 1000 * MS, MS);
    uint32_t leader = group_leader(group);
    for (uint32_t node = 0; node < GROUP_NODES; node++) {
        for (uint64_t mode = READ_DEFAULT; mode <= READ_STRONG; mode++) {
            uint64_t answered = group->answered, refused = group->refused;
            struct msg msg = {.tag = TAG_streams_req, .u.streams_req = {.count = 10, .mode = mode}};
            group_ask(group, node, &msg);
            group_run(group, 100 * MS, MS);
            bool told = mode == READ_DEFAULT || node == leader;
            ck_assert_uint_eq(group->answered, answered + told);
            ck_assert_uint_eq(group->refused, refused + !told);
            if (!told)
                ck_assert_int_eq(group->last_error, ERR_NOT_LEADER);
        }
    }
    group_free(group);
}
END_TEST

static struct histogram commits_of(struct group_world *group, uint32_t node, uint64_t *ret_count)
{
    struct bucket_stats stats;
    bucket_get_stats(group->nodes[node].bucket, &stats);
    *ret_count = 0;
    for (unsigned i = 0; i <= HISTOGRAM_BOUNDS; i++)
        *ret_count += stats.commits.counts[i];
    return stats.commits;
}

/* Also where more turns bring some than can be told apart. */
START_TEST(commits_are_timed_by_the_leader)
{
    enum { APPENDS = 300, ROUND_TRIP_MS = 20 };
    struct group_world *group = group_new(ROUND_TRIP_MS * MS / 2);
    uint32_t leader = group_leader(group), next = (leader + 1) % GROUP_NODES;
    uint64_t before, after, others;
    group_run(group, 1000 * MS, MS);
    uint64_t before_ns = commits_of(group, leader, &before).sum_ns;
    for (uint64_t number = 0; number < APPENDS; number++) {
        group_append(group, leader, number, 10);
        group_run(group, 100 * US, 100 * US);
    }
    group_run(group, 1000 * MS, MS);
    uint64_t ns = commits_of(group, leader, &after).sum_ns - before_ns;
    ck_assert_uint_eq(after, before + APPENDS);
    ck_assert_uint_ge(ns, APPENDS * ROUND_TRIP_MS * MS);
    ck_assert_uint_lt(ns, APPENDS * 2 * ROUND_TRIP_MS * MS);
    (void)commits_of(group, next, &others);
    ck_assert_uint_eq(others, 0);

    bucket_transfer(group->nodes[leader].bucket, next);
    group_run(group, 1000 * MS, MS);
    ck_assert_uint_eq(group_leader(group), next);
    group_append(group, next, APPENDS, 10);
    group_run(group, 1000 * MS, MS);
    ns = commits_of(group, next, &others).sum_ns;
    ck_assert_uint_eq(others, 2); /* with the entry that begins its term */
    ck_assert_uint_lt(ns, 2 * 2 * ROUND_TRIP_MS * MS);
    (void)commits_of(group, leader, &before);
    ck_assert_uint_eq(before, after);
    group_free(group);
}
END_TEST

START_TEST(a_successor_is_asked_until_it_stands)
{
    struct group_world *group = group_new(MS);
    const uint32_t leader = group_leader(group), next = (leader + 1) % GROUP_NODES;
    group->nodes[leader].loses_transfers = 2;
    bucket_transfer(group->nodes[leader].bucket, next);
    group_run(group, 500 * MS, MS);
    ck_assert_uint_eq(group->nodes[leader].loses_transfers, 0);
    ck_assert_uint_eq(group_leader(group), next);
    group_free(group);
}
END_TEST

/* How long after the leader a replica hears that an append is committed. */
static uint64_t hears_after_ns(struct group_world *group, uint32_t leader, uint32_t node,
                               uint64_t number)
{
    struct replica_state led, followed;
    uint64_t answered = group->answered;
    group_append(group, leader, number, 10);
    while (group->answered == answered)
        group_run(group, 100 * US, 100 * US);
    bucket_get_replica_state(group->nodes[leader].bucket, &led);
    uint64_t begin = group->now_ns;
    do {
        group_run(group, 100 * US, 100 * US);
        bucket_get_replica_state(group->nodes[node].bucket, &followed);
    } while (followed.commit_idx < led.commit_idx);
    return group->now_ns - begin;
}

/* It may wait for the next entries, unless somebody reads there. */
START_TEST(who_is_read_hears_of_commits_at_once)
{
    struct group_world *group = group_new(200 * US);
    uint32_t leader = group_leader(group), node = (leader + 1) % GROUP_NODES;
    group_run(group, 1000 * MS, MS);
    uint64_t alone = hears_after_ns(group, leader, node, 1);
    ck_assert_uint_gt(alone, 3 * MS);
    ck_assert_uint_lt(alone, 7 * MS);
    group_ask(group, node,
              &(struct msg){.tag = TAG_sequence_req, .u.sequence_req = {.req_id = 1000}});
    group_run(group, MS, MS);
    ck_assert_uint_lt(hears_after_ns(group, leader, node, 2), MS);
    ck_assert_uint_gt(hears_after_ns(group, leader, node, 3), 3 * MS);
    group_free(group);
}
END_TEST

/* A client has its append acknowledged, and reads it at a follower that had no readers. */
START_TEST(a_follower_asks_for_the_commit_that_a_read_waits_for)
{
    struct group_world *group = group_new(200 * US);
    const uint32_t leader = group_leader(group), node = (leader + 1) % GROUP_NODES;
    group_run(group, 1000 * MS, MS);
    group_append(group, leader, 1, 10);
    while (group->answered == 0)
        group_run(group, 50 * US, 50 * US);
    group_ask(group, node,
              &(struct msg){.tag = TAG_sequence_req, .u.sequence_req = {.req_id = 2, .need = 1}});
    group_run(group, 100 * US, 50 * US);
    ck_assert_uint_eq(group->answered, 1);
    const uint64_t packed = group->packed_bytes;
    group_run(group, 700 * US, 50 * US);
    ck_assert_uint_eq(group->answered, 2);
    ck_assert_uint_lt(group->packed_bytes - packed, 100); /* it has asked only once */
    group_free(group);
}
END_TEST

/* Leaves the leader's flush running. */
static struct bucket *begin_flush(struct group_world *group)
{
    uint32_t leader = group_leader(group);
    struct bucket *bucket = group->nodes[leader].bucket;
    group_run(group, 50 * MS, MS);
    group_append(group, leader, 1, 100);
    bucket_turn(bucket);
    ck_assert(wal_flushing(bucket->wal));
    return bucket;
}

START_TEST(a_leader_awaits_its_flush_only_if_something_follows_from_it)
{
    struct group_world *group = group_new(MS);
    uint32_t leader = group_leader(group), follower = (leader + 1) % GROUP_NODES;
    struct bucket *bucket = begin_flush(group);
    ck_assert(!bucket_awaits_flush(bucket));
    ck_assert(bucket_awaits_flush(group->nodes[follower].bucket));
    struct msg_entries_ack ack = {.ok = true,
                                  .term = group_term(group),
                                  .match_idx = wal_last_idx(bucket->wal),
                                  .disk_id = raft_peer(bucket->raft, follower)->match_disk_id};
    if (_i == 0) /* a commit */
        bucket_on_peer_message(bucket, follower,
                               &(struct msg){.tag = TAG_entries_ack, .u.entries_ack = ack});
    else if (_i == 1) /* the next flush */
        group_append(group, leader, 2, 100);
    else
        bucket_stop(bucket);
    bucket_turn(bucket);
    ck_assert(wal_flushing(bucket->wal) && bucket_awaits_flush(bucket));
    group_run(group, 50 * MS, MS);
    group_free(group);
}
END_TEST

/* Returns in how many steps the leader's log has grown on disk. */
static unsigned append_in_steps(struct group_world *group, unsigned count, uint64_t step_ns)
{
    const uint32_t leader = group_leader(group);
    const struct wal *wal = group->nodes[leader].bucket->wal;
    unsigned flushes = 0;
    for (unsigned i = 0; i < count; i++) {
        const uint64_t durable = wal_durable_idx(wal);
        group_append(group, leader, group->now_ns / step_ns, 100);
        group_run(group, step_ns, step_ns);
        flushes += wal_durable_idx(wal) > durable;
    }
    return flushes;
}

START_TEST(appends_that_come_during_a_round_share_the_next_one)
{
    struct group_world *group = group_new(MS / 10);
    group_run(group, 50 * MS, MS);
    (void)append_in_steps(group, 10, MS / 10);
    group->one_way_ns = MS; /* the nodes get busy */
    (void)append_in_steps(group, 200, MS / 10);
    const unsigned flushes = append_in_steps(group, 200, MS / 10);
    ck_assert_msg(flushes >= 7 && flushes <= 11, "%u", flushes); /* one for each round trip */
    group_run(group, 10 * MS, MS / 10);
    ck_assert_uint_eq(group->answered, 410);
    group_free(group);
}
END_TEST

START_TEST(a_lone_writer_waits_for_one_round_trip)
{
    struct group_world *group = group_new(MS);
    group_run(group, 50 * MS, MS);
    for (uint64_t i = 1; i <= 5; i++) {
        group_append(group, group_leader(group), i, 100);
        const uint64_t sent_ns = group->now_ns;
        while (group->answered < i)
            group_run(group, MS / 10, MS / 10);
        ck_assert_uint_le(group->now_ns - sent_ns, 2 * MS + MS / 2);
    }
    group_free(group);
}
END_TEST

START_TEST(distant_replicas_get_several_rounds_at_a_time)
{
    struct group_world *group = group_new(50 * MS);
    group_run(group, 500 * MS, MS);
    ck_assert_uint_ge(append_in_steps(group, 100, MS), 7);
    group_run(group, 120 * MS, MS);
    ck_assert_uint_eq(group->answered, 100);
    group_free(group);
}
END_TEST

int main(void)
{
    TCase *tc = tcase_create("links");
    tcase_set_timeout(tc, 60);
    SLOW(tcase_add_test(tc, strong_reads_over_a_distance));
    SLOW(tcase_add_test(tc, a_large_transaction_is_sent_once));
    tcase_add_test(tc, a_heartbeat_leaves_before_a_large_entry_is_sent);
    if (test_stride() == 1) /* it takes seconds */
        tcase_add_loop_test(tc, a_slow_follower_holds_up_no_large_transaction, 0, GROUP_NODES - 1);
    SLOW(tcase_add_test(tc, a_full_disk_leads_nobody));
    tcase_add_test(tc, a_disk_of_another_history_is_fed_anew);
    SLOW(tcase_add_test(tc, an_old_copy_of_a_disk_is_noticed));
    tcase_add_test(tc, a_new_disk_gets_a_vote_under_load);
    tcase_add_test(tc, any_replica_lists_streams);
    tcase_add_test(tc, commits_are_timed_by_the_leader);
    tcase_add_test(tc, a_successor_is_asked_until_it_stands);
    tcase_add_test(tc, who_is_read_hears_of_commits_at_once);
    tcase_add_test(tc, a_follower_asks_for_the_commit_that_a_read_waits_for);
    tcase_add_loop_test(tc, a_leader_awaits_its_flush_only_if_something_follows_from_it, 0, 3);
    tcase_add_test(tc, appends_that_come_during_a_round_share_the_next_one);
    tcase_add_test(tc, a_lone_writer_waits_for_one_round_trip);
    tcase_add_test(tc, distant_replicas_get_several_rounds_at_a_time);
    return run_case(tc);
}
