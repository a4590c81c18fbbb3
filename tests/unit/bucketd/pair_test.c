/* Tests buckets that have lost replicas: when the survivor goes on alone, and when it must not.
 * With two voters, each commit is on both disks. So the survivor may refill a partner that returns
 * with an empty or outdated disk, but never acts on mere silence. The step from two voters to three
 * must keep that safe. Whole bucket cores run on disks in memory, in virtual time; group_restart
 * with mem_disk_new() replaces a node's disk.
 *
 * A bucket is one Raft group, and `group` here is all of its replicas. group_new_of(n, delay)
 * bootstraps it on n nodes, and waits for a leader. A voter is a node together with its disk's id.
 * A `listed` node starts as a later member of the cluster, and want_three tells a node that the
 * replicas belong on the nodes 0 to 2. Equal `last_chain` hashes mean equal logs. */
#include "bucketd/core/bucket_internal.h"
#include "bucketd/core/raft/internal.h"
#include "tests/unit/bucketd/group_world.h"
#include "tests/unit/run.h"

#define MS     1000000ull
#define SECOND (1000 * MS)

static void run(struct group_world *group, uint64_t seconds)
{
    group_run(group, seconds * SECOND, 5 * MS);
}

static void append(struct group_world *group, uint64_t number)
{
    uint64_t answered = group->answered;
    ck_assert_uint_ne(group_leader(group), GROUP_NOBODY);
    group_append(group, group_leader(group), number, 100);
    run(group, 1);
    ck_assert_uint_eq(group->answered, answered + 1);
}

/* Stops the node until group_restart. */
static void stop(struct group_world *group, uint32_t node)
{
    bucket_free(group->nodes[node].bucket);
    group->nodes[node].bucket = NULL;
}

static uint32_t voters(const struct group_world *group, uint32_t node)
{
    return wal_voters(group->nodes[node].bucket->wal)->count;
}

static uint64_t events(const struct group_world *group, uint32_t node)
{
    struct bucket_stats stats;
    bucket_get_stats(group->nodes[node].bucket, &stats);
    return stats.events;
}

static void want_three(struct group_world *group, uint32_t node)
{
    struct buf nodes = {0};
    for (uint32_t i = 0; i < 3; i++)
        rec_pack_wanted_node(&nodes, &(struct rec_wanted_node){.node = i});
    group_ask(group, node, &(struct msg){.tag = TAG_wanted, .u.wanted.nodes = buf_span(&nodes)});
    buf_release(&nodes);
}

/* Bit 0 of _i loses the leader instead of the follower. Bit 1 restarts the survivor too. */
START_TEST(the_survivor_of_two_fills_an_empty_partner)
{
    struct group_world *group = group_new_of(2, MS);
    append(group, 1);
    uint32_t lost = 1 - (group_leader(group) ^ ((uint32_t)_i & 1)), survivor = 1 - lost;
    stop(group, lost);
    if ((_i & 2) != 0)
        group_restart(group, survivor, NULL);
    run(group, 5);
    ck_assert_uint_eq(group_leader(group), GROUP_NOBODY); /* silence proves no loss */
    group_restart(group, lost, mem_disk_new());
    run(group, 5);
    append(group, 2);
    ck_assert_uint_eq(voters(group, survivor), 2);
    ck_assert(group_state(group, lost).voter);
    ck_assert_uint_eq(events(group, lost), 2);
    ck_assert_uint_eq(group_state(group, lost).last_chain, group_state(group, survivor).last_chain);
    group_free(group);
}
END_TEST

/* The partner is back so soon that the leader hasn't missed it, and its heartbeats come late. */
START_TEST(a_leader_does_not_fill_a_partner_that_still_votes)
{
    struct group_world *group = group_new_of(2, MS);
    append(group, 1);
    const uint32_t survivor = group_leader(group), lost = 1 - survivor;
    group_restart(group, lost, mem_disk_new());
    group->nodes[lost].loses_ticks = true;
    group_append(group, survivor, 2, 100);
    run(group, 3);
    ck_assert_uint_eq(group_leader(group), GROUP_NOBODY);
    group->nodes[lost].loses_ticks = false;
    run(group, 5);
    append(group, 3);
    ck_assert(group_state(group, lost).voter);
    ck_assert_uint_eq(events(group, lost), 3);
    group_free(group);
}
END_TEST

START_TEST(the_survivor_of_two_replaces_an_old_copy)
{
    struct group_world *group = group_new_of(2, MS);
    uint32_t lost = 1 - group_leader(group);
    append(group, 1);
    struct mem_disk *copy = mem_disk_copy(group->nodes[lost].mem);
    append(group, 2);
    stop(group, lost);
    run(group, 5);
    group_restart(group, lost, copy);
    run(group, 10);
    append(group, 3);
    ck_assert(group_state(group, lost).voter);
    ck_assert_uint_eq(events(group, lost), 3);
    group_free(group);
}
END_TEST

/* Node 0 comes back with a disk that was replaced before, when node 1's has been replaced, too.
 * Another disk that has entries proves no loss, because the survivor's own log may be the outdated
 * one. */
