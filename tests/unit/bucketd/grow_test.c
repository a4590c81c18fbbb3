/* Tests adding and removing a bucket's replicas, with the times, limits and messages that the
 * simulator seldom or never makes. Whole bucket cores run on disks in memory, in virtual time.
 * group_new starts the nodes 0 to 2 as voters, and waits for a leader.
 *
 * want(mask) sets the target placement. A *newcomer* is a learner, which the leader fills (`feeds`)
 * before it may vote. A node is *listed* if it starts with a membership list. To *found* a log is
 * to bootstrap it, and its *birth* is its bootstrap id. A *tick* is a heartbeat, which carries the
 * leader's verdict on the receiver. A replica is *released* when it may delete its files.
 *
 * A bucket is one Raft group; `group` here is all of its replicas. group_run takes a duration and a
 * step, and `one_way_ns` is the network's delay, so 60 s cuts all links. group_append takes the
 * node, an event's number and its size. In `want_with`, `waits` says that it isn't this bucket's
 * turn to fill learners, and `bytes_per_s` limits all its learners together. */
#include "bucketd/core/bucket_internal.h"
#include "bucketd/core/log/internal.h"
#include "bucketd/core/raft/internal.h"
#include "tests/unit/bucketd/group_world.h"
#include "tests/unit/run.h"

#define MS     1000000ull
#define SECOND (1000 * MS)
#define MIB    (1ull << 20)

/* Tells one node the target placement. Bit n of a mask is node n. */
static void tell(struct group_world *group, uint32_t node, uint32_t mask, struct msg_wanted wanted)
{
    struct buf nodes = {0};
    for (uint32_t i = 0; i < GROUP_PLACES; i++) {
        if ((mask >> i & 1) != 0)
            rec_pack_wanted_node(&nodes, &(struct rec_wanted_node){.node = i});
    }
    wanted.nodes = buf_span(&nodes);
    group_ask(group, node, &(struct msg){.tag = TAG_wanted, .u.wanted = wanted});
    buf_release(&nodes);
}

static void start_listed(struct group_world *group, uint32_t node)
{
    group->nodes[node].listed = true;
    group_restart(group, node, NULL);
}

/* Starts the bucket on the nodes of the mask that lack it, and tells all running nodes the
 * placement. */
static void want_with(struct group_world *group, uint32_t mask, struct msg_wanted wanted)
{
    for (uint32_t i = 0; i < GROUP_PLACES; i++) {
        if (group->nodes[i].bucket == NULL && (mask >> i & 1) != 0)
            start_listed(group, i);
        if (group->nodes[i].bucket != NULL)
            tell(group, i, mask, wanted);
    }
}

static void want(struct group_world *group, uint32_t mask)
{
    want_with(group, mask, (struct msg_wanted){0});
}

static uint32_t voters(const struct group_world *group)
{
    uint32_t leader = group_leader(group), mask = 0;
    if (leader == GROUP_NOBODY)
        return 0;
    const struct wal_voters *list = wal_voters(group->nodes[leader].bucket->wal);
    for (uint32_t i = 0; i < list->count; i++)
        mask |= 1u << list->list[i].node;
    return mask;
}

/* Runs until the leader's voters are those of the mask, and returns how long that took. */
static uint64_t await_voters(struct group_world *group, uint32_t mask)
{
    uint64_t begin = group->now_ns;
    while (voters(group) != mask && group->now_ns - begin < 60 * SECOND)
        group_run(group, MS, MS);
    ck_assert_uint_eq(voters(group), mask);
    return group->now_ns - begin;
}

static void fill(struct group_world *group, uint64_t mib)
{
    for (uint64_t number = 0; number < 4 * mib; number++) {
        group_append(group, group_leader(group), number, MIB / 4);
        group_run(group, 10 * MS, MS);
    }
    ck_assert_uint_eq(group->answered, 4 * mib);
}

/* A sole voter takes two newcomers together, because with two voters the failure of either would
 * stop the bucket. One newcomer is filled, but gets no vote. */
