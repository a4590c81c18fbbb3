/* Runs one node's archived, the process that uploads the log to object storage, in the archive's
 * simulator. Its real state machine (archived/core/cycles.c) names one request at a time, and this
 * file replies in place of the node's supervisor. worker.c makes the uploads, and oracle.c judges.
 *
 * A *cycle* finds a *cut*, a position in the global order at which a restore can end. It asks for
 * the leader's *point* (its term and commit index), the store's position, the point again, and how
 * far each replica has compacted (its `edition`). During the faults, replies are stale or missing.
 *
 * `leads_until_ms` is INT64_MAX for the true leader. A deposed one believes until that time that it
 * leads, and after it reports no point. History 0 is the store's log, and history 1 that of a copy
 * of the store. PLANT and PLANTED turn on a deliberate mistake that the oracles must find. */
#include "tests/sim/archive/world.h"

static void carry_out(struct world *world, struct node *node, enum cycle_action action);
static void answer_points(struct world *world, struct node *node);
static void answer_cluster(struct world *world, struct node *node);

/* Makes the node lead in a new term. If its archived runs, that restarts in half of the cases. */
void node_lead(struct world *world, struct node *node)
{
    const uint64_t last = world->histories[node->history].last;
    node->point = (struct rec_archive_point){.term = ++world->term, .idx = last};
    node->leads_until_ms = INT64_MAX;
    if (node->runs && draw(world, 2) == 0)
        return;
    node_exit(node);
    node->runs = true;
    dispatch_init(&node->dispatch, 1, INTERVAL_MS);
    struct cycles_config config = {.bucket_count = 1,
                                   .interval_ms = INTERVAL_MS,
                                   .election_timeout_ms = ELECTION_MS,
                                   .is_staged = world->is_staged};
    PLANT(&config, world->planted);
    cycles_init(&node->cycles, &config, &node->dispatch, world->now_ms);
    node->cycles_ms = world->now_ms;
}

/* Begins a graceful stop, which has STOP_MS to upload the rest. With `has_company`, the other nodes
 * stop too. */
void node_stop(struct world *world, struct node *node)
{
    node->stop_until_ms = world->now_ms + STOP_MS;
    node->stop_position = world->histories[0].position;
    node->has_company = draw(world, 2) == 0;
    node->cycles_ms = world->now_ms;
    cycles_on_wake(&node->cycles, world->now_ms);
}

static void end_stop(struct world *world, struct node *node)
{
    oracle_on_stop(world, node);
    node_exit(node);
    node->leads_until_ms = world->now_ms;
    world->leader = (unsigned)draw(world, REPLICAS);
    node_lead(world, &world->nodes[world->leader]);
}

/* Ends archived. The planner's list of objects stays, and stands for the real one's cache file. */
void node_exit(struct node *node)
{
    cycles_release(&node->cycles);
    dispatch_release(&node->dispatch);
    for (unsigned i = 0; i < PLAN_SLOTS; i++) {
        listing_release(&node->workers[i].listing);
        version_page_release(&node->workers[i].versions);
        node->workers[i].is_busy = false;
    }
    node->has_shipper = false;
    node->runs = false;
    node->stop_until_ms = 0;
}

int64_t node_turn(struct world *world, struct node *node)
{
    if (!node->runs)
        return INT64_MAX;
    while (world->now_ms >= node->cycles_ms) {
        if (node->stop_until_ms != 0 &&
            (node->cycles.next == CYCLE_EXIT || world->now_ms >= node->stop_until_ms)) {
            end_stop(world, node);
            return world->now_ms;
        }
        carry_out(world, node, cycles_next(&node->cycles, world->now_ms));
        cycles_check_invariants(&node->cycles);
    }
    const int64_t worker_ms = worker_turn(world, node);
    if (!world->has_faults && node->leads_until_ms < world->now_ms - IN_FLIGHT_MS_MAX)
        node_exit(node); /* a long-deposed leader would only slow the simulation */
    return earlier(node->cycles_ms, worker_ms);
}

/* The log goes on between any two requests, and may be compacted before a cut is read. */
static void meddle(struct world *world, struct node *node)
{
    struct history *history = &world->histories[node->history];
    if (!world->has_faults || node->leads_until_ms != INT64_MAX)
        return;
    if (draw(world, node->stop_until_ms != 0 ? 50 : 2) == 0)
        log_append(world, history);
    if (node->cycles.next == CYCLE_BEGIN && world->has_deletions && node->stop_until_ms == 0 &&
        draw(world, 30) == 0) {
        log_append(world, history);
        log_compact(world, node);
        for (unsigned i = 0; i < REPLICAS && node->history == 0 && draw(world, 4) > 0; i++)
            log_compact(world, &world->nodes[i]);
    }
}

