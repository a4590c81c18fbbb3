/* Simulates one node ("machine") for the simulators of whole nodes. It runs the real core of netd,
 * the process that talks to clients and other nodes, gives it clocks and random bytes, and
 * schedules its ticks and its turns (event-loop iterations). It also stands in for the supervisor:
 * it starts and kills processes, and acts on netd's requests to store the membership list (roster)
 * or run a bucket ("hold").
 *
 * struct machine has what survives a restart, and struct process is one incarnation of netd. A
 * process is never freed, so its timers may still fire, and check `has_ended`.
 *
 * A bucket is a Raft group, whose replicas are processes of their own (replica.c). A generation
 * identifies one set of buckets. Staged replicas belong to the new buckets of a split, and a slot
 * numbers the replicas, the staged ones last. PLANT switches on the run's deliberate bug, if it has
 * one. */
#include <stdlib.h>

#include "common/config_keys.h"
#include "common/data_format.h"
#include "common/generation.h"
#include "proto/roster_records.h"
#include "tests/sim/nodes/world.h"
#include "tests/sim/planted/planted.h"

/* A boot is the number of a process's incarnation. It is made from the time of day, in
 * microseconds. */
#define BOOT_FIRST (NODE_EPOCH_MS * 1000)
/* The interval at which a netd that polls, instead of sleeping, looks for events. */
#define POLL_NS (10 * US)

static void tell_note(struct process *process);
static void log_line(void *ctx, enum log_level level, const char *line);
static void power_on(void *ctx, uint64_t unused);
static void start_netd(void *ctx, uint64_t unused);
static void on_tick(void *ctx, uint64_t unused);
static void plan_turn(struct process *process, uint64_t delay_ns);
static void on_turn(void *ctx, uint64_t time_ns);
static void hold(void *ctx, uint64_t bucket);

void machine_init(struct world *world, uint32_t index)
{
    struct machine *machine = &world->machines[index];
    *machine = (struct machine){.world = world,
                                .index = index,
                                .clock_ns = prng_range(&world->prng, SECOND, 1000 * SECOND),
                                .skew_ns = prng_below(&world->prng, 50 * MS),
                                .first_bucket_count = world->bucket_count,
                                .is_off = true};
    machine->log = (struct log){.level = world->trace.print ? LOG_DEBUG : LOG_ERROR + 1,
                                .proc = "netd",
                                .sink = log_line,
                                .sink_ctx = machine};
    machine_empty_disk(machine);
    staging_init(machine);
    empty_init(machine);
    sched_after(&world->sched, prng_below(&world->prng, 300 * MS), power_on, machine, 0);
}

void machine_empty_disk(struct machine *machine)
{
    machine->is_empty = true;
    machine->roster = (struct roster){0};
    machine->directory = 0;
    machine->generation = GENERATION_INITIAL;
    machine->is_disk_full = false;
    machine->staging = (struct staging){
        .state = {.next_generation = GENERATION_NONE, .parent_generation = GENERATION_NONE}};
    machine->staged_count = 0;
    machine_make_buckets(machine, machine->first_bucket_count);
}

void machine_make_buckets(struct machine *machine, uint32_t bucket_count)
{
    for (uint32_t i = 0; i < machine->bucket_count; i++)
        replica_retire(&machine->replicas[i]);
    machine->bucket_count = bucket_count;
    machine->replicas = replicas_new(machine, machine->bucket_count);
    for (uint32_t i = 0; i < machine->bucket_count; i++)
        replica_enter_service(&machine->replicas[i]);
}

static void log_line(void *ctx, enum log_level level, const char *line)
{
    const struct machine *machine = ctx;
    (void)level;
    trace_line(&machine->world->trace, "n%u: log %s", machine->index, line);
}

/* Makes a node's configuration: the defaults, but with sizes so small that segments end and caches
 * miss. */