START_TEST(a_single_node_leads_at_once_and_takes_two_together)
{
    struct group_world *group = group_new_of(1, MS);
    fill(group, 1);
    start_listed(group, 0);
    ck_assert_uint_lt(await_voters(group, 1), 5 * MS);
    uint64_t answered = group->answered;
    group_ask(group, 0, &(struct msg){.tag = TAG_sequence_req, .u.sequence_req.mode = READ_STRONG});
    group_run(group, MS, MS);
    ck_assert_uint_eq(group->answered, answered + 1);

    want(group, 0x3);
    group_run(group, 10 * SECOND, MS);
    ck_assert_uint_eq(voters(group), 0x1);
    ck_assert_uint_eq(group_state(group, 1).last_chain, group_state(group, 0).last_chain);
    uint64_t term = group_term(group);
    want(group, 0x7);
    ck_assert_uint_lt(await_voters(group, 0x7), SECOND);
    ck_assert_uint_eq(group_term(group), term);
    group_free(group);
}
END_TEST

/* A backup point says up to where the log can be copied. Its `by_ns` is the time up to which all
 * commits are in it, or 0 once the only voter has been silent for long. */
START_TEST(the_second_of_two_nodes_offers_a_backup_of_unknown_age)
{
    struct group_world *group = group_new_of(1, MS);
    struct backup_point point;
    fill(group, 1);
    start_listed(group, 0);
    want(group, 0x3);
    group_run(group, SECOND, MS);
    ck_assert(bucket_get_backup_point(group->nodes[1].bucket, &point) && point.by_ns > 0);
    group->one_way_ns = 60 * SECOND;
    group_run(group, 3 * SECOND, MS);
    ck_assert(!bucket_get_backup_point(group->nodes[1].bucket, &point));
    group_run(group, 10 * SECOND, MS);
    ck_assert(bucket_get_backup_point(group->nodes[1].bucket, &point) && point.by_ns == 0);
    ck_assert_uint_eq(point.chain, group_state(group, 0).last_chain);
    group_free(group);
}
END_TEST

/* A segment is sealed only when its entries are committed. The learner must not need a further
 * heartbeat to learn that, because those are 100 ms apart. */
START_TEST(a_newcomer_fills_its_segments_without_waiting_for_ticks)
{
    struct group_world *group = group_new(MS);
    for (uint64_t number = 0; number < 400; number++) {
        group_append(group, group_leader(group), number, 4096);
        group_run(group, 5 * MS, MS);
    }
    group->nodes[3].segment_bytes = 32 << 10;
    want(group, 0xf);
    ck_assert_uint_lt(await_voters(group, 0xf), SECOND);
    ck_assert_uint_gt(wal_segment(group->nodes[3].bucket->wal), 50);
    group_free(group);
}
END_TEST

/* Only a log that no older program opens may be without entries. */
START_TEST(a_newcomer_begins_without_entries)
{
    struct group_world *group = group_new(MS);
    for (int start = 0; start < 2; start++) {
        start_listed(group, 3);
        group_run(group, 3 * SECOND, MS);
        ck_assert_uint_eq(group_state(group, 3).last_idx, 0);
        ck_assert(!group_state(group, 3).damaged);
    }
    group_restart(group, 2, mem_disk_new());
    ck_assert_uint_eq(group_state(group, 2).last_idx, 1);
    group_free(group);
}
END_TEST

/* 16 of the 48 MiB are in the leader's memory, and count as the others do. `_i` is the number of
 * newcomers, and each takes 3 s at 16 MiB/s. */
