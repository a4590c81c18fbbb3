/* Runs a bucket's real core in the simulators of whole nodes, as bucketd/main.c does, and
 * implements netd/routing/links.h between it and netd. A bucket is a Raft group, each of whose
 * replicas is a process, and netd is the node's process that talks to clients and other nodes.
 * Messages wait in buffers, and arrive after a random latency. A process that ends is started again
 * after 5 to 200 ms, if the bucket is still placed on its node.
 *
 * The relay carries a replica's traffic with other nodes through netd, and the shelf is the read
 * cache that it shares with netd. A staged replica belongs to a new bucket of a split, and serves
 * no clients. netd addresses replicas by slot: first the buckets, then the staged ones.
 *
 * A turn is one iteration of a process's event loop, and node_begin and node_end enclose one.
 * `replica->link` numbers its link to netd, and is 0 while there is none. `had_log` means that an
 * empty directory would be a loss. `shape` has the hooks in which the simulators differ. */
#include <stdio.h>
#include <stdlib.h>

#include "bucketd/settings.h"
#include "common/partition_map.h"
#include "common/placement.h"
#include "tests/sim/nodes/world.h"
#include "tests/sim/planted/planted.h"

#define SHELF_RING_BYTES (96U << 10) /* the read cache's ring, including its table */
#define OPEN_FILES       1024U
#define SHELF_ALIGNMENT  4096U

struct links {
    struct process *process;
    struct links_callbacks callbacks;
    struct buf urgent[2 * BUCKET_COUNT_MAX], other[2 * BUCKET_COUNT_MAX]; /* indexed by slot */
    size_t patient_bytes[2 * BUCKET_COUNT_MAX]; /* the bytes of `urgent` that may wait */
};

static void replica_init(struct replica *replica);
static void on_start(void *ctx, uint64_t unused);
static void introduce(struct replica *replica);
static void on_input(void *ctx, uint64_t unused);
static void deliver(void *ctx, uint64_t unused);

static struct world *world_of(const struct replica *replica)
{
    return replica->machine->world;
}

static uint32_t slot_of_replica(const struct replica *replica)
{
    return replica->bucket + (replica->is_staged ? replica->machine->bucket_count : 0);
}

static bool is_running(const struct replica *replica)
{
    return replica->process.bucket != NULL && !replica->process.dead;
}

/* After the loss of its disk, a replica is no part of any quorum until a leader has added it.
 * An empty log names every node as a voter, so it proves nothing. */
static bool has_vote(const struct replica *replica)
{
    struct replica_state state;
    if (!replica->machine->has_lost_disk)
        return true;
    bucket_get_replica_state(replica->process.bucket, &state);
    return state.voter && state.last_idx >= LOG_BEGUN_IDX;
}

static bool is_healthy(const struct replica *replica)
{
    const struct node_faults *disk = &replica->process.faults;
    return is_running(replica) && replica->machine->process != NULL && has_vote(replica) &&
           !replica->machine->is_disk_full &&
           disk->hangs_until_ns <= world_of(replica)->sched.now_ns &&
           disk->sync_ns_max <= HEALTHY_DISK.sync_ns_max;
}

/* Judges by the injected faults alone: a majority of the replicas is healthy, and this one has
 * links to all of those. */
static bool may_reach_quorum(const struct replica *replica)
{
    const struct world *world = world_of(replica);
    const uint32_t own = replica->machine->index;
    uint32_t healthy = 0;
    for (uint32_t node = 0; node < world->node_count; node++) {
        const struct machine *machine = &world->machines[node];
        if (machine->bucket_count != replica->bucket_count ||
            !is_healthy(&machine->replicas[replica->bucket]))
            continue;
        if (node != own && (world->paths[own][node].is_cut || world->paths[node][own].is_cut))
            return false;
        healthy++;
    }
    return replica->machine->process != NULL && 2 * healthy > world->shape.factor;
}

/* Checks the invariants of a split, and tells the oracle if this replica can't reach a quorum,
 * which may excuse stale reads. */
void replica_judge_turn(struct replica *replica)
{
    struct world *world = world_of(replica);
    if (world->faults[FAULT_SPLIT] && fences_on_turn(&world->fences, &replica->process))
        splits_on_step(replica->machine);
    starts_judge_replica(replica);
    if (!replica->is_staged && !may_reach_quorum(replica)) {
        for (uint32_t p = replica->bucket; p < PARTITIONS; p += replica->bucket_count)
            oracle_on_outage(&world->oracle, p, replica->machine->index, world->sched.now_ns);
    }
}

/* --- what the relay calls --- */