void machine_configure(const struct machine *machine, struct config *ret_config)
{
    const struct world *world = machine->world;
    struct config *config = ret_config;
    struct buf peers = {0}, why = {0};
    config_init(config);
    config->node.count = starts_founders(world);
    config->node.index = machine->index;
    config->listed = roster_size(&machine->roster);
    config->replication.factor = (uint32_t)min_u64(world->shape.factor, config->node.count);
    config->bucket.count = machine->bucket_count;
    config->partition.count = world->shape.partition_count;
    const uint64_t event_bytes = world->lasting[FAULT_LARGE_EVENT] ? LARGE_EVENT_BYTES : 32 << 10;
    config->append.max_event_bytes = event_bytes;
    config->append.max_transaction_bytes = event_bytes + (32 << 10);
    config->segment.size_bytes = 2 * config->append.max_transaction_bytes;
    config->cache.capacity_bytes =
        world->lasting[FAULT_COLD_LOADS] || world->lasting[FAULT_CORRUPT] ? 0 : 1 << 20;
    config->cache.index_capacity_bytes = 1 << 20;
    config->groups.lease_ms = 2000;
    config->groups.max_deliveries = 1000;
    config->network.linearizable_reads = world->is_linearizable;
    if (world->options.has_workers)
        config->deletion.streams = strdup("*");
    if (world->faults[FAULT_SPLIT])
        config->deletion.within_ms = 1000;
    config->network.mdns = false;
    config->cluster.secret = strdup("the simulator's own secret");
    for (uint32_t i = 0; config->node.count > 1 && i < config->node.count; i++)
        buf_printf(&peers, "%snode%u:7890", i > 0 ? "," : "", i);
    buf_append_zeros(&peers, 1);
    ASSERT(config_parse_peers((char *)peers.ptr, &config->network.peers, &why));
    if (world->shape.configure != NULL)
        world->shape.configure(world, config);
}

/* Makes the arguments that the supervisor gives a new process. A node with a membership list
 * (`listed`) has had a log, so an empty directory there means a loss. */
struct child_args machine_next_args(struct machine *machine, uint32_t index)
{
    const struct world *world = machine->world;
    machine->boots = max_u64(machine->boots + 1, BOOT_FIRST + world->sched.now_ns / US);
    return (struct child_args){.index = index,
                               .boot = machine->boots,
                               .age_ms = machine->age_ms,
                               .cluster_id = uuid_of_cluster(span_str("simulated")),
                               .had_log = machine->roster.count > 0,
                               .listed = machine->roster.count > 0,
                               .format = DATA_FORMAT,
                               .generation = machine->generation,
                               .directory = machine->directory,
                               .is_unborn = machine->is_empty,
                               .sharers = machine->bucket_count};
}

/* --- netd's env --- */

static struct machine *machine_of(struct netd_env *env)
{
    return process_of(env)->machine;
}

static uint64_t now_ns(struct netd_env *env)
{
    return machine_of(env)->clock_ns + machine_of(env)->world->sched.now_ns;
}

static uint64_t now_ms(struct netd_env *env)
{
    return now_ns(env) / MS;
}

static uint64_t wall_ns(struct netd_env *env)
{
    return NODE_EPOCH_MS * MS + machine_of(env)->skew_ns + machine_of(env)->world->sched.now_ns;
}

static void fill_random(struct netd_env *env, void *to, size_t len)
{
    prng_fill(&machine_of(env)->world->prng, to, len);
}

static uint64_t memory_bytes(struct netd_env *)
{
    return 0;
}

static const struct netd_env_ops env_ops = {.now_ms = now_ms,
                                            .now_ns = now_ns,
                                            .wall_ns = wall_ns,
                                            .random = fill_random,
                                            .memory_bytes = memory_bytes};

static struct buf *supervisor_outbox(void *ctx)
{
    return &((struct process *)ctx)->to_supervisor;
}

/* --- life --- */

static void power_on(void *ctx, uint64_t unused)
{
    const struct machine *machine = ctx;
    (void)unused;
    if (machine->is_off)
        machine_start(ctx);
}