START_TEST(newcomers_share_the_speed_limit)
{
    struct group_world *group = group_new(MS);
    fill(group, 48);
    uint32_t leader = group_leader(group), mask = _i == 1 ? 0xf : 0x1f;
    want_with(group, mask, (struct msg_wanted){.waits = true});
    group_run(group, 3 * SECOND, MS);
    ck_assert_uint_eq(group_state(group, 3).last_idx, 0);
    ck_assert(group_state(group, leader).feeds);
    want_with(group, mask, (struct msg_wanted){.bytes_per_s = 16 * MIB});
    uint64_t took = await_voters(group, mask), expected = (uint64_t)_i * 3 * SECOND;
    ck_assert_uint_gt(took, expected - 400 * MS);
    ck_assert_uint_lt(took, expected + 600 * MS);
    ck_assert(!group_state(group, leader).feeds);
    group_free(group);
}
END_TEST

START_TEST(a_log_that_is_all_in_memory_waits_for_its_turn)
{
    struct group_world *group = group_new(MS);
    fill(group, 2);
    want_with(group, 0xf, (struct msg_wanted){.waits = true, .bytes_per_s = MIB});
    group_run(group, SECOND, MS);
    ck_assert_uint_eq(group_state(group, 3).last_idx, 0);
    ck_assert(group_state(group, group_leader(group)).feeds);
    want_with(group, 0xf, (struct msg_wanted){.bytes_per_s = MIB});
    await_voters(group, 0xf);
    group_free(group);
}
END_TEST

/* The newcomer's first acknowledgement must not release the rest. */
START_TEST(a_log_that_is_all_in_memory_is_sent_at_the_speed_limit)
{
    struct group_world *group = group_new(MS);
    fill(group, 4);
    want_with(group, 0xf, (struct msg_wanted){.bytes_per_s = MIB});
    const uint64_t took = await_voters(group, 0xf);
    ck_assert_uint_gt(took, 2 * SECOND);
    ck_assert_uint_lt(took, 4 * SECOND);
    group_free(group);
}
END_TEST

/* 2 MiB are 8 small steps, each of which must be followed by a rest of 120 ms. Case 0 has no
 * appends, and in case 2 a voter is silent. */
START_TEST(a_copy_keeps_to_the_budget_unless_a_replica_is_missing)
{
    struct group_world *group = group_new(MS);
    fill(group, 2);
    const uint32_t leader = group_leader(group), other = (leader + 1) % GROUP_NODES;
    if (_i == 2)
        group->nodes[other].loses_ticks = true;
    group_run(group, 3 * SECOND, MS);
    group->step_cpu_ns = 10 * MS;
    want_with(group, 0xf & ~(1u << other), (struct msg_wanted){.bytes_per_s = 1024 * MIB});
    const uint64_t end_idx = group_state(group, leader).last_idx;
    uint64_t took = 0;
    for (; group_state(group, 3).last_idx < end_idx; group_run(group, MS, MS)) {
        if (_i > 0)
            budget_note_appends(&group->nodes[leader].env.core.budget);
        took += group_state(group, 3).last_idx > 0 ? MS : 0;
    }
    ck_assert_msg(_i == 1 ? took > 300 * MS : took < 50 * MS, "%llu ms", took / MS);
    group_free(group);
}
END_TEST

START_TEST(followers_learn_whether_clients_append)
{
    struct group_world *group = group_new(MS);
    const uint32_t leader = group_leader(group);
    const struct budget *budget = &group->nodes[(leader + 1) % GROUP_NODES].env.core.budget;
    ck_assert(!budget_has_appends(budget));
    group_append(group, leader, 0, 10);
    group_run(group, 10 * MS, MS);
    ck_assert(budget_has_appends(budget));
    group_run(group, SECOND, MS);
    ck_assert(!budget_has_appends(budget));
    group_free(group);
}
END_TEST

/* A bucket has at most seven voters, so one must go before the eighth node can vote. */
START_TEST(of_the_most_voters_one_goes_first)
{
    struct group_world *group = group_new(MS);
    want(group, 0x7f);
    await_voters(group, 0x7f);
    uint32_t leader = group_leader(group), mask = 0xff & ~(1u << leader);
    want(group, mask);
    await_voters(group, mask);
    group_run(group, 2 * SECOND, MS);
    ck_assert(bucket_is_released(group->nodes[leader].bucket));
    group_free(group);
}
END_TEST

