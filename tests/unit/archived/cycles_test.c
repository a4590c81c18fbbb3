/* Tests the cycles and the graceful stop of archived, the process that copies logs to object
 * storage. It runs on node 0 of three, with one bucket (a Raft group with one log), in virtual
 * time. The test plays the node's other processes, the supervisor and netd.
 *
 * A *cycle* takes a consistent *cut*, named by a position in the global order, and posts it as news
 * for the bucket's uploads. The interval is an hour, so any earlier cut has a special cause. A
 * stopping node takes a position as its target, and waits until the nodes' *notes* (their reports
 * on the archive) show a cut that reaches it. If the stop leaves no quorum, it *ends the store*,
 * and is complete only with the store's last position. The store starts at position 100 and entry
 * 50.
 *
 * `position` is what archived is told when it asks for a cut, `last_position` is that of the last
 * event in the node's own logs, and `wanted_position` is a stopping peer's target. A peer's
 * `shipped` is the cut that it has archived, and its `erased_idx` the log index up to which it has
 * compacted erased content. It is blocked if the archive has another history, and split if the
 * nodes use different storages or keys. It has no note just after its start. A leader of NODES
 * means none. */
#include "archived/core/cycles.h"
#include "tests/unit/run.h"

#define NODES       3U
#define INTERVAL_MS 3600000

struct peer {
    bool is_gone, is_stopping, is_learner, has_no_note, has_no_archive, is_blocked, is_split;
    uint64_t erased_idx;
    uint64_t shipped, stop_cut; /* the positions in the node's note; 0 means none */
};

struct bench {
    struct dispatch dispatch;
    struct cycles cycles;
    int64_t now_ms;
    unsigned leader;
    struct peer nodes[NODES];
    uint64_t position, last_position, wanted_position;
    unsigned positions_asked;
};

static void begin_as(struct bench *bench, unsigned leader, bool is_staged)
{
    *bench = (struct bench){.now_ms = 1, .leader = leader, .position = 100, .last_position = 100};
    dispatch_init(&bench->dispatch, 1, INTERVAL_MS);
    cycles_init(&bench->cycles, &(struct cycles_config){1, INTERVAL_MS, 1000, is_staged},
                &bench->dispatch, 1);
}

static void begin(struct bench *bench, unsigned leader)
{
    begin_as(bench, leader, false);
}

static void end(struct bench *bench)
{
    cycles_release(&bench->cycles);
    dispatch_release(&bench->dispatch);
}

static void answer_points(struct bench *bench)
{
    struct buf points = {0};
    if (bench->leader == 0)
        rec_pack_archive_point(
            &points, &(struct rec_archive_point){.idx = 50,
                                                 .confirmed_ms = (uint64_t)bench->now_ms,
                                                 .erased_idx = bench->nodes[0].erased_idx});
    const struct msg_archive_reply reply = {.points = buf_span(&points),
                                            .is_stopping = bench->nodes[0].is_stopping,
                                            .wanted_position = bench->wanted_position,
                                            .last_position = bench->last_position};
    cycles_on_points(&bench->cycles, &reply, bench->now_ms);
    buf_release(&points);
}

static void pack_node(const struct peer *peer, unsigned number, struct buf *nodes)
{
    struct buf buckets = {0};
    struct buf stop = {0};
    struct buf checks = {0};
    struct buf note = {0};
    rec_pack_archive_checks(&checks, &(struct rec_archive_checks){.is_split = peer->is_split});
    if (peer->shipped != 0)
        rec_pack_shipped_bucket(&buckets,
                                &(struct rec_shipped_bucket){
                                    .state = peer->is_blocked ? ARCHIVE_BLOCKED : ARCHIVE_SHIPS,
                                    .position = peer->shipped});
    if (peer->is_stopping)
        rec_pack_archive_stop(&stop, &(struct rec_archive_stop){.cut = peer->stop_cut});
    rec_pack_gossip_note(&note, &(struct rec_gossip_note){.archives = !peer->has_no_archive,
                                                          .checks = buf_span(&checks),
                                                          .buckets = buf_span(&buckets),
                                                          .stop = buf_span(&stop)});
    if (peer->has_no_note)
        buf_release(&note);
    rec_pack_report_node(nodes, &(struct rec_report_node){.node = number,
                                                          .alive = !peer->is_gone,
                                                          .note = buf_span(&note)});
    buf_release(&buckets);
    buf_release(&stop);
    buf_release(&checks);
    buf_release(&note);
}