static struct buf *netd_outbox(void *ctx, bool urgent)
{
    struct replica *replica = ctx;
    (void)urgent; /* all of it arrives at once */
    if (replica->link == 0)
        return NULL;
    if (!replica->plans_delivery)
        sched_after(&world_of(replica)->sched, world_latency(world_of(replica)), deliver, replica,
                    0);
    replica->plans_delivery = true;
    return &replica->to_netd;
}

static void on_peer(void *ctx, uint32_t node, const struct msg *msg)
{
    struct replica *replica = ctx;
    if (is_running(replica))
        bucket_on_peer_message(replica->process.bucket, node, msg);
}

static void on_request(void *ctx, uint32_t link, const struct msg *msg)
{
    struct replica *replica = ctx;
    struct node *process = &replica->process;
    bool is_known = link == 0;
    for (unsigned i = 0; i < process->link_count; i++)
        is_known |= process->links[i].id == link;
    if (!is_known)
        node_add_link(process, link);
    if (is_running(replica))
        bucket_on_message(process->bucket, link, msg);
}

static void on_link_lost(void *ctx, uint32_t link)
{
    node_hand_lost_link(&((struct replica *)ctx)->process, link);
}

static void on_peer_down(void *ctx, const struct msg *msg)
{
    on_request(ctx, 0, msg);
}

/* --- what the process calls --- */

static void on_turn(void *ctx)
{
    struct replica *replica = ctx;
    struct replica_state state;
    struct buf news = {0};
    bucket_get_replica_state(replica->process.bucket, &state);
    replica->had_log |= state.commit_idx >= LOG_BEGUN_IDX;
    if (world_of(replica)->shape.on_replica_turn != NULL)
        world_of(replica)->shape.on_replica_turn(replica);
    if (replica->link != 0)
        report_replica(&replica->report, replica->process.bucket, node_now(&replica->process),
                       &news);
    if (news.len > 0)
        buf_append_span(netd_outbox(replica, false), buf_span(&news));
    buf_release(&news);
}

static void send_by(struct replica *replica, struct buf *out, struct span frame)
{
    if (out == NULL)
        return;
    buf_append_span(out, frame);
    relay_flush(&replica->relay);
}

static void on_frame(void *ctx, uint32_t link, struct span frame)
{
    struct replica *replica = ctx;
    send_by(replica,
            link == replica->link ? netd_outbox(replica, false)
                                  : relay_outbox(&replica->relay, link),
            frame);
}

static void on_peer_frame(void *ctx, uint32_t to, struct span frame)
{
    struct replica *replica = ctx;
    send_by(replica, relay_peer(&replica->relay, to), frame);
}

/* Handles the end of a bucket's process. What it has sent to netd still arrives. A process that was
 * `released` has deleted its replica, and isn't started again. */
static void on_end(void *ctx, enum node_end end)
{
    struct replica *replica = ctx;
    struct world *world = world_of(replica);
    struct process *process = replica->machine->process;
    (void)end;
    relay_release(&replica->relay);
    if (replica->process.released)
        replica->is_placed = replica->had_log = false;
    sched_after(&world->sched, prng_range(&world->prng, 5 * MS, 200 * MS), on_start, replica, 0);
    if (replica->link == 0)
        return;
    deliver(replica, 0);
    struct links *links = process->links;
    replica->link = 0;
    const uint32_t slot = slot_of_replica(replica);
    links->urgent[slot].len = links->other[slot].len = links->patient_bytes[slot] = 0;
    links->callbacks.on_process(links->callbacks.ctx, slot, false);
    if (!replica->is_staged)
        netd_on_bucket_ended(&process->netd, replica->bucket, replica->process.config.boot);
    introduce(replica);
}

/* --- life --- */

struct replica *replicas_new(struct machine *machine, uint32_t bucket_count)
{
    struct replica *replicas = calloc(bucket_count, sizeof *replicas);
    ASSERT(replicas != NULL);
    for (uint32_t i = 0; i < bucket_count; i++) {
        replicas[i] =
            (struct replica){.machine = machine, .bucket = i, .bucket_count = bucket_count};
        replica_init(&replicas[i]);
    }
    return replicas;
}

static void replica_init(struct replica *replica)
{
    const struct machine *machine = replica->machine;
    struct world *world = machine->world;
    const struct node_callbacks callbacks = {.ctx = replica,
                                             .on_turn = on_turn,
                                             .on_frame = on_frame,
                                             .on_peer_frame = on_peer_frame,
                                             .on_end = on_end};
    node_init(&replica->process, &world->sched, &world->trace, &world->prng,
              &(struct bucket_config){0}, &callbacks);
    snprintf(replica->process.name, sizeof replica->process.name, "n%u/b%uof%u",
             machine->index % 1000, replica->bucket % 10000, replica->bucket_count % 10000);
    sim_disk_set_name(replica->process.disk, replica->process.name);
    replica->process.faults = HEALTHY_DISK;
    node_set_clock(&replica->process, machine->clock_ns, 0);
}

