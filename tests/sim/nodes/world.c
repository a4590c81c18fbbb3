/* One seed: draws a cluster, lets clients work through its faults, and waits for their end. */
#include "tests/sim/nodes/world.h"

/* An append whose client has given up is stored by then, or never. */
#define SETTLE_NS (15 * SECOND)
#define END_NS    (120 * SECOND)

static void wait_for_none(struct world *world, const uint32_t *count, const char *who);

bool world_run(struct world *world, const struct options *options)
{
    *world = (struct world){.options = *options, .prng.state = options->seed};
    world->trace = (struct trace){
        .hash = options->seed, .now_ns = &world->sched.now_ns, .print = options->trace};
    world->node_count = (uint32_t)PICK(&world->prng, 1, 3, 3, 3, 5);
    world->bucket_count = (uint32_t)PICK(&world->prng, 1, 2, 4, 4);
    world->is_linearizable = prng_chance(&world->prng, 300000);
    faults_draw(world);
    trace_line(&world->trace, "%u nodes, %u buckets, linearizable: %d", world->node_count,
               world->bucket_count, world->is_linearizable);
    oracle_init(&world->oracle, &world->trace);
    for (uint32_t i = 0; i < world->node_count; i++)
        machine_init(world, i);
    roles_begin(world);
    faults_run(world);

    world->phase = PHASE_DRAIN;
    wait_for_none(world, &world->writers, "writers");
    world_pass(world, SETTLE_NS);
    roles_audit(world);
    wait_for_none(world, &world->actors, "readers");
    world->totals.hash = world->trace.hash;
    world->totals.virtual_ns = world->sched.now_ns;
    return !world->trace.failed;
}

void world_pass(struct world *world, uint64_t ns)
{
    struct sched *sched = &world->sched;
    const uint64_t until_ns = sched->now_ns + ns;
    while (!world->trace.failed && sched->count > 0 && sched->heap[0].time_ns <= until_ns)
        sched_step(sched);
    sched->now_ns = until_ns;
}

static void wait_for_none(struct world *world, const uint32_t *count, const char *who)
{
    const uint64_t until_ns = world->sched.now_ns + END_NS;
    while (*count > 0 && !world->trace.failed && world->sched.now_ns < until_ns)
        world_pass(world, 100 * MS);
    if (*count > 0)
        trace_fail(&world->trace, "%u %s don't come to their end", *count, who);
}
