/* Simulates the supervisor's part in a split, which replaces the buckets (parents) with more of
 * them (children). A bucket is a shard with its own log, the supervisor starts a node's processes,
 * and netd is the one that talks to other nodes. The supervisor stores the plan that netd offers,
 * runs its children as staged replicas, which serve no clients yet, swaps them in at the switch,
 * and removes what is left over. The decisions are the real ones (supervisor/node/split_rules.h),
 * and this file stands for the shell that acts on them. A generation identifies one set of buckets.
 *
 * A write of meta.json, the supervisor's file of state, is atomic, so a machine has only the
 * durable state. Each chore waits for the supervisor's next turn, which a fault may put off for
 * seconds. So nodes store a plan, delete their leftovers and swap at different times, while their
 * netd and their buckets go on.
 *
 * "Next" is the directory of the staged children, and "previous" that of the replaced parents. Both
 * are leftovers when they are no longer needed. splits_on_plan and splits_on_moment may inject a
 * fault. */
#include "common/generation.h"
#include "tests/sim/nodes/world.h"

#define TURN_NS_MAX   (60 * MS)
#define RELOAD_NS_MAX (500 * MS)

static void on_turn(void *ctx, uint64_t unused);
static void take_plan(struct machine *machine);
static void keep_plan(struct machine *machine, const struct msg_split_plan *plan);
static void swap(struct machine *machine, const struct msg_split_plan *plan);
static void stop_staged(struct machine *machine);
static void watch_staged(struct machine *machine);
static void do_chore(struct machine *machine);
static bool has_removed(struct machine *machine);
static bool do_buckets_serve(const struct machine *machine);
static void tell_netd(struct machine *machine);

void staging_init(struct machine *machine)
{
    if (machine->world->faults[FAULT_SPLIT])
        sched_after(&machine->world->sched, TURN_NS_MAX, on_turn, machine, 0);
}

/* A newer offer replaces the one that waits, unless that one switches. */
void staging_on_plan(struct machine *machine, const struct msg_split_plan *plan)
{
    struct staging *staging = &machine->staging;
    struct msg_split_plan waiting;
    splits_on_plan(machine, plan);
    if (split_plan_read(buf_span(&staging->offered), &waiting) && waiting.phase == SPLIT_SWITCHED)
        return;
    staging->offered.len = 0;
    msg_pack_split_plan(&staging->offered, plan);
}

void staging_on_netd(struct machine *machine)
{
    machine->staging.told.len = 0;
    tell_netd(machine);
}

void staging_on_power_cut(struct machine *machine)
{
    struct staging *staging = &machine->staging;
    stop_staged(machine);
    staging->offered.len = staging->failure.len = 0;
    staging->removed_ns = 0;
}

static void on_turn(void *ctx, uint64_t unused)
{
    struct machine *machine = ctx;
    struct world *world = machine->world;
    (void)unused;
    sched_after(&world->sched, prng_range(&world->prng, MS, TURN_NS_MAX), on_turn, machine, 0);
    if (machine->is_off || world->sched.now_ns < machine->staging.stalled_until_ns)
        return;
    if (!machine->is_disk_full)
        take_plan(machine);
    watch_staged(machine);
    do_chore(machine);
    tell_netd(machine);
}

static void take_plan(struct machine *machine)
{
    struct staging *staging = &machine->staging;
    const struct split_store store = {.generation = machine->generation,
                                      .bucket_count = machine->bucket_count,
                                      .partition_count = PARTITIONS};
    struct msg_split_plan plan;
    if (!split_plan_read(buf_span(&staging->offered), &plan))
        return;
    const enum split_verdict verdict = split_judge(&staging->state, &store, &plan);
    if (verdict == VERDICT_SWITCH)
        swap(machine, &plan);
    else if (verdict == VERDICT_STORE)
        keep_plan(machine, &plan);
    staging->offered.len = 0;
}

static void keep_plan(struct machine *machine, const struct msg_split_plan *plan)
{
    struct staging *staging = &machine->staging;
    struct buf packed = {0};
    trace_line(&machine->world->trace, "n%u: stores plan %lu in phase %lu", machine->index,
               plan->number, plan->phase);
    stop_staged(machine);
    staging->failure.len = 0;
    if (plan->phase == SPLIT_SWITCHED)
        staging->state.parent_generation = plan->generation;
    machine->generation = split_generation_after(plan);
    msg_pack_split_plan(&packed, plan);
    buf_release(&staging->packed);
    staging->packed = packed;
    ASSERT(split_plan_read(buf_span(&packed), &staging->state.plan));
}

/* A start completes an interrupted swap before any process runs, so the swap is atomic here. A plan
 * with the number 0 is known only from another node's greeting, so the stored plan of that
 * generation takes its place. A node that has staged no children of that generation gets empty
 * ones. */