void machine_start(struct machine *machine)
{
    machine->is_off = machine->is_killed = false;
    machine->age_ms = NODE_EPOCH_MS + machine->world->sched.now_ns / MS;
    start_netd(machine, 0);
    for (uint32_t i = 0; i < machine->bucket_count; i++)
        replica_start(&machine->replicas[i]);
}

static void start_netd(void *ctx, uint64_t unused)
{
    struct machine *machine = ctx;
    struct world *world = machine->world;
    (void)unused;
    if (machine->is_off || machine->process != NULL || (machine->is_empty && !empty_start(machine)))
        return;
    struct process *process = machine->process = calloc(1, sizeof *process);
    ASSERT(process != NULL);
    process->machine = machine;
    process->env = (struct netd_env){
        .ops = &env_ops, .process_id = 1, .processors = machine->index % 2 == 0 ? 2 : 16};
    sockets_fill_io(&process->io);
    machine_configure(machine, &process->config);
    struct child_args args = machine_next_args(machine, 0);
    for (uint32_t i = 0; i < machine->bucket_count; i++)
        args.had_log |= machine->replicas[i].had_log;
    if (args.listed)
        roster_pack_message(&machine->roster, 0, &args.attached);
    const struct netd_world around = {.env = &process->env,
                                      .io = &process->io,
                                      .log = &machine->log,
                                      .ctx = process,
                                      .supervisor_outbox = supervisor_outbox};
    trace_line(&world->trace, "n%u: netd starts", machine->index);
    ASSERT(netd_init(&process->netd, &around, &process->config, &args) == ERR_OK);
    PLANT(&process->netd.services, world->options.plant);
    PLANT(&process->config, world->options.plant);
    tell_note(process);
    staging_on_netd(machine);
    for (uint32_t i = 0; i < machine_slots(machine); i++)
        replica_on_netd(machine_replica(machine, i));
    sched_after(&world->sched, NETD_TICK_MS * MS, on_tick, process, 0);
    process_wake(process);
}

/* A split waits for each supervisor's note. This one names no archive and no size of the disk. */
static void tell_note(struct process *process)
{
    struct buf note = {0};
    rec_pack_gossip_note(&note, &(struct rec_gossip_note){0});
    cluster_set_note(process->netd.services.cluster,
                     &(struct msg_node_note){.note = buf_span(&note)});
    buf_release(&note);
}

void machine_kill_netd(struct machine *machine, uint64_t down_ns)
{
    struct process *process = machine->process;
    if (process == NULL)
        return;
    process->has_ended = true;
    machine->process = NULL;
    sockets_on_end(process);
    if (process->wire != NULL)
        wire_on_end(process->wire);
    for (uint32_t i = 0; i < machine_slots(machine); i++)
        replica_on_netd(machine_replica(machine, i));
    sched_after(&machine->world->sched, down_ns, start_netd, machine, 0);
}

void machine_stop(struct machine *machine, enum node_end end)
{
    machine->is_off = true;
    machine->is_killed = end != NODE_POWER_CUT;
    machine_kill_netd(machine, 0);
    for (uint32_t i = 0; i < machine_slots(machine); i++)
        node_die(&machine_replica(machine, i)->process, end);
    staging_on_power_cut(machine);
}

void machine_cut_power(struct machine *machine, uint64_t down_ns)
{
    if (machine->is_off)
        return;
    machine_stop(machine, NODE_POWER_CUT);
    sched_after(&machine->world->sched, down_ns, power_on, machine, 0);
}

void machine_restart(struct machine *machine)
{
    struct world *world = machine->world;
    machine_stop(machine, NODE_KILLED);
    sched_after(&world->sched, prng_range(&world->prng, 20 * MS, 500 * MS), power_on, machine, 0);
}