START_TEST(three_voters_never_become_fewer)
{
    struct group_world *group = group_new(MS);
    want(group, 1u << group_leader(group));
    group_run(group, 10 * SECOND, MS);
    ck_assert_uint_eq(voters(group), 0x7);
    group_free(group);
}
END_TEST

/* If the leader were the only voter, it would acknowledge appends that are on one disk. Setting
 * `gives_up` makes a replica ask to be removed. */
START_TEST(the_second_of_two_voters_stays_until_a_third_votes)
{
    struct group_world *group = group_new(MS);
    uint32_t leader = group_leader(group), second = (leader + 1) % 3, lost = (leader + 2) % 3;
    uint32_t two = 1u << leader | 1u << second;
    group->nodes[lost].listed = true;
    group_restart(group, lost, mem_disk_new());
    for (uint32_t node = 0; node < GROUP_NODES; node++)
        tell(group, node, two | 0x8, (struct msg_wanted){0});
    await_voters(group, two);
    group->nodes[second].bucket->raft->gives_up = "its log can't be repaired";
    group_run(group, 10 * SECOND, MS);
    ck_assert_uint_eq(voters(group), two);
    ck_assert_uint_eq(group->nodes[second].starts, 1);
    want(group, two | 0x8);
    await_voters(group, 1u << leader | 0x8);
    group_free(group);
}
END_TEST

/* Sends the node a heartbeat from node 7 with this verdict. It echoes the node's newest heartbeat,
 * so it counts as current. */
static void judge(struct group_world *group, uint32_t node, uint64_t term, enum log_verdict verdict)
{
    const struct raft *raft = group->nodes[node].bucket->raft;
    struct msg_tick tick = {.boot = 1,
                            .number = group->now_ns,
                            .echo_boot = raft->config.boot,
                            .echo_number = raft->tick_number,
                            .term = term,
                            .verdict = verdict};
    bucket_on_peer_message(group->nodes[node].bucket, 7,
                           &(struct msg){.tag = TAG_tick, .u.tick = tick});
    group_run(group, 10 * MS, MS);
}

/* A replica leaves in two steps: JUDGED_UNWANTED makes it ask to leave, if its own placement
 * agrees, and JUDGED_DISMISSED then releases it. A verdict of an earlier term is void. */
START_TEST(a_copy_goes_only_on_current_word_and_with_its_own)
{
    struct group_world *group = group_new(MS);
    start_listed(group, 3);
    tell(group, 3, 0xf, (struct msg_wanted){0});
    group_run(group, SECOND, MS);
    uint64_t term = group_state(group, 3).term;
    judge(group, 3, term, JUDGED_UNWANTED);
    ck_assert(!group_state(group, 3).leaving);
    tell(group, 3, 0x7, (struct msg_wanted){0});
    judge(group, 3, term - 1, JUDGED_UNWANTED);
    judge(group, 3, term, JUDGED_DISMISSED); /* node 3 hasn't asked to leave */
    ck_assert(!group_state(group, 3).leaving);
    group->one_way_ns = 60 * SECOND; /* the real leader keeps out of it */
    group_run(group, 10 * MS, MS);
    judge(group, 3, term, JUDGED_UNWANTED);
    ck_assert(group_state(group, 3).leaving);
    judge(group, 3, term - 1, JUDGED_DISMISSED);
    ck_assert(!bucket_is_released(group->nodes[3].bucket));
    judge(group, 3, term, JUDGED_DISMISSED);
    ck_assert(bucket_is_released(group->nodes[3].bucket));
    group_free(group);
}
END_TEST

