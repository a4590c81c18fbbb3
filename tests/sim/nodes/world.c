/* Runs one seed of the simulator of whole nodes, in virtual time. It draws a cluster, starts the
 * clients, and lets them work through the seed's faults. Then the writers must end, an audit reads
 * the whole store, the readers must reach its end, and every node's status must become free of
 * problems. The first violation is kept in world->trace, and stops the simulation.
 *
 * A bucket is a shard with its own Raft group, and `factor` is its number of replicas. The clients
 * (roles.c) judge their own replies. `actors` counts those that haven't ended, and `writers` the
 * writers among them. PICK draws one of its arguments, and chances are in millionths. */
#include "tests/sim/nodes/world.h"

/* An append whose client has given up is stored by then, or never. */
#define SETTLE_NS (15 * SECOND)
/* Consumers must get an event within this time, which is longer than a lease. */
#define DELIVERY_NS (5 * SECOND)
/* The status must be healthy within this time. A node waits up to 32 s before it uses a link again
 * that has failed repeatedly. */
#define HEALTH_NS (40 * SECOND)
#define END_NS    (120 * SECOND)

static void check_end(struct world *world);
static void wait_for_none(struct world *world, const uint32_t *count, const char *who);
static void wait_for_health(struct world *world);

bool world_run(struct world *world, const struct options *options)
{
    *world = (struct world){.options = *options, .prng.state = options->seed};
    world->trace = (struct trace){
        .hash = options->seed, .now_ns = &world->sched.now_ns, .print = options->trace};
    world->node_count = (uint32_t)PICK(&world->prng, 1, 3, 3, 3, 5);
    world->bucket_count = (uint32_t)PICK(&world->prng, 1, 2, 4, 4);
    world->is_linearizable = prng_chance(&world->prng, 300000);
    faults_draw(world);
    world->shape = (struct shape){.partition_count = PARTITIONS,
                                  .factor = (uint32_t)min_u64(world->node_count, 3),
                                  .on_replica_turn = replica_judge_turn};
    trace_line(&world->trace, "%u nodes, %u buckets, linearizable: %d", world->node_count,
               world->bucket_count, world->is_linearizable);
    oracle_init(&world->oracle, &world->trace);
    for (uint32_t i = 0; i < world->node_count; i++)
        machine_init(world, i);
    roles_begin(world);
    if (world->faults[FAULT_SPLIT])
        splits_begin(world);
    faults_run(world);
    if (world->totals.open_cases == 0)
        check_end(world);
    world->totals.rounds = world->fences.rounds;
    world->totals.hash = world->trace.hash;
    world->totals.virtual_ns = world->sched.now_ns;
    return !world->trace.failed;
}

static void check_end(struct world *world)
{
    world->phase = PHASE_DRAIN;
    wait_for_none(world, &world->writers, "writers");
    world_pass(world, SETTLE_NS);
    world_expect_deliveries(world);
    roles_audit(world);
    wait_for_none(world, &world->actors, "readers");
    wait_for_health(world);
}

void world_pass(struct world *world, uint64_t ns)
{
    struct sched *sched = &world->sched;
    const uint64_t until_ns = sched->now_ns + ns;
    while (!world_has_ended(world) && sched->count > 0 && sched->heap[0].time_ns <= until_ns)
        sched_step(sched);
    sched->now_ns = until_ns;
}

/* Fails if the consumer group has unhandled events, and its consumers have got none for DELIVERY_NS
 * and get none for another. Runs with `has_workers` have other clients, and no such group. */
void world_expect_deliveries(struct world *world)
{
    if (world_has_ended(world) || world->options.has_workers ||
        world->sched.now_ns <= world->delivered_ns + DELIVERY_NS || roles_have_handled_all(world))
        return;
    const uint64_t before_ns = world->delivered_ns;
    world_pass(world, DELIVERY_NS);
    if (world->delivered_ns == before_ns)
        trace_fail(&world->trace, "consumers sleep while their group has events");
}

static void wait_for_none(struct world *world, const uint32_t *count, const char *who)
{
    const uint64_t until_ns = world->sched.now_ns + END_NS;
    while (*count > 0 && !world->trace.failed && world->sched.now_ns < until_ns)
        world_pass(world, 100 * MS);
    if (*count > 0)
        trace_fail(&world->trace, "%u %s don't come to their end", *count, who);
}

/* Waits until no node's status has a problem. */
static void wait_for_health(struct world *world)
{
    const uint64_t until_ns = world->sched.now_ns + HEALTH_NS;
    for (uint32_t node = 0; node < world->node_count && !world->trace.failed;) {
        struct msg_report_reply report;
        struct rec_report_problem problem;
        cluster_get_report(world->machines[node].process->netd.services.cluster, &report);
        if (rec_next_report_problem(&report.problems, &problem) != ERR_OK)
            node++;
        else if (world->sched.now_ns < until_ns)
            world_pass(world, SECOND);
        else
            trace_fail(&world->trace, "in the end n%u says: %.*s", node, (int)problem.text.len,
                       (const char *)problem.text.ptr);
    }
}