struct disk_content machine_replace(struct machine *machine, uint64_t down_ns)
{
    machine_cut_power(machine, down_ns);
    struct disk_content disk = {.generation = machine->generation,
                                .directory = machine->directory,
                                .roster = machine->roster,
                                .staging = machine->staging,
                                .replicas = machine->replicas,
                                .bucket_count = machine->bucket_count};
    for (uint32_t i = 0; i < machine->bucket_count; i++)
        disk.is_placed[i] = machine->replicas[i].is_placed;
    machine_empty_disk(machine);
    machine->has_lost_disk = true;
    return disk;
}

void machine_mount(struct machine *machine, const struct disk_content *disk, uint64_t down_ns)
{
    (void)machine_replace(machine, down_ns);
    machine_make_buckets(machine, 0);
    machine->is_empty = false;
    machine->generation = disk->generation;
    machine->directory = disk->directory;
    machine->roster = disk->roster;
    machine->staging = disk->staging;
    machine->replicas = disk->replicas;
    machine->bucket_count = disk->bucket_count;
    for (uint32_t i = 0; i < machine->bucket_count; i++)
        machine->replicas[i].is_placed = disk->is_placed[i];
}

void machine_set_disk_full(struct machine *machine, bool is_full)
{
    machine->is_disk_full = is_full;
    for (uint32_t i = 0; i < machine_slots(machine); i++) {
        struct sim_disk *disk = machine_replica(machine, i)->process.disk;
        sim_disk_set_capacity(disk, is_full ? sim_disk_used(disk) : UINT64_MAX);
    }
}

/* --- turns --- */

static void on_tick(void *ctx, uint64_t unused)
{
    struct process *process = ctx;
    (void)unused;
    if (process->has_ended)
        return;
    netd_tick(&process->netd);
    process_wake(process);
    sched_after(&process->machine->world->sched, NETD_TICK_MS * MS, on_tick, process, 0);
}

void process_wake(struct process *process)
{
    plan_turn(process, world_latency(process->machine->world));
}

/* Only the earliest planned turn counts, and on_turn ignores the timers of others. While netd's
 * router gathers appends into a batch, netd polls. */
static void plan_turn(struct process *process, uint64_t delay_ns)
{
    struct sched *sched = &process->machine->world->sched;
    if (process->turn_ns != 0 && process->turn_ns <= sched->now_ns + delay_ns)
        return;
    process->turn_ns = sched->now_ns + delay_ns;
    sched_after(sched, delay_ns, on_turn, process, process->turn_ns);
}

static void on_turn(void *ctx, uint64_t time_ns)
{
    struct process *process = ctx;
    struct world *world = process->machine->world;
    struct msg msg;
    if (process->has_ended || process->turn_ns != time_ns)
        return;
    process->turn_ns = 0;
    process->turns++;
    const uint64_t wait_ms = netd_end_turn(&process->netd);
    if (router_is_gathering(process->netd.services.router))
        plan_turn(process, POLL_NS);
    else if (wait_ms != UINT64_MAX)
        plan_turn(process, wait_ms * MS + POLL_NS);
    for (struct span rest = buf_span(&process->to_supervisor); msg_unpack(&rest, &msg) == ERR_OK;) {
        if (msg.tag == TAG_nodes)
            (void)roster_take_records(&process->machine->roster, msg.u.nodes.nodes);
        else if (msg.tag == TAG_split_plan)
            staging_on_plan(process->machine, &msg.u.split_plan);
        else if (msg.tag == TAG_change_reply && world->faults[FAULT_SPLIT])
            splits_on_reply(world, &msg.u.change_reply);
        else if (msg.tag == TAG_peer_hello)
            empty_on_refused(process, &msg.u.peer_hello);
        else if (msg.tag == TAG_hold)
            sched_after(&world->sched, world_latency(world), hold, process->machine,
                        msg.u.hold.bucket);
    }
    process->to_supervisor.len = 0;
}

static void hold(void *ctx, uint64_t bucket)
{
    struct machine *machine = ctx;
    if (!machine->is_off && machine->roster.count > 0 && bucket < machine->bucket_count)
        replica_hold(&machine->replicas[bucket]);
}