START_TEST(a_copy_that_still_leads_answers_what_waits_and_goes)
{
    struct group_world *group = group_new(MS);
    uint32_t leader = group_leader(group);
    uint64_t term = group_term(group);
    group->one_way_ns = 60 * SECOND;
    group_append(group, leader, 0, 100);
    group_run(group, 10 * MS, MS);
    group->nodes[leader].bucket->wal->no_room = true; /* the leader can't store the new term */
    tell(group, leader, 0xf0, (struct msg_wanted){0});
    judge(group, leader, term + 1, JUDGED_UNWANTED);
    ck_assert_int_eq(group_state(group, leader).role, ROLE_LEADER);
    ck_assert_uint_eq(group->refused, 0);
    judge(group, leader, term + 1, JUDGED_DISMISSED);
    ck_assert_uint_eq(group->refused, 1);
    ck_assert(bucket_is_released(group->nodes[leader].bucket));
    group_free(group);
}
END_TEST

/* A *guest* is a peer that neither votes nor is wanted. Guests fill the table of peers, give way to
 * wanted nodes, and are forgotten after four election timeouts of silence. */
START_TEST(guests_take_no_place_that_is_needed)
{
    struct group_world *group = group_new(MS);
    uint32_t nodes[ENV_PEERS_MAX], leader = group_leader(group);
    struct bucket *bucket = group->nodes[leader].bucket;
    for (uint32_t node = 100; node < 200; node++)
        bucket_on_peer_message(bucket, node,
                               &(struct msg){.tag = TAG_tick, .u.tick = {.boot = 1, .number = 1}});
    ck_assert_uint_eq(raft_peer_nodes(bucket->raft, nodes), ENV_PEERS_MAX);
    want(group, 0x1f);
    ck_assert_uint_lt(await_voters(group, 0x1f), SECOND);
    group_run(group, 5 * SECOND, MS);
    ck_assert_uint_eq(raft_peer_nodes(bucket->raft, nodes), 4);
    group_free(group);
}
END_TEST

/* The placements have no node, more nodes than a bucket can have, and a node that no cluster
 * has. */
START_TEST(wrong_wanted_nodes_change_nothing)
{
    struct group_world *group = group_new(MS);
    uint32_t leader = group_leader(group);
    struct buf nodes = {0};
    tell(group, leader, 0, (struct msg_wanted){0});
    tell(group, leader, 0xff, (struct msg_wanted){0});
    rec_pack_wanted_node(&nodes, &(struct rec_wanted_node){.node = NODE_COUNT_MAX});
    group_ask(group, leader, &(struct msg){.tag = TAG_wanted, .u.wanted.nodes = buf_span(&nodes)});
    ck_assert(!group->nodes[leader].bucket->raft->wanted.told);
    buf_release(&nodes);
    group_free(group);
}
END_TEST

static void lose_first_holders(struct group_world *group)
{
    for (uint32_t i = 0; i < GROUP_NODES; i++) {
        group->nodes[i].listed = false;
        group_restart(group, i, mem_disk_new());
    }
}

/* A placement shows that the bucket isn't new, so empty disks elect no leader. */
START_TEST(who_has_heard_of_a_list_never_founds)
{
    struct group_world *group = group_new(MS);
    lose_first_holders(group);
    want(group, 0x7);
    group_run(group, 10 * SECOND, MS);
    ck_assert_uint_eq(group_leader(group), GROUP_NOBODY);
    group_free(group);
}
END_TEST

/* The bucket moves to the nodes 3 to 5. While those are down, the nodes 0 to 2 lose their disks and
 * bootstrap a new log. In case 1 that log gets replicas on further nodes too, before the two meet.
 * A log has *grown* once it has such replicas. One that hasn't stops beside one that has
 * (RIVAL_ANEW), and two that have both go on (RIVAL_EQUAL). Neither is deleted, since both may have
 * acknowledged events. `leader` is a node's number + 1. */