static void carry_out(struct world *world, struct node *node, enum cycle_action action)
{
    struct cycles *cycles = &node->cycles;
    const struct msg_position_reply position = {.position =
                                                    world->histories[node->history].position};
    switch (action) {
    case CYCLE_BEGIN:
        cycles_on_begun(cycles, true, world->now_ms);
        return;
    case CYCLE_ASK_FIRST_POINTS:
    case CYCLE_ASK_SECOND_POINTS:
        answer_points(world, node);
        break;
    case CYCLE_ASK_POSITION:
        cycles_on_position(cycles, world->has_faults && draw(world, 10) == 0 ? NULL : &position,
                           world->now_ms);
        break;
    case CYCLE_ASK_CLUSTER:
        answer_cluster(world, node);
        break;
    case CYCLE_WAIT:
        node->cycles_ms = cycles->due_ms;
        return;
    case CYCLE_PROBE_PREFIX:
    case CYCLE_EXIT:
        ASSERT(false);
    }
    meddle(world, node);
}

/* Replies with the point. During the faults, a leader reports what was committed an election
 * timeout ago (`confirmed_ms`), and at times an index of 0, which means that it can't tell yet. A
 * deposed leader's index stays as it was. */
static void answer_points(struct world *world, struct node *node)
{
    const struct history *history = &world->histories[node->history];
    struct rec_archive_point *point = &node->point;
    struct buf points = {0};
    if (node->leads_until_ms == INT64_MAX) {
        const int64_t sure_ms = world->now_ms - (world->has_faults ? ELECTION_MS : 0);
        while (point->idx < history->last &&
               history->entries[point->idx + 1].committed_ms <= sure_ms)
            point->idx++;
        point->confirmed_ms = (uint64_t)(PLANTED(world, PLANT_STALE_POINT) ? world->now_ms
                                         : sure_ms > 0                     ? sure_ms
                                                                           : 0);
    }
    point->erased_idx = node->edition.erased_idx;
    point->rewrites = node->edition.erased_idx + node->edition.trimmed_idx;
    struct rec_archive_point told = *point;
    if (world->has_faults && draw(world, 20) == 0)
        told.idx = 0;
    if (world->now_ms < node->leads_until_ms)
        rec_pack_archive_point(&points, &told);
    cycles_on_points(&node->cycles,
                     &(struct msg_archive_reply){.points = buf_span(&points),
                                                 .is_stopping = node->stop_until_ms != 0,
                                                 .last_position = history->position},
                     world->now_ms);
    buf_release(&points);
}

/* Packs the *note* that a node's archived gossips: how far it has uploaded, and how its stop goes.
 * The cycles read notes only during a stop. */
static void pack_note(const struct world *world, const struct node *node, bool is_own,
                      struct buf *note)
{
    struct buf buckets = {0};
    struct buf stop = {0};
    struct rec_shipped_bucket shipped = node->dispatch.buckets[0].report.bucket;
    if (PLANTED(world, PLANT_EARLY_STOP))
        shipped.position = max_u64(shipped.position, node->shipper.plan.cut.position);
    if (is_own)
        rec_pack_shipped_bucket(&buckets, &shipped);
    if (is_own || node->has_company)
        rec_pack_archive_stop(&stop, &node->cycles.stop.status);
    rec_pack_gossip_note(note, &(struct rec_gossip_note){.archives = true,
                                                         .buckets = buf_span(&buckets),
                                                         .stop = buf_span(&stop)});
    buf_release(&buckets);
    buf_release(&stop);
}

/* Replies with the cluster's status. The copy of the store is alone, so it stands for all its
 * replicas. */
static void answer_cluster(struct world *world, struct node *node)
{
    struct buf nodes = {0};
    struct buf replicas = {0};
    const bool is_alone = node->history != 0 || PLANTED(world, PLANT_OWN_ERASED);
    for (unsigned i = 0; i < REPLICAS; i++) {
        const bool is_alive = !world->has_faults || draw(world, 20) > 0;
        const struct node *other = is_alone ? node : &world->nodes[i];
        struct buf note = {0};
        if (node->stop_until_ms != 0)
            pack_note(world, node, node == &world->nodes[i], &note);
        else
            rec_pack_gossip_note(&note, &(struct rec_gossip_note){0});
        rec_pack_report_node(&nodes, &(struct rec_report_node){
                                         .node = i, .alive = is_alive, .note = buf_span(&note)});
        buf_release(&note);
        rec_pack_report_replica(
            &replicas, &(struct rec_report_replica){
                           .node = i, .alive = is_alive, .erased_idx = other->edition.erased_idx});
    }
    const struct msg_cluster_reply reply = {.node = (uint64_t)(node - world->nodes),
                                            .nodes = buf_span(&nodes),
                                            .replicas = buf_span(&replicas)};
    cycles_on_cluster(&node->cycles, world->has_faults && draw(world, 20) == 0 ? NULL : &reply,
                      world->now_ms);
    buf_release(&nodes);
    buf_release(&replicas);
}