static void answer_cluster(struct bench *bench)
{
    struct buf nodes = {0};
    struct buf replicas = {0};
    for (unsigned i = 0; i < NODES; i++) {
        const struct peer *peer = &bench->nodes[i];
        pack_node(peer, i, &nodes);
        rec_pack_report_replica(&replicas,
                                &(struct rec_report_replica){.node = i,
                                                             .alive = !peer->is_gone,
                                                             .voteless = peer->is_learner,
                                                             .leads = i == bench->leader,
                                                             .erased_idx = peer->erased_idx});
    }
    const struct msg_cluster_reply reply = {.nodes = buf_span(&nodes),
                                            .replicas = buf_span(&replicas)};
    cycles_on_cluster(&bench->cycles, &reply, bench->now_ms);
    buf_release(&nodes);
    buf_release(&replicas);
}

/* Wakes the cycles and answers their requests for `ms`. Returns whether archived would exit. */
static bool run_for(struct bench *bench, int64_t ms)
{
    struct cycles *cycles = &bench->cycles;
    cycles_on_wake(cycles, bench->now_ms);
    for (const int64_t end_ms = bench->now_ms + ms; bench->now_ms < end_ms; bench->now_ms++) {
        const enum cycle_action action = cycles_next(cycles, bench->now_ms);
        if (action == CYCLE_BEGIN)
            cycles_on_begun(cycles, true, bench->now_ms);
        if (action == CYCLE_ASK_FIRST_POINTS || action == CYCLE_ASK_SECOND_POINTS)
            answer_points(bench);
        if (action == CYCLE_ASK_CLUSTER)
            answer_cluster(bench);
        if (action == CYCLE_ASK_POSITION) {
            bench->positions_asked++;
            cycles_on_position(cycles, &(struct msg_position_reply){.position = bench->position},
                               bench->now_ms);
        }
        cycles_check_invariants(cycles);
    }
    return cycles->next == CYCLE_EXIT;
}

static bool is_complete(const struct bench *bench)
{
    return archive_stop_is_complete(&bench->cycles.stop.status, bench->last_position);
}

/* Any replica may lead next, and would upload what it has. One that is gone counts as 0. */
START_TEST(an_erasure_counts_when_all_replicas_have_compacted)
{
    struct bench bench;
    begin(&bench, 0);
    const struct bucket_news *news = &bench.dispatch.buckets[0].news;
    for (unsigned i = 0; i < NODES; i++)
        bench.nodes[i].erased_idx = i == (unsigned)_i ? 10 : 40;
    run_for(&bench, 100);
    ck_assert_uint_eq(news->erased_idx, 10);
    bench.nodes[2].is_gone = true;
    run_for(&bench, 100);
    ck_assert_uint_eq(news->erased_idx, 0);
    end(&bench);
}
END_TEST

/* A *staged* bucket is the child of a split, and isn't in service yet. */
START_TEST(a_staged_bucket_is_uploaded_each_second_without_a_cut)
{
    struct bench bench;
    begin_as(&bench, 0, true);
    const struct bucket_news *news = &bench.dispatch.buckets[0].news;
    for (unsigned i = 0; i < NODES; i++)
        bench.nodes[i].erased_idx = 40;
    run_for(&bench, 30000);
    ck_assert_uint_eq(news->cut.first_idx, 50);
    ck_assert_int_ge(news->cut.taken_ms, bench.now_ms - 1100);
    ck_assert(bench.positions_asked == 0 && news->cut.position == 0 && news->erased_idx == 0);
    end(&bench);
}
END_TEST

START_TEST(a_new_leader_takes_a_cut_without_waiting_for_the_interval)
{
    struct bench bench;
    begin(&bench, 1);
    run_for(&bench, 20000);
    bench.leader = 0;
    run_for(&bench, 20000);
    ck_assert_uint_eq(bench.positions_asked, 1);
    end(&bench);
}
END_TEST

START_TEST(a_leader_takes_a_cut_for_a_peer_that_stops)
{
    struct bench bench;
    begin(&bench, 0);
    run_for(&bench, 100);
    bench.position = 200;
    run_for(&bench, 100);
    ck_assert_uint_eq(bench.positions_asked, 1);
    bench.wanted_position = 200;
    run_for(&bench, 500);
    ck_assert_uint_eq(bench.positions_asked, 2);
    ck_assert_uint_eq(bench.dispatch.buckets[0].news.cut.position, 200);
    end(&bench);
}
END_TEST

START_TEST(a_stop_waits_for_the_buckets_of_other_leaders)
{
    struct bench bench;
    begin(&bench, 1);
    bench.nodes[0].is_stopping = true;
    bench.nodes[1].shipped = 99;
    ck_assert(!run_for(&bench, 3000) && !is_complete(&bench));
    bench.nodes[1].shipped = 100;
    bench.last_position = 150; /* the other nodes go on, and will upload that */
    ck_assert(run_for(&bench, 100) && is_complete(&bench));
    ck_assert(!bench.cycles.stop.status.ends_store);
    end(&bench);
}
END_TEST

