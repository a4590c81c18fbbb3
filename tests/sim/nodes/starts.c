/* Part of the simulator of whole nodes: machines that return with an empty directory to a store
 * that has events, and the faults that they meet. empty.c starts such a node.
 *
 * The store begins on its *founders*, and may grow by further nodes during the storm. After the
 * storm and any split, some machines are *emptied* at once, in one of the ways of enum loss. They
 * start in any order, while their peers are empty too, or members, or silent. A node that stops
 * waiting may lose sight of all members at that moment, which is an *ambush*.
 *
 * No emptied node may begin a second log of a bucket. The one exception is the *open case*: neither
 * an archive nor cluster.bootstrap guards the store, and no member has reached the node in time.
 * The run ends there, and passes. In all other runs the store must serve again, and the clients'
 * oracle finds any event that is lost, or whose version was acknowledged twice.
 *
 * The simulator has no files and no roll call. So unused and foreign directories, edited files, and
 * a cluster that has grown from a single node are left to tests/promises. PICK draws one of its
 * arguments, and chances are in millionths. */
#include "tests/sim/nodes/world.h"

#define STARTS_CHANCE   100000U
#define DEFAULT_BUCKETS 4U
/* A node has had the time to act on a member's frame. */
#define HEARD_NS  (300 * MS)
#define SETTLE_NS (300 * SECOND) /* A node that has often restarted leads after four minutes. */
#define CALM_NS   (6 * SECOND)

typedef bool machine_test(const struct machine *machine);

static void retire_founders(struct world *world);
static void note_births(struct world *world);
static uint32_t draw_emptied(struct world *world);
static void disturb(struct world *world);
static void silence_members(void *ctx, uint64_t unused);
static void ask(struct world *world, enum node_change change, uint32_t node);
static void await_all(struct world *world, machine_test *test, const char *failure);
static machine_test is_settled, has_left, has_store;

/* The draws have a generator of their own, so that they don't change the seeds without them. */
void starts_draw(struct world *world)
{
    const struct options *options = &world->options;
    struct starts *starts = &world->starts;
    struct prng prng = {.state = ~options->seed};
    bool is_drawn = prng_chance(&prng, STARTS_CHANCE) && options->plant == 0 &&
                    memchr(options->with, true, sizeof options->with) == NULL &&
                    memchr(world->lasting, true, sizeof world->lasting) == NULL;
    is_drawn |= options->with[FAULT_EMPTY_START];
    if (!is_drawn || options->without[FAULT_EMPTY_START])
        return;
    world->faults[FAULT_EMPTY_START] = true;
    /* A bucket survives the loss of data on one node only. */
    memset(world->lasting, false, sizeof world->lasting);
    world->faults[FAULT_LOST_DISK] = world->faults[FAULT_FLIPPED_BIT] = false;
    world->faults[FAULT_SPLIT] |= prng_chance(&prng, 300000) && !options->without[FAULT_SPLIT];

    starts->loss = (enum loss)PICK(&prng, LOSS_OF_ONE, LOSS_OF_FOUNDERS, LOSS_OF_FOUNDERS,
                                   LOSS_OF_MOUNTS, LOSS_OF_MOUNTS);
    const uint64_t founders = starts->loss == LOSS_OF_MOUNTS ? PICK(&prng, 1, 3, 3, 3, 5)
                              : starts->loss == LOSS_OF_ONE  ? PICK(&prng, 3, 3, 5)
                                                             : PICK(&prng, 2, 3, 3);
    starts->joiners = starts->loss == LOSS_OF_FOUNDERS ? 3
                      : founders == 3                  ? (uint32_t)PICK(&prng, 0, 1, 3)
                                                       : 0;
    world->node_count = (uint32_t)founders + starts->joiners;
    starts->has_archive = prng_chance(&prng, 500000);
}

