/* Draws and injects the faults of one seed in the simulator of whole nodes. A run begins with a
 * storm: up to 24 short faults at random nodes, with a repair of all links and disks now and then.
 * If the seed splits its buckets (Raft groups, each a process on a node) into more, that split must
 * end next. A calm follows, and then any lasting faults or overloads that the seed has drawn
 * (lasting.c), each with another calm.
 *
 * The code relies on the order of enum fault_class, which is that of fault_names. Classes before
 * slow-link occur in storms, those from hung-disk to corrupt can last, and the three after split
 * come only with one.
 *
 * `world->faults` has the classes that may strike briefly, and `world->lasting` those that get a
 * long phase. The options `with` and `without` force a class on or off. netd is a node's network
 * process. PICK draws one of its arguments, and chances are in millionths. */
#include "tests/sim/nodes/world.h"

/* A calm lasts until the last process of a storm is back, and has caught up. */
#define CALM_NS     (6 * SECOND)
#define DOWN_NS_MAX (2 * SECOND)
/* A cut link often lasts long enough for nodes to set up a detour through a third one, so that the
 * next strikes meet one. */
#define HALF_ALIVE_NS_MAX (5 * SECOND)
#define FAST_BYTES_PER_S  125000000U
/* The chances, in millionths, that a seed has a certain lasting fault, a certain overload, or a
 * split. Overloads take long to simulate. */
#define LASTING_CHANCE  30000U
#define OVERLOAD_CHANCE 2000U
#define SPLIT_CHANCE    150000U

const char *const fault_names[FAULT_CLASSES] = {
    "kill-bucket", "kill-netd",  "power-cut",   "partition",   "hung-disk", "slow-disk",
    "cut-link",    "hung-reads", "small-mtu",   "slow-link",   "hot-key",   "many-appends",
    "cold-loads",  "busy-group", "all-pages",   "large-event", "corrupt",   "split",
    "full-disk",   "lost-disk",  "flipped-bit", "empty-start"};

static void draw_split(struct world *world);
static void storm(struct world *world);

void faults_draw(struct world *world)
{
    const struct options *options = &world->options;
    for (unsigned i = 0; i < FAULT_SPLIT; i++) {
        const bool is_drawn = prng_chance(&world->prng, 600000) && i < FAULT_SLOW_LINK;
        const bool lasts =
            prng_chance(&world->prng, i < FAULT_SLOW_LINK ? LASTING_CHANCE : OVERLOAD_CHANCE);
        world->faults[i] = (is_drawn || options->with[i]) && !options->without[i];
        world->lasting[i] = i >= FAULT_HUNG_DISK && (lasts || options->with[i]) &&
                            !options->without[i] && (i < FAULT_SLOW_LINK || !options->has_workers);
        if (world->lasting[i] && i != FAULT_HOT_KEY && i != FAULT_COLD_LOADS)
            world->node_count = (uint32_t)max_u64(world->node_count, 3);
    }
    /* Some reads must leave their node. */
    if (world->lasting[FAULT_SLOW_LINK] || world->lasting[FAULT_ALL_PAGES]) {
        world->node_count = 5;
        world->bucket_count = FIRST_BUCKETS_MAX;
    }
    draw_split(world);
    starts_draw(world);
    faults_heal(world);
}

/* The lasting faults are sized for the first buckets, so a seed with one draws no split. */
static void draw_split(struct world *world)
{
    const struct options *options = &world->options;
    bool splits = prng_chance(&world->prng, SPLIT_CHANCE) &&
                  memchr(world->lasting, true, sizeof world->lasting) == NULL;
    for (unsigned i = FAULT_SPLIT; i < FAULT_EMPTY_START; i++) {
        splits |= options->with[i];
        world->faults[i] =
            (prng_chance(&world->prng, 600000) || options->with[i]) && !options->without[i];
    }
    world->faults[FAULT_SPLIT] = splits && !options->without[FAULT_SPLIT];
}

/* `is_stormy` makes some attempts to connect time out. A split's steps draw faults of their own
 * (ambushes), which go on for a while after the storm. A calm split begins only after the
 * faults. */
void faults_run(struct world *world)
{
    world->is_stormy = world->faults[FAULT_CUT_LINK];
    storm(world);
    for (; splits_want_faults(world); faults_heal(world))
        world_pass(world, prng_below(&world->prng, 2 * DOWN_NS_MAX));
    world->is_stormy = world->splits.may_ambush = false;
    if (world->splits.is_calm)
        world_pass(world, CALM_NS);
    if (world->faults[FAULT_SPLIT])
        splits_await_end(world);
    world_pass(world, CALM_NS);
    if (world->faults[FAULT_EMPTY_START])
        starts_run(world);
    world_expect_deliveries(world);
    for (unsigned fault = FAULT_HUNG_DISK; fault < FAULT_SPLIT; fault++) {
        if (!world->lasting[fault] || world->trace.failed)
            continue;
        lasting_run(world, (enum fault_class)fault);
        faults_heal(world);
        world_pass(world, CALM_NS);
    }
}