START_TEST(no_log_gives_way_to_one_of_another_birth)
{
    struct group_world *group = group_new(MS);
    group_append(group, group_leader(group), 1, 100);
    want(group, 0x38);
    await_voters(group, 0x38);
    group_run(group, 2 * SECOND, MS);
    uint64_t disk_id = group_state(group, 3).disk_id, commit_idx = group_state(group, 3).commit_idx;
    struct bucket *away[GROUP_NODES];
    for (uint32_t i = 0; i < GROUP_NODES; i++) {
        away[i] = group->nodes[3 + i].bucket;
        group->nodes[3 + i].bucket = NULL;
    }
    lose_first_holders(group);
    await_voters(group, 0x7);
    if (_i == 1) {
        want(group, 0xc1);
        await_voters(group, 0xc1);
    }
    judge(group, group_leader(group), 1000, JUDGED_FINE); /* a later clock, a higher term */
    group_run(group, 5 * SECOND, MS);
    for (uint32_t i = 0; i < GROUP_NODES; i++) {
        group->nodes[3 + i].bucket = away[i];
        start_listed(group, 3 + i);
    }
    want(group, 0x38);
    group_run(group, 10 * SECOND, MS);
    struct replica_state real = group_state(group, 3);
    ck_assert(real.disk_id == disk_id && real.commit_idx >= commit_idx && !real.damaged);
    ck_assert(real.leader > GROUP_NODES && real.leader <= 2 * GROUP_NODES);
    ck_assert_uint_eq(real.rivalry, _i == 1 ? RIVAL_EQUAL : RIVAL_NONE);
    ck_assert_uint_eq(group_state(group, 0).rivalry, _i == 1 ? RIVAL_EQUAL : RIVAL_ANEW);
    ck_assert(!bucket_is_released(group->nodes[0].bucket));
    ck_assert(_i == 1 || (real.term > 1000 && voters(group) == 0x38));
    group_free(group);
}
END_TEST

START_TEST(the_size_of_a_copy_is_what_was_written)
{
    struct group_world *group = group_new(MS);
    uint32_t leader = group_leader(group);
    ck_assert_uint_lt(group_state(group, leader).bytes, MIB / 16);
    group_append(group, leader, 1, MIB);
    group_run(group, SECOND, MS);
    ck_assert_uint_eq(group_state(group, leader).bytes / (MIB / 16), 16);
    group_free(group);
}
END_TEST

int main(void)
{
    TCase *tc = tcase_create("grow");
    tcase_set_timeout(tc, 60);
    tcase_add_test(tc, a_single_node_leads_at_once_and_takes_two_together);
    tcase_add_test(tc, a_log_that_is_all_in_memory_waits_for_its_turn);
    tcase_add_test(tc, a_log_that_is_all_in_memory_is_sent_at_the_speed_limit);
    tcase_add_test(tc, the_second_of_two_nodes_offers_a_backup_of_unknown_age);
    tcase_add_test(tc, a_newcomer_begins_without_entries);
    tcase_add_test(tc, a_newcomer_fills_its_segments_without_waiting_for_ticks);
    if (test_stride() == 1) /* the next test takes seconds */
        tcase_add_loop_test(tc, newcomers_share_the_speed_limit, 1, 3);
    tcase_add_loop_test(tc, a_copy_keeps_to_the_budget_unless_a_replica_is_missing, 0, 3);
    tcase_add_test(tc, followers_learn_whether_clients_append);
    tcase_add_test(tc, of_the_most_voters_one_goes_first);
    tcase_add_test(tc, three_voters_never_become_fewer);
    tcase_add_test(tc, the_second_of_two_voters_stays_until_a_third_votes);
    tcase_add_test(tc, a_copy_goes_only_on_current_word_and_with_its_own);
    tcase_add_test(tc, a_copy_that_still_leads_answers_what_waits_and_goes);
    tcase_add_test(tc, guests_take_no_place_that_is_needed);
    tcase_add_test(tc, wrong_wanted_nodes_change_nothing);
    tcase_add_test(tc, who_has_heard_of_a_list_never_founds);
    SLOW(tcase_add_loop_test(tc, no_log_gives_way_to_one_of_another_birth, 0, 2));
    tcase_add_test(tc, the_size_of_a_copy_is_what_was_written);
    return run_case(tc);
}