void starts_run(struct world *world)
{
    struct starts *starts = &world->starts;
    struct disk_content disks[ORACLE_NODES_MAX];
    await_all(world, is_settled, "doesn't settle before the loss");
    if (starts->loss == LOSS_OF_FOUNDERS)
        retire_founders(world);
    if (world_has_ended(world))
        return;
    note_births(world);
    starts->forbids_bootstrap = prng_chance(&world->prng, 500000);
    starts->omits_count = prng_chance(&world->prng, 300000);
    starts->is_archive_silent = prng_chance(&world->prng, 500000);
    starts->emptied = draw_emptied(world);
    trace_line(&world->trace, "fault: the nodes %#x are emptied; archive: %d, bootstrap: %d",
               starts->emptied, starts->has_archive, !starts->forbids_bootstrap);
    for (uint32_t node = 0; node < world->node_count; node++) {
        struct machine *machine = &world->machines[node];
        const uint64_t down_ns_max = PICK(&world->prng, MS, SECOND, 3 * SECOND);
        if (starts->omits_count)
            machine->first_bucket_count = DEFAULT_BUCKETS;
        if (starts_is_emptied(starts, node))
            disks[node] = machine_replace(machine, prng_below(&world->prng, down_ns_max));
    }
    world->totals.losses++;
    disturb(world);
    for (uint32_t node = 0; node < world->node_count && starts->loss == LOSS_OF_MOUNTS; node++) {
        if (starts_is_emptied(starts, node))
            machine_mount(&world->machines[node], &disks[node], prng_below(&world->prng, SECOND));
    }
    await_all(world, has_store, "still waits, although it reaches the members");
    for (uint32_t node = 0; node < starts_founders(world) && starts->loss == LOSS_OF_FOUNDERS;
         node++)
        ask(world, NODE_KEEP, node);
    await_all(world, is_settled, "doesn't settle after the loss");
    world_pass(world, CALM_NS);
}

void starts_on_birth(struct machine *machine)
{
    struct world *world = machine->world;
    if (world->starts.may_ambush && prng_chance(&world->prng, 500000))
        sched_after(&world->sched, prng_below(&world->prng, PICK(&world->prng, MS, 500 * MS)),
                    silence_members, world, 0);
}

void starts_on_frame(const struct machine *from, struct process *to)
{
    const struct world *world = from->world;
    if (to->heard_ns == 0 && !starts_is_emptied(&world->starts, from->index))
        to->heard_ns = world->sched.now_ns;
}

void starts_judge_replica(const struct replica *replica)
{
    const struct machine *machine = replica->machine;
    struct world *world = machine->world;
    struct starts *starts = &world->starts;
    if (!starts_is_emptied(starts, machine->index) || world_has_ended(world))
        return;
    const uint64_t birth = fences_birth(&replica->process);
    if (birth == 0 || birth == starts->births[replica->bucket])
        return;
    const uint64_t heard_ns = machine->process != NULL ? machine->process->heard_ns : 0;
    if (starts->has_archive || starts->forbids_bootstrap)
        trace_fail(&world->trace, "%s begins a second log in a guarded store",
                   replica->process.name);
    else if (heard_ns != 0 && heard_ns + HEARD_NS < world->sched.now_ns)
        trace_fail(&world->trace, "%s begins a second log beside a member", replica->process.name);
    else
        world->totals.open_cases = 1;
}

/* Moves all replicas to the nodes that have joined. The founders stay in the list, and run on. */
static void retire_founders(struct world *world)
{
    for (uint32_t node = 0; node < starts_founders(world); node++)
        ask(world, NODE_REMOVE, node);
    await_all(world, has_left, "is removed, but keeps a replica");
}

static void note_births(struct world *world)
{
    for (uint32_t node = 0; node < world->node_count; node++) {
        const struct machine *machine = &world->machines[node];
        for (uint32_t i = 0; i < machine->bucket_count; i++) {
            const uint64_t birth = fences_birth(&machine->replicas[i].process);
            if (birth != 0)
                world->starts.births[i] = birth;
        }
    }
}