START_TEST(a_partner_with_entries_is_never_given_up)
{
    struct group_world *group = group_new_of(2, MS);
    append(group, 1);
    struct mem_disk *first = mem_disk_copy(group->nodes[0].mem);
    for (uint32_t node = 0; node < 2; node++) {
        group_restart(group, node, mem_disk_new());
        run(group, 5);
        append(group, 2 + node);
    }
    stop(group, 0);
    run(group, 3);
    group_restart(group, 0, first);
    run(group, 10);
    ck_assert_uint_eq(group_leader(group), GROUP_NOBODY);
    ck_assert_uint_eq(events(group, 1), 3);
    group_free(group);
}
END_TEST

/* The partner is cut off just before a third replica becomes a voter. If the leader and the third
 * committed an append, the partner would drop it when it finds the leader's disk empty.
 * Bit 0: the other order of the voters. Bit 1: the partner comes back empty. */
START_TEST(a_third_voter_commits_nothing_before_both_know_of_it)
{
    struct group_world *group = group_new_of(2, MS);
    append(group, 1);
    uint32_t leader = group_leader(group), partner = 1 - leader;
    if ((_i & 1) != 0) {
        raft_transfer(group->nodes[leader].bucket->raft, partner);
        run(group, 2);
        partner = leader;
        leader = group_leader(group);
        ck_assert_uint_ne(leader, partner);
    }
    stop(group, partner);
    group->nodes[2].listed = true;
    group_restart(group, 2, NULL);
    want_three(group, 2);
    want_three(group, leader);
    group_run(group, 500 * MS, MS);
    ck_assert_uint_eq(voters(group, leader), 3);
    uint64_t commit_idx = group_state(group, leader).commit_idx;
    group_append(group, leader, 2, 100);
    run(group, 3);
    group_restart(group, leader, NULL);
    want_three(group, leader);
    run(group, 5);
    ck_assert_uint_le(group_state(group, leader).commit_idx, commit_idx);
    ck_assert_uint_eq(voters(group, 2), 2);

    group_restart(group, partner, (_i & 2) != 0 ? mem_disk_new() : NULL);
    run(group, 5);
    append(group, 3);
    ck_assert(group_state(group, 2).voter);
    ck_assert(group_state(group, partner).voter);
    ck_assert_uint_eq(events(group, 2), 3);
    group_free(group);
}
END_TEST

/* The partner has the entry that adds the third voter, the third doesn't, and the leader is
 * gone. */
START_TEST(the_partner_completes_the_step_to_three)
{
    struct group_world *group = group_new_of(2, 5 * MS);
    append(group, 1);
    uint32_t leader = group_leader(group), partner = 1 - leader;
    group->nodes[2].listed = true;
    group_restart(group, 2, NULL);
    for (uint32_t node = 0; node < 3; node++)
        want_three(group, node);
    for (int ms = 0; ms < 5000 && voters(group, partner) < 3; ms++)
        group_run(group, MS, MS);
    stop(group, leader);
    run(group, 5);
    ck_assert_uint_eq(group_leader(group), partner);
    append(group, 2);
    group_free(group);
}
END_TEST

/* If there are three or more replicas, the lost ones may have committed entries without the
 * survivor. Its files can still be backed up: once the quorum counts as lost, a backup point of
 * zeros says that no committed point is to be expected. */
START_TEST(a_minority_never_goes_on_but_offers_its_files)
{
    struct group_world *group = group_new_of((uint32_t)_i, MS);
    struct backup_point point;
    append(group, 1);
    for (uint32_t node = 1; node < (uint32_t)_i; node++)
        group_restart(group, node, mem_disk_new());
    run(group, 3);
    ck_assert(!bucket_get_backup_point(group->nodes[0].bucket, &point));
    run(group, 5); /* sooner than stale reads begin */
    ck_assert_uint_eq(group_leader(group), GROUP_NOBODY);
    for (uint32_t node = 0; node < 2; node++) {
        ck_assert(bucket_get_backup_point(group->nodes[node].bucket, &point));
        ck_assert(point.by_ns == 0 && point.idx == 0);
    }
    group_free(group);
}
END_TEST

int main(void)
{
    TCase *tc = tcase_create("pair");
    tcase_set_timeout(tc, 60);
    SLOW(tcase_add_loop_test(tc, the_survivor_of_two_fills_an_empty_partner, 0, 4));
    tcase_add_test(tc, a_leader_does_not_fill_a_partner_that_still_votes);
    tcase_add_test(tc, the_survivor_of_two_replaces_an_old_copy);
    tcase_add_test(tc, a_partner_with_entries_is_never_given_up);
    SLOW(tcase_add_loop_test(tc, a_third_voter_commits_nothing_before_both_know_of_it, 0, 4));
    tcase_add_test(tc, the_partner_completes_the_step_to_three);
    SLOW(tcase_add_loop_test(tc, a_minority_never_goes_on_but_offers_its_files, 3, 6));
    return run_case(tc);
}