static void storm(struct world *world)
{
    struct prng *prng = &world->prng;
    world_pass(world, prng_below(prng, 4 * SECOND));
    for (uint64_t strikes = prng_range(prng, 4, 24); strikes > 0; strikes--) {
        const enum fault_class fault = (enum fault_class)prng_below(prng, FAULT_SLOW_LINK);
        if (world->faults[fault])
            world_pass(world,
                       faults_strike(world, fault, (uint32_t)prng_below(prng, world->node_count)));
        world_pass(world, prng_below(prng, PICK(prng, 10 * MS, 300 * MS, SECOND)));
        if (prng_chance(prng, 400000))
            faults_heal(world);
    }
    faults_heal(world);
}

/* Injects one fault, and returns the time that should pass before the next. Cut links and slow
 * disks stay until faults_heal. */
uint64_t faults_strike(struct world *world, enum fault_class fault, uint32_t index)
{
    struct prng *prng = &world->prng;
    struct machine *machine = &world->machines[index];
    trace_line(&world->trace, "fault: %s at n%u", fault_names[fault], index);
    world->totals.kills += fault < FAULT_PARTITION;
    world->totals.cuts +=
        fault == FAULT_PARTITION || fault == FAULT_CUT_LINK || fault == FAULT_SMALL_MTU;
    world->totals.stalls +=
        fault == FAULT_HUNG_DISK || fault == FAULT_SLOW_DISK || fault == FAULT_HUNG_READS;
    if (fault == FAULT_KILL_BUCKET) {
        const uint32_t slot = (uint32_t)prng_below(prng, machine_slots(machine));
        node_die(&machine_replica(machine, slot)->process, NODE_KILLED);
    } else if (fault == FAULT_KILL_NETD) {
        machine_kill_netd(machine, prng_range(prng, 5 * MS, 200 * MS));
    } else if (fault == FAULT_POWER_CUT) {
        machine_cut_power(machine, prng_range(prng, 100 * MS, DOWN_NS_MAX));
    } else if (fault == FAULT_CUT_LINK) {
        faults_cut_link(world, index);
        return prng_below(prng, HALF_ALIVE_NS_MAX);
    } else if (fault == FAULT_SMALL_MTU) {
        faults_lower_mtu(world, index, (uint32_t)prng_below(prng, world->node_count));
        return prng_below(prng, 2 * HALF_ALIVE_NS_MAX);
    } else if (fault != FAULT_PARTITION) {
        faults_break_disk(world, fault, index, prng_below(prng, DOWN_NS_MAX));
        return prng_below(prng, DOWN_NS_MAX);
    } else {
        for (uint32_t other = 0; other < world->node_count; other++)
            world->paths[index][other].is_cut = world->paths[other][index].is_cut = true;
    }
    return 0;
}

void faults_break_disk(struct world *world, enum fault_class fault, uint32_t node, uint64_t hang_ns)
{
    const struct machine *machine = &world->machines[node];
    for (uint32_t i = 0; i < machine_slots(machine); i++) {
        struct node_faults *disk = &machine_replica(machine, i)->process.faults;
        if (fault == FAULT_HUNG_DISK) {
            disk->hangs_until_ns = world->sched.now_ns + hang_ns;
        } else if (fault == FAULT_HUNG_READS) {
            disk->reads_hang_until_ns = world->sched.now_ns + hang_ns;
            disk->cold_read_ns = disk->latency_ns_max;
            disk->threads = NODE_JOBS_MAX; /* a real process keeps some for each kind of job */
        } else {
            disk->sync_ns_min = disk->sync_ns_max = 2 * SECOND;
        }
    }
}

void faults_cut_link(struct world *world, uint32_t node)
{
    const uint32_t count = world->node_count;
    const uint32_t other =
        (node + 1 + (uint32_t)prng_below(&world->prng, max_u64(count - 1, 1))) % count;
    trace_line(&world->trace, "the link from n%u to n%u is cut", node, other);
    world->paths[node][other].is_cut = true;
    world->paths[other][node].is_cut |= prng_chance(&world->prng, 500000);
}

void faults_lower_mtu(struct world *world, uint32_t from, uint32_t to)
{
    trace_line(&world->trace, "the link from n%u to n%u loses large frames", from, to);
    world->paths[from][to].has_small_mtu = true;
    world->paths[to][from].has_small_mtu |= prng_chance(&world->prng, 500000);
}

void faults_heal(struct world *world)
{
    for (uint32_t a = 0; a < world->node_count; a++) {
        for (uint32_t b = 0; b < world->node_count; b++)
            world->paths[a][b] = (struct path){.bytes_per_s = FAST_BYTES_PER_S};
        struct machine *machine = &world->machines[a];
        for (uint32_t i = 0; i < machine_slots(machine); i++)
            machine_replica(machine, i)->process.faults = HEALTHY_DISK;
        machine_set_disk_full(machine, false);
    }
}
