/* Part of the simulator of whole nodes: an operator who gives the store more buckets, and faults
 * that aim at the steps of that split.
 *
 * The operator asks at any node until the store has the wanted count, and may cancel a plan or two
 * on the way. The fence, in which the old buckets take no writes before the switch, lasts only
 * milliseconds, so the run's period of random faults (the storm) would rarely hit one. Each step of
 * the protocol therefore draws a fault of its own, an *ambush*, also for a while after the storm.
 *
 * Once the faults have ended, the split must end. Only the operator or a broken disk may cancel a
 * plan. In a *calm* run the operator begins only after the faults, and the clients that probe for
 * progress must get on through the switch. PICK chooses among its values, and chances are per
 * million.
 *
 * A *plan* describes the split, and its revision rises with each change. The new buckets (children)
 * run as *staged* replicas until the switch. A *round* is one attempt to fence and switch. The
 * probes are judged while `judged_since_ns` isn't 0. *Leftovers* are the files of replaced buckets
 * or of cancelled children. */
#include <stdio.h>

#include "tests/sim/nodes/world.h"

/* The pause after failed rounds grows to about a minute. */
#define END_NS            (150 * SECOND)
#define AMBUSH_UNTIL_NS   (50 * SECOND)
#define ELECTION_NS       (3 * SECOND)
#define STALL_NS_MAX      (3 * SECOND)
#define FLIP_MARGIN_BYTES (8U << 10)

static void operate(void *ctx, uint64_t unused);
static void ask(struct world *world, enum node_change change, uint64_t count);
static bool has_ended(const struct world *world);
static void lay_ambush(struct machine *machine, uint64_t within_ns);
static void ambush(void *ctx, uint64_t node);
static void break_disk(struct machine *machine);
static void flip_bit(struct machine *machine);

void splits_begin(struct world *world)
{
    struct splits *splits = &world->splits;
    struct prng *prng = &world->prng;
    splits->wanted = (uint32_t)min_u64(world->bucket_count << PICK(prng, 1, 2, 3), BUCKETS_MAX);
    splits->cancels = (uint32_t)PICK(prng, 0, 0, 0, 1, 2);
    splits->is_calm = prng_chance(prng, 100000);
    splits->may_ambush = !splits->is_calm;
    splits->ambush_chance = PICK(prng, 50000, 200000, 400000);
    if (!splits->is_calm)
        sched_after(&world->sched, prng_below(prng, 10 * SECOND), operate, world, 0);
}

bool splits_want_faults(const struct world *world)
{
    return world->splits.may_ambush && world->sched.now_ns < AMBUSH_UNTIL_NS && !has_ended(world);
}

void splits_await_end(struct world *world)
{
    const uint64_t until_ns = world->sched.now_ns + END_NS;
    if (world->splits.is_calm) {
        world->judged_since_ns = world->sched.now_ns;
        operate(world, 0);
    }
    while (!has_ended(world) && !world->trace.failed && world->sched.now_ns < until_ns)
        world_pass(world, 100 * MS);
    world->judged_since_ns = 0;
    if (!has_ended(world))
        trace_fail(&world->trace, "the split doesn't end");
    if (world->trace.failed)
        return;
    world->bucket_count = world->machines[0].bucket_count;
}

void splits_on_plan(struct machine *machine, const struct msg_split_plan *plan)
{
    struct world *world = machine->world;
    struct splits *splits = &world->splits;
    if (split_revision(plan) <= splits->revision)
        return;
    splits->revision = split_revision(plan);
    splits->is_open = plan->phase == SPLIT_OPEN;
    world->totals.switches += plan->phase == SPLIT_SWITCHED;
    world->totals.cancels += plan->phase == SPLIT_CANCELLED;
    if (plan->phase == SPLIT_CANCELLED && !splits->has_broken_disk &&
        memmem(plan->reason.ptr, plan->reason.len, "operator", strlen("operator")) == NULL)
        trace_fail(&world->trace, "plan %lu is cancelled on intact disks: %.*s", plan->number,
                   (int)plan->reason.len, (const char *)plan->reason.ptr);
    splits_on_moment(machine);
}

void splits_on_reply(struct world *world, const struct msg_change_reply *reply)
{
    const struct span said = reply->refusal;
    if (said.len > 0 && memmem(said.ptr, said.len, "no leader", strlen("no leader")) != NULL &&
        world->sched.now_ns < reply->req_id + ELECTION_NS)
        trace_fail(&world->trace, "a split is refused at once: %.*s", (int)said.len,
                   (const char *)said.ptr);
}

/* Runs when a node stores a new plan, starts its staged replicas, or has switched. */
void splits_on_moment(struct machine *machine)
{
    struct prng *prng = &machine->world->prng;
    if (prng_chance(prng, machine->world->splits.ambush_chance))
        lay_ambush(machine, PICK(prng, 100 * US, 5 * MS, SECOND));
}

/* Runs when bucket 0 commits a step, which begins or ends a fence. A slow child makes a round last,
 * or fail, so that other faults come while the logs are fenced. */
void splits_on_step(struct machine *machine)
{
    struct world *world = machine->world;
    struct prng *prng = &world->prng;
    const struct machine *slow = &world->machines[prng_below(prng, world->node_count)];
    uint64_t hang_ns = 0;
    if (world->splits.may_ambush && !world->options.without[FAULT_HUNG_DISK] &&
        prng_chance(prng, 600000))
        hang_ns = prng_below(prng, STALL_NS_MAX);
    trace_line(&world->trace, "the staged replicas of n%u hang for %lu ms", slow->index,
               hang_ns / MS);
    for (uint32_t i = 0; i < slow->staged_count; i++)
        slow->staged[i].process.faults.hangs_until_ns = world->sched.now_ns + hang_ns;
    for (uint64_t count = prng_below(prng, 3); count > 0; count--)
        lay_ambush(machine, PICK(prng, 100 * US, 10 * MS, 10 * MS + hang_ns));
}