/* Only a replica that runs needs a shelf, and in a large cluster most never do. */
static struct shelf *shelf_of(struct replica *replica)
{
    if (replica->shelf.head != NULL)
        return &replica->shelf;
    const uint32_t partitions = world_of(replica)->shape.partition_count;
    const size_t len =
        shelf_head_len(slot_count_bound(replica->bucket_count, partitions)) + SHELF_RING_BYTES;
    void *memory = aligned_alloc(SHELF_ALIGNMENT, len);
    ASSERT(memory != NULL);
    memset(memory, 0, len);
    ASSERT(shelf_open(&replica->shelf, memory, len, replica->bucket_count, partitions));
    return &replica->shelf;
}

/* A node with a membership list runs the buckets that have a directory, and waits to be asked for
 * others. */
void replica_enter_service(struct replica *replica)
{
    const struct machine *machine = replica->machine;
    struct world *world = machine->world;
    const uint32_t founders = starts_founders(world);
    const uint32_t factor = (uint32_t)min_u64(world->shape.factor, founders);
    replica->is_placed = machine->roster.count > 0
                             ? replica->is_staged
                             : placement_holds(replica->bucket, founders, factor, machine->index);
    replica->is_staged = false;
    if (!machine->is_off)
        sched_after(&world->sched, prng_range(&world->prng, 5 * MS, 200 * MS), on_start, replica,
                    0);
}

void replica_stage(struct replica *replica)
{
    replica->is_placed = replica->is_staged = true;
    replica_start(replica);
}

void replica_retire(struct replica *replica)
{
    replica->is_placed = false;
    node_die(&replica->process, NODE_KILLED);
}

static void on_start(void *ctx, uint64_t)
{
    replica_start(ctx);
}

void replica_start(struct replica *replica)
{
    struct machine *machine = replica->machine;
    struct node *process = &replica->process;
    if (machine->is_off || machine->is_empty || !replica->is_placed || process->bucket != NULL)
        return;
    struct config config;
    struct child_args args = machine_next_args(machine, replica->bucket);
    args.had_log = replica->had_log || (args.had_log && !replica->is_staged);
    machine_configure(machine, &config);
    settings_of_bucket(&config, &args, OPEN_FILES, &process->config);
    shelf_clear(shelf_of(replica));
    if (replica->is_staged)
        settings_stage(&machine->staging.state.plan, &process->config);
    else
        process->config.shelf = &replica->shelf;
    /* Tiny limits make the code that handles them run often. */
    process->config.timers_per_turn = 1;
    process->config.idle_settings_max = 1;
    PLANT(&process->config, machine->world->options.plant);
    const struct relay_ops ops = {.ctx = replica,
                                  .netd_outbox = netd_outbox,
                                  .on_peer = on_peer,
                                  .on_request = on_request,
                                  .on_link_lost = on_link_lost,
                                  .on_peer_down = on_peer_down};
    relay_init(&replica->relay, machine->index, &ops, &process->log);
    /* A new log can't be created on a full disk. on_end tries again, as the supervisor does. */
    const enum err err = node_start(process);
    if (err != ERR_OK && (err != ERR_FULL || !machine->is_disk_full || replica->had_log))
        trace_fail(&machine->world->trace, "%s doesn't start", process->name);
    else if (err == ERR_OK && machine->process != NULL)
        introduce(replica);
}

/* The bucket's leader has asked this node to run a replica. */
void replica_hold(struct replica *replica)
{
    const struct process *process = replica->machine->process;
    if (replica->is_placed)
        return;
    replica->is_placed = true;
    if (process != NULL)
        router_set_shelf(process->netd.services.router, replica->bucket, shelf_of(replica));
    replica_start(replica);
}

/* A new netd runs, or the last one has ended. */
void replica_on_netd(struct replica *replica)
{
    struct process *process = replica->machine->process;
    if (process != NULL) {
        if (replica->is_placed && !replica->is_staged)
            router_set_shelf(process->netd.services.router, replica->bucket, shelf_of(replica));
        introduce(replica);
    } else if (replica->link != 0) {
        const uint32_t link = replica->link;
        on_input(replica, 0);
        replica->link = 0;
        node_begin(&replica->process);
        node_hand_lost_link(&replica->process, link);
        relay_on_netd_lost(&replica->relay);
        node_end(&replica->process);
    }
}