/* Returns a bit for each node. */
static uint32_t draw_emptied(struct world *world)
{
    const uint32_t all = (1U << world->node_count) - 1;
    const uint32_t founders = (1U << starts_founders(world)) - 1;
    const uint32_t one = 1U << prng_below(&world->prng, world->node_count);
    /* A node that joins again displaces its old directory, which then can't come back. */
    const uint32_t most = all == one || all != founders ? founders : all & ~one;
    if (world->starts.loss == LOSS_OF_MOUNTS)
        return (uint32_t)PICK(&world->prng, all, most, most);
    return world->starts.loss == LOSS_OF_ONE ? one : founders;
}

/* Lets the emptied nodes start in a calm, or beside silent members, ambushes and other faults. */
static void disturb(struct world *world)
{
    struct prng *prng = &world->prng;
    const bool is_calm = prng_chance(prng, 300000);
    world->starts.may_ambush = !is_calm;
    if (!is_calm && prng_chance(prng, 400000))
        silence_members(world, 0);
    for (uint64_t rounds = prng_range(prng, 2, 5); rounds > 0; rounds--) {
        const enum fault_class fault = (enum fault_class)prng_below(prng, FAULT_HUNG_READS);
        world_pass(world, prng_below(prng, 4 * SECOND));
        if (!is_calm && world->faults[fault] && !world_has_ended(world))
            (void)faults_strike(world, fault, (uint32_t)prng_below(prng, world->node_count));
        world_pass(world, prng_below(prng, 2 * SECOND));
        faults_heal(world);
    }
    world->starts.may_ambush = false;
}

/* Cuts all links between the emptied nodes and the others, until the next healing. */
static void silence_members(void *ctx, uint64_t unused)
{
    struct world *world = ctx;
    const struct starts *starts = &world->starts;
    (void)unused;
    if (!starts->may_ambush)
        return;
    trace_line(&world->trace, "fault: the members fall silent");
    for (uint32_t a = 0; a < world->node_count; a++) {
        for (uint32_t b = 0; b < world->node_count; b++)
            world->paths[a][b].is_cut |=
                starts_is_emptied(starts, a) != starts_is_emptied(starts, b);
    }
}

/* The operator asks at the last node, which no such command concerns. */
static void ask(struct world *world, enum node_change change, uint32_t node)
{
    const struct machine *machine = &world->machines[world->node_count - 1];
    while (machine->process == NULL && !world_has_ended(world))
        world_pass(world, 100 * MS);
    if (world_has_ended(world))
        return;
    netd_on_growth(&machine->process->netd,
                   &(struct msg){.tag = TAG_change_req,
                                 .u.change_req = {.req_id = 1, .change = change, .node = node}});
    process_wake(machine->process);
}

/* Lets time pass until all machines pass the test at once. */
static void await_all(struct world *world, machine_test *test, const char *failure)
{
    const uint64_t until_ns = world->sched.now_ns + SETTLE_NS;
    for (uint32_t node = 0; node < world->node_count && !world_has_ended(world);) {
        if (test(&world->machines[node])) {
            node++;
        } else if (world->sched.now_ns < until_ns) {
            world_pass(world, 500 * MS);
            node = 0;
        } else {
            trace_fail(&world->trace, "n%u %s", node, failure);
        }
    }
}

/* The node's status has no problem, and it sees all replicas vote and none move. */
static bool is_settled(const struct machine *machine)
{
    struct msg_report_reply report;
    if (machine->is_empty || machine->process == NULL)
        return false;
    cluster_get_report(machine->process->netd.services.cluster, &report);
    return report.problems.len == 0 && report.moving.len == 0 && report.settles == 0;
}

static bool has_left(const struct machine *machine)
{
    bool has_replica = false;
    for (uint32_t i = 0; i < machine->bucket_count; i++)
        has_replica |= machine->replicas[i].is_placed;
    return is_settled(machine) &&
           (!has_replica || machine->index >= starts_founders(machine->world));
}

static bool has_store(const struct machine *machine)
{
    return !machine->is_empty && !machine->is_off;
}
