/* A storm of deaths, a calm, and then perhaps something that is half alive for a long time. */
#include "tests/sim/nodes/world.h"

#define HALF_ALIVE_NS (15 * SECOND)
/* Until the last process of a storm is back, and has caught up. */
#define CALM_NS          (6 * SECOND)
#define DOWN_NS_MAX      (2 * SECOND)
#define FAST_BYTES_PER_S 125000000U
#define SLOW_BYTES_PER_S 1250000U
#define HOT_KEY_CLIENTS  800U
#define SLOW_READERS     200U

const char *const fault_names[FAULT_CLASSES] = {"kill-bucket", "kill-netd", "power-cut",
                                                "partition",   "hung-disk", "slow-disk",
                                                "cut-link",    "slow-link", "hot-key"};

static void strike(struct world *world, enum fault_class fault);
static void degrade(struct world *world, enum fault_class fault);
static void overload(struct world *world);
static void heal(struct world *world);

void faults_draw(struct world *world)
{
    const struct options *options = &world->options;
    for (unsigned i = 0; i < FAULT_CLASSES; i++) {
        const bool is_drawn = prng_chance(&world->prng, 600000) && i < FAULT_HUNG_DISK;
        world->faults[i] = (is_drawn || options->with[i]) && !options->without[i];
        if (world->faults[i] && i >= FAULT_HUNG_DISK && i != FAULT_HOT_KEY)
            world->node_count = (uint32_t)max_u64(world->node_count, 3);
    }
    if (world->faults[FAULT_SLOW_LINK]) { /* some reads must leave their node */
        world->node_count = ORACLE_NODES_MAX;
        world->bucket_count = BUCKETS_MAX;
    }
    heal(world);
}

void faults_run(struct world *world)
{
    struct prng *prng = &world->prng;
    world_pass(world, prng_below(prng, 4 * SECOND));
    for (uint64_t strikes = prng_range(prng, 4, 24); strikes > 0; strikes--) {
        const enum fault_class fault = (enum fault_class)prng_below(prng, FAULT_HUNG_DISK);
        if (world->faults[fault])
            strike(world, fault);
        world_pass(world, prng_below(prng, PICK(prng, 10 * MS, 300 * MS, SECOND)));
        if (prng_chance(prng, 400000))
            heal(world);
    }
    heal(world);
    world_pass(world, CALM_NS);
    for (unsigned fault = FAULT_HUNG_DISK; fault < FAULT_CLASSES; fault++) {
        if (!world->faults[fault])
            continue;
        trace_line(&world->trace, "fault: %s", fault_names[fault]);
        world->judged_since_ns = world->sched.now_ns;
        if (fault == FAULT_HOT_KEY)
            overload(world);
        else
            degrade(world, (enum fault_class)fault);
        world->judged_since_ns = 0;
        heal(world);
        world_pass(world, CALM_NS);
    }
}

static void strike(struct world *world, enum fault_class fault)
{
    struct prng *prng = &world->prng;
    const uint32_t index = (uint32_t)prng_below(prng, world->node_count);
    struct machine *machine = &world->machines[index];
    trace_line(&world->trace, "fault: %s at n%u", fault_names[fault], index);
    world->totals.kills += fault != FAULT_PARTITION;
    world->totals.cuts += fault == FAULT_PARTITION;
    if (fault == FAULT_KILL_BUCKET) {
        node_die(&machine->replicas[prng_below(prng, world->bucket_count)].process, NODE_KILLED);
    } else if (fault == FAULT_KILL_NETD) {
        machine_kill_netd(machine, prng_range(prng, 5 * MS, 200 * MS));
    } else if (fault == FAULT_POWER_CUT) {
        machine_cut_power(machine, prng_range(prng, 100 * MS, DOWN_NS_MAX));
    } else {
        for (uint32_t other = 0; other < world->node_count; other++)
            world->paths[index][other].is_cut = world->paths[other][index].is_cut = true;
    }
}

static void degrade(struct world *world, enum fault_class fault)
{
    struct prng *prng = &world->prng;
    const uint32_t count = world->node_count, a = (uint32_t)prng_below(prng, count);
    const uint32_t b = (a + 1 + (uint32_t)prng_below(prng, max_u64(count - 1, 1))) % count;
    world->crowd_until_ns = world->sched.now_ns + HALF_ALIVE_NS;
    trace_line(&world->trace, "at n%u, or on its way to n%u", a, b);
    for (uint32_t i = 0; i < world->bucket_count; i++) {
        struct node_faults *disk = &world->machines[a].replicas[i].process.faults;
        if (fault == FAULT_HUNG_DISK)
            disk->hangs_until_ns = world->crowd_until_ns;
        else if (fault == FAULT_SLOW_DISK)
            disk->sync_ns_min = disk->sync_ns_max = 2 * SECOND;
    }
    if (fault == FAULT_CUT_LINK) {
        world->paths[a][b].is_cut = true;
        world->paths[b][a].is_cut = prng_chance(prng, 500000);
    } else if (fault == FAULT_SLOW_LINK) {
        for (uint32_t other = 0; other < count; other++)
            world->paths[other][a].bytes_per_s = SLOW_BYTES_PER_S;
        roles_crowd_reads(world, a, SLOW_READERS);
    }
    world_pass(world, HALF_ALIVE_NS);
}

/* Far more clients than saturate two keys complete nearly as much as a few do. */
static void overload(struct world *world)
{
    const uint32_t clients[] = {HOT_KEY_CLIENTS / 100, HOT_KEY_CLIENTS};
    uint64_t commits[2];
    for (size_t i = 0; i < 2; i++) {
        world->crowd_commits = 0;
        world->crowd_until_ns = world->sched.now_ns + HALF_ALIVE_NS;
        roles_crowd_keys(world, clients[i]);
        world_pass(world, HALF_ALIVE_NS);
        commits[i] = world->crowd_commits;
    }
    if (commits[1] < commits[0] * 8 / 10)
        trace_fail(&world->trace, "%u clients commit %lu transactions, and %u commit %lu",
                   clients[0], commits[0], clients[1], commits[1]);
}

static void heal(struct world *world)
{
    for (uint32_t a = 0; a < world->node_count; a++) {
        for (uint32_t b = 0; b < world->node_count; b++)
            world->paths[a][b] = (struct path){.bytes_per_s = FAST_BYTES_PER_S};
        for (uint32_t i = 0; i < world->bucket_count; i++)
            world->machines[a].replicas[i].process.faults = HEALTHY_DISK;
    }
}