START_TEST(the_end_of_the_store_needs_the_last_event)
{
    struct bench bench;
    begin(&bench, 1);
    bench.nodes[0].is_stopping = true;
    *(_i == 0 ? &bench.nodes[2].is_gone : &bench.nodes[2].is_stopping) = true;
    run_for(&bench, 200);
    ck_assert(bench.cycles.stop.status.ends_store);
    bench.nodes[1].shipped = 100;
    bench.position = bench.last_position = 150;
    ck_assert(!run_for(&bench, 1000) && !is_complete(&bench));
    bench.nodes[1].shipped = 150;
    ck_assert(run_for(&bench, 100) && is_complete(&bench));
    end(&bench);
}
END_TEST

START_TEST(the_last_node_goes_by_the_notes_of_those_before_it)
{
    struct bench bench;
    begin(&bench, NODES);
    bench.nodes[0].is_stopping = true;
    bench.nodes[1] = (struct peer){.is_gone = true, .shipped = 90};
    bench.nodes[2] = (struct peer){.is_gone = true, .is_stopping = true, .stop_cut = 100};
    bench.last_position = 100 + (uint64_t)_i;
    ck_assert(run_for(&bench, 200));
    ck_assert_uint_eq(bench.positions_asked, 0);
    ck_assert(is_complete(&bench) == (_i == 0));
    end(&bench);
}
END_TEST

/* Node 2 has no vote, so node 1's loss ends the quorum, and node 0's stop ends the store. The last
 * two rows are controls in which the stop waits: a node that doesn't lead needn't archive, and a
 * leader's note may still come. */
START_TEST(a_stop_does_not_wait_for_a_cut_that_cannot_come)
{
    struct bench bench;
    const struct {
        bool *fault;
        enum stop_obstacle obstacle;
        uint64_t cut;
    } rows[] = {{&bench.nodes[1].is_gone, STOP_OBSTACLE_QUORUM, 90},
                {&bench.nodes[1].has_no_archive, STOP_OBSTACLE_LEADER, 90},
                {&bench.nodes[1].is_blocked, STOP_OBSTACLE_LEADER, 90},
                {&bench.nodes[1].is_split, STOP_OBSTACLE_LEADER, 0},
                {&bench.nodes[0].has_no_archive, STOP_OBSTACLE_NONE, 90},
                {&bench.nodes[1].has_no_note, STOP_OBSTACLE_NONE, 0}};
    for (size_t i = 0; i < sizeof rows / sizeof *rows; i++) {
        const struct rec_archive_stop *status = &bench.cycles.stop.status;
        begin(&bench, 1);
        bench.nodes[0].is_stopping = bench.nodes[2].is_learner = *rows[i].fault = true;
        bench.nodes[1].shipped = 90;
        ck_assert_int_eq(run_for(&bench, 80), rows[i].obstacle != STOP_OBSTACLE_NONE);
        ck_assert(status->obstacle == rows[i].obstacle && status->cut == rows[i].cut);
        ck_assert(status->ends_store && !is_complete(&bench));
        end(&bench);
    }
}
END_TEST

/* A position of 0 is no target. 90 never reaches the last position, 100. */
START_TEST(a_stop_asks_until_it_has_a_target_and_gives_up_after_three)
{
    struct bench bench;
    begin(&bench, 1);
    bench.nodes[0].is_stopping = bench.nodes[2].is_gone = true;
    bench.position = 0;
    ck_assert(!run_for(&bench, 500));
    bench.positions_asked = 0;
    bench.position = bench.nodes[1].shipped = 90;
    ck_assert(run_for(&bench, 500) && !is_complete(&bench));
    ck_assert_uint_eq(bench.positions_asked, 3);
    end(&bench);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("archive_cycles");
    tcase_add_loop_test(tcase, an_erasure_counts_when_all_replicas_have_compacted, 0, NODES);
    tcase_add_test(tcase, a_staged_bucket_is_uploaded_each_second_without_a_cut);
    tcase_add_test(tcase, a_new_leader_takes_a_cut_without_waiting_for_the_interval);
    tcase_add_test(tcase, a_leader_takes_a_cut_for_a_peer_that_stops);
    tcase_add_test(tcase, a_stop_waits_for_the_buckets_of_other_leaders);
    tcase_add_loop_test(tcase, the_end_of_the_store_needs_the_last_event, 0, 2);
    tcase_add_loop_test(tcase, the_last_node_goes_by_the_notes_of_those_before_it, 0, 2);
    tcase_add_test(tcase, a_stop_does_not_wait_for_a_cut_that_cannot_come);
    tcase_add_test(tcase, a_stop_asks_until_it_has_a_target_and_gives_up_after_three);
    return run_case(tcase);
}