/* Tells netd the replica's state, and links the two if the replica runs. */
static void introduce(struct replica *replica)
{
    struct process *process = replica->machine->process;
    const enum bucket_state state = is_running(replica) ? BUCKET_UP : BUCKET_STARTING;
    if (replica->bucket_count == replica->machine->bucket_count)
        netd_on_bucket_state(&process->netd, replica->bucket,
                             replica->is_placed ? state : BUCKET_DOWN, replica->is_placed);
    process_wake(process);
    if (!is_running(replica))
        return;
    replica->link = relay_new_link(&replica->relay);
    replica->report = (struct report){0};
    replica->from_netd.len = replica->to_netd.len = 0;
    process->links->callbacks.on_process(process->links->callbacks.ctx, slot_of_replica(replica),
                                         true);
    node_begin(&replica->process);
    node_add_link(&replica->process, replica->link);
    bucket_on_link_up(replica->process.bucket, replica->link);
    node_end(&replica->process);
}

/* --- messages --- */

static void on_input(void *ctx, uint64_t unused)
{
    struct replica *replica = ctx;
    struct msg msg;
    (void)unused;
    replica->plans_turn = false;
    if (replica->link == 0 || replica->from_netd.len == 0)
        return;
    struct span rest = buf_span(&replica->from_netd);
    trace_mix_bytes(&world_of(replica)->trace, rest.ptr, rest.len);
    const struct shape *shape = &world_of(replica)->shape;
    node_begin(&replica->process);
    if (shape->on_input != NULL)
        shape->on_input(replica, false);
    while (msg_unpack(&rest, &msg) == ERR_OK) {
        if (msg.tag == TAG_relay)
            relay_on_message(&replica->relay, &msg.u.relay);
        else
            on_request(replica, replica->link, &msg);
    }
    if (shape->on_input != NULL)
        shape->on_input(replica, true);
    replica->from_netd.len = 0;
    node_end(&replica->process);
}

static void deliver(void *ctx, uint64_t unused)
{
    struct replica *replica = ctx;
    struct msg msg;
    (void)unused;
    replica->plans_delivery = false;
    if (replica->link == 0)
        return;
    const struct links *links = replica->machine->process->links;
    for (struct span rest = buf_span(&replica->to_netd); msg_unpack(&rest, &msg) == ERR_OK;)
        links->callbacks.on_message(links->callbacks.ctx, slot_of_replica(replica), &msg);
    replica->to_netd.len = 0;
    process_wake(links->process);
}

/* --- links.h --- */

struct links *links_new(struct netd_env *env, const struct config *config, const struct log *log,
                        uint64_t own_boot, const struct links_callbacks *callbacks)
{
    struct links *links = calloc(1, sizeof *links);
    ASSERT(links != NULL);
    (void)config, (void)log, (void)own_boot;
    *links = (struct links){.process = process_of(env), .callbacks = *callbacks};
    return links->process->links = links;
}

struct buf *links_outbox(struct links *links, uint32_t bucket, bool urgent)
{
    const struct machine *machine = links->process->machine;
    if (bucket >= machine_slots(machine) || machine_replica(machine, bucket)->link == 0)
        return NULL;
    return urgent ? &links->urgent[bucket] : &links->other[bucket];
}

/* The urgent messages from offset `before` on may wait until others leave too, if all earlier ones
 * may. */
void links_may_wait(struct links *links, uint32_t bucket, size_t before)
{
    if (links->process->machine->world->shape.ticks_wait && links->patient_bytes[bucket] == before)
        links->patient_bytes[bucket] = links->urgent[bucket].len;
}

void links_hurry(struct links *links)
{
    memset(links->patient_bytes, 0,
           machine_slots(links->process->machine) * sizeof *links->patient_bytes);
}

void links_flush(struct links *links, uint32_t bucket)
{
    if (links->urgent[bucket].len + links->other[bucket].len == links->patient_bytes[bucket])
        return;
    struct replica *replica = machine_replica(links->process->machine, bucket);
    buf_append_span(&replica->from_netd, buf_span(&links->urgent[bucket]));
    buf_append_span(&replica->from_netd, buf_span(&links->other[bucket]));
    links->urgent[bucket].len = links->other[bucket].len = links->patient_bytes[bucket] = 0;
    if (!replica->plans_turn)
        sched_after(&world_of(replica)->sched, world_latency(world_of(replica)), on_input, replica,
                    0);
    replica->plans_turn = true;
}

void links_flush_all(struct links *links)
{
    for (uint32_t i = 0; i < machine_slots(links->process->machine); i++)
        links_flush(links, i);
}