static void swap(struct machine *machine, const struct msg_split_plan *plan)
{
    struct world *world = machine->world;
    struct split_state *state = &machine->staging.state;
    struct msg_split_plan switched = *plan;
    if (plan->number == 0 && plan->next_generation == state->plan.next_generation) {
        switched = state->plan;
        switched.phase = SPLIT_SWITCHED;
    }
    machine_kill_netd(machine, prng_range(&world->prng, 20 * MS, RELOAD_NS_MAX));
    keep_plan(machine, &switched);
    for (uint32_t i = 0; i < machine->bucket_count; i++)
        replica_retire(&machine->replicas[i]);
    machine->staging.previous = machine->replicas;
    machine->staging.previous_count = machine->bucket_count;
    state->has_previous = true;
    machine->roster.is_even = machine->roster.count > 0;
    machine->bucket_count = (uint32_t)plan->children;
    if (state->next_generation == plan->next_generation) {
        machine->replicas = machine->staged;
        machine->staged_count = 0;
        state->next_generation = GENERATION_NONE;
    } else {
        machine->replicas = replicas_new(machine, machine->bucket_count);
    }
    for (uint32_t i = 0; i < machine->bucket_count; i++)
        replica_enter_service(&machine->replicas[i]);
    splits_on_moment(machine);
}

static void stop_staged(struct machine *machine)
{
    for (uint32_t i = 0; i < machine->staged_count; i++)
        replica_retire(&machine->staged[i]);
}

static void watch_staged(struct machine *machine)
{
    for (uint32_t i = 0; i < machine->staged_count; i++) {
        struct replica_state state;
        if (machine->staged[i].process.bucket == NULL)
            continue;
        bucket_get_replica_state(machine->staged[i].process.bucket, &state);
        if (!state.full)
            continue;
        buf_printf(&machine->staging.failure, "its disk is full");
        stop_staged(machine);
    }
}

static void do_chore(struct machine *machine)
{
    struct staging *staging = &machine->staging;
    struct split_state *state = &staging->state;
    uint32_t own[BUCKET_COUNT_MAX];
    const unsigned count = split_own_children(&state->plan, machine->index, own);
    struct split_facts facts = {.is_saved = !machine->is_disk_full,
                                .has_failed = staging->failure.len > 0,
                                .has_children = count > 0,
                                .children_serve = state->has_previous && do_buckets_serve(machine)};
    for (uint32_t i = 0; i < machine->staged_count; i++)
        facts.is_busy |= machine->staged[i].is_placed;
    const enum split_chore chore = split_next_chore(state, &facts);
    if (chore == CHORE_REMOVE_NEXT && has_removed(machine)) {
        machine->staged_count = 0;
        state->next_generation = GENERATION_NONE;
    } else if (chore == CHORE_REMOVE_PREVIOUS && has_removed(machine)) {
        staging->previous_count = 0;
        state->has_previous = false;
    } else if (chore == CHORE_RECORD_NEXT) {
        machine->staged_count = (uint32_t)state->plan.children;
        machine->staged = replicas_new(machine, machine->staged_count);
        state->next_generation = state->plan.next_generation;
    } else if (chore == CHORE_START) {
        for (unsigned i = 0; i < count; i++)
            replica_stage(&machine->staged[own[i]]);
        splits_on_moment(machine);
    }
}

/* Begins a removal unless one is running, and returns true when it has ended. Some take long, as
 * those of large stores do. */
static bool has_removed(struct machine *machine)
{
    struct world *world = machine->world;
    uint64_t *removed_ns = &machine->staging.removed_ns;
    if (*removed_ns == 0)
        *removed_ns = world->sched.now_ns + PICK(&world->prng, MS, 200 * MS, 5 * SECOND);
    if (world->sched.now_ns < *removed_ns)
        return false;
    trace_line(&world->trace, "n%u: has removed its leftovers", machine->index);
    *removed_ns = 0;
    return true;
}

static bool do_buckets_serve(const struct machine *machine)
{
    struct msg_report_reply report;
    struct rec_report_replica replica;
    uint64_t led = 0; /* the buckets below this one have leaders */
    if (machine->process == NULL)
        return false;
    cluster_get_report(machine->process->netd.services.cluster, &report);
    while (rec_next_report_replica(&report.replicas, &replica) == ERR_OK)
        led += replica.bucket == led && replica.leads;
    return led == machine->bucket_count;
}

/* Tells netd what is stored, if that has changed. */
static void tell_netd(struct machine *machine)
{
    struct staging *staging = &machine->staging;
    const struct split_state *state = &staging->state;
    const bool has_switched = state->parent_generation != GENERATION_NONE;
    const struct msg msg = {
        .tag = TAG_split_stored,
        .u.split_stored = {.plan = buf_span(&staging->packed),
                           .has_switched = has_switched,
                           .parent_generation = has_switched ? state->parent_generation : 0,
                           .has_leftovers = split_has_leftovers(state),
                           .failure = buf_span(&staging->failure)}};
    struct buf now = {0};
    if (machine->process == NULL || !split_has_plan(state))
        return;
    msg_pack(&now, &msg);
    if (!span_equal(buf_span(&now), buf_span(&staging->told))) {
        netd_on_growth(&machine->process->netd, &msg);
        process_wake(machine->process);
    }
    buf_release(&staging->told);
    staging->told = now;
}