/* A first plan may stop short of the wanted count, so that the children are split in turn. */
static void operate(void *ctx, uint64_t unused)
{
    struct world *world = ctx;
    struct splits *splits = &world->splits;
    struct prng *prng = &world->prng;
    uint32_t count = 0;
    (void)unused;
    for (uint32_t node = 0; node < world->node_count; node++)
        count = (uint32_t)max_u64(count, world->machines[node].bucket_count);
    if (count >= splits->wanted)
        return;
    if (!splits->is_open) {
        ask(world, NODE_BUCKETS, prng_chance(prng, 300000) ? 2 * count : splits->wanted);
    } else if (splits->cancels > 0) {
        splits->cancels--;
        ask(world, NODE_CANCEL_BUCKETS, 0);
    }
    sched_after(&world->sched, prng_range(prng, 10 * MS, SECOND), operate, world, 0);
}

/* The operator goes by what the nodes have been told, not by the reply. A request's id is its time,
 * and never 0. */
static void ask(struct world *world, enum node_change change, uint64_t count)
{
    const uint32_t node = (uint32_t)prng_below(&world->prng, world->node_count);
    struct process *process = world->machines[node].process;
    if (process == NULL)
        return;
    trace_line(&world->trace, "the operator asks n%u for %lu buckets", node, count);
    netd_on_growth(&process->netd, &(struct msg){.tag = TAG_change_req,
                                                 .u.change_req = {.req_id = world->sched.now_ns + 1,
                                                                  .change = change,
                                                                  .node = count}});
    process_wake(process);
}

static bool has_ended(const struct world *world)
{
    for (uint32_t node = 0; node < world->node_count; node++) {
        const struct machine *machine = &world->machines[node];
        if (machine->bucket_count < world->splits.wanted ||
            split_has_leftovers(&machine->staging.state))
            return false;
    }
    return true;
}

static void lay_ambush(struct machine *machine, uint64_t within_ns)
{
    struct world *world = machine->world;
    struct prng *prng = &world->prng;
    const uint64_t node =
        prng_chance(prng, 500000) ? machine->index : prng_below(prng, world->node_count);
    sched_after(&world->sched, prng_below(prng, within_ns), ambush, world, node);
}

/* Stalls the node's supervisor, breaks its disk, or strikes with one of the run's kinds of faults.
 * The kinds before FAULT_HUNG_READS are kills, power cuts, partitions, hung or slow disks and cut
 * links. The simulator's next healing ends what these faults begin. */
static void ambush(void *ctx, uint64_t node)
{
    struct world *world = ctx;
    struct prng *prng = &world->prng;
    struct machine *machine = &world->machines[node];
    const enum fault_class fault = (enum fault_class)prng_below(prng, FAULT_HUNG_READS);
    const uint64_t choice = prng_below(prng, 10);
    if (!world->splits.may_ambush)
        return;
    if (choice < 2) {
        trace_line(&world->trace, "fault: the supervisor of n%lu stalls", node);
        machine->staging.stalled_until_ns = world->sched.now_ns + prng_below(prng, STALL_NS_MAX);
    } else if (choice < 4) {
        break_disk(machine);
    } else if (world->faults[fault]) {
        (void)faults_strike(world, fault, (uint32_t)node);
    }
}

/* A bucket survives the loss of data on one node, so a seed has at most one such fault. */
static void break_disk(struct machine *machine)
{
    struct world *world = machine->world;
    struct splits *splits = &world->splits;
    const enum fault_class fault =
        (enum fault_class)PICK(&world->prng, FAULT_FULL_DISK, FAULT_LOST_DISK, FAULT_FLIPPED_BIT);
    const bool loses_data = fault != FAULT_FULL_DISK;
    if (!world->faults[fault] || (loses_data && (splits->has_lost_data || world->node_count == 1)))
        return;
    trace_line(&world->trace, "fault: %s at n%u", fault_names[fault], machine->index);
    splits->has_broken_disk = true;
    splits->has_lost_data |= loses_data;
    world->totals.disks++;
    if (fault == FAULT_FULL_DISK)
        machine_set_disk_full(machine, true);
    else if (fault == FAULT_LOST_DISK)
        machine_replace(machine, prng_range(&world->prng, 100 * MS, 2 * SECOND));
    else
        flip_bit(machine);
}

/* Flips a bit in the first segment of about half of the node's logs that have sealed it. Only a
 * third segment proves that, because the file after the newest one may be merely preallocated. */
static void flip_bit(struct machine *machine)
{
    static const char *const first = "segments/0000000000/data.evts";
    struct prng *prng = &machine->world->prng;
    for (uint32_t slot = 0; slot < machine_slots(machine); slot++) {
        struct sim_disk *disk = machine_replica(machine, slot)->process.disk;
        const size_t len = sim_disk_peek(disk, first).len;
        if (sim_disk_peek(disk, "segments/0000000002/data.evts").ptr != NULL &&
            len > 2 * FLIP_MARGIN_BYTES && prng_chance(prng, 500000))
            sim_disk_flip(disk, first, prng_range(prng, FLIP_MARGIN_BYTES, len - FLIP_MARGIN_BYTES),
                          1);
    }
}
