/* Gives the world of tests/sim/nodes the shape that the options ask for, counts what its nodes do,
 * and looks at its replicas from outside. */
#include "netd/peers/frame.h"
#include "tests/sim/large/sc.h"

#define PATH_BYTES_PER_S 125000000U
#define CACHE_BYTES      (1U << 20) /* for blocks, and again for indexes, in each replica */
#define FAST_DISK                                                                                  \
    ((struct node_faults){.latency_ns_min = 5 * US,                                                \
                          .latency_ns_max = 40 * US,                                               \
                          .sync_ns_min = 100 * US,                                                 \
                          .sync_ns_max = 400 * US,                                                 \
                          .threads = 4})

static void configure(const struct world *world, struct config *config);
static struct replica_state state_of(const struct replica *replica);
static void on_input(struct replica *replica, bool has_taken);
static void on_replica_turn(struct replica *replica);
static void on_frame(struct machine *machine, struct span frame);

void scale_init(struct scale *scale, const struct sc_options *options)
{
    struct world *world = &scale->world;
    scale->options = *options;
    world->prng.state = options->seed;
    world->trace = (struct trace){.hash = options->seed, .now_ns = &world->sched.now_ns};
    world->node_count = options->nodes;
    world->bucket_count = options->buckets;
    world->shape = (struct shape){.partition_count = options->partitions,
                                  .factor = options->factor,
                                  .ticks_wait = true,
                                  .configure = configure,
                                  .on_input = on_input,
                                  .on_replica_turn = on_replica_turn,
                                  .on_frame = on_frame};
    for (uint32_t i = 0; i < options->nodes; i++) {
        struct machine *machine = &world->machines[i];
        machine_init(world, i);
        machine->skew_ns = 0;
        for (uint32_t bucket = 0; bucket < options->buckets; bucket++)
            machine->replicas[bucket].process.faults = FAST_DISK;
        for (uint32_t to = 0; to < options->nodes; to++)
            world->paths[i][to].bytes_per_s = PATH_BYTES_PER_S;
    }
}

static void configure(const struct world *world, struct config *config)
{
    const struct sc_options *options = &((const struct scale *)world)->options;
    config->segment.size_bytes = 256 << 10;
    config->cache.capacity_bytes = 2ULL * CACHE_BYTES * options->buckets;
    config->cache.index_capacity_bytes = 1ULL * CACHE_BYTES * options->buckets;
    config->replication.tick_ms = options->tick_ms;
    config->replication.election_timeout_ms = options->election_ms;
}

/* --- counts --- */

static struct sc_traffic *counted_of(const struct machine *machine)
{
    return &scale_of(machine)->nodes[machine->index].counted;
}

/* Without failures, all entries but bounds are transactions of one event. */
uint64_t replica_count_bounds(const struct replica *replica)
{
    struct bucket_stats stats;
    bucket_get_stats(replica->process.bucket, &stats);
    return state_of(replica).last_idx - stats.events;
}

static void on_input(struct replica *replica, bool has_taken)
{
    struct scale *scale = scale_of(replica->machine);
    if (!scale->counts_bounds || scale->homes[replica->bucket].nodes[0] != replica->machine->index)
        return;
    if (has_taken)
        scale->asked_bounds += replica_count_bounds(replica) - scale->bounds_before_input;
    else
        scale->bounds_before_input = replica_count_bounds(replica);
}

static void on_replica_turn(struct replica *replica)
{
    counted_of(replica->machine)->bucket_turns++;
}

static void on_frame(struct machine *machine, struct span frame)
{
    struct sc_traffic *counted = counted_of(machine);
    struct peer_head head;
    struct span body;
    struct msg msg;
    ASSERT(peer_frame_head(frame, &head) == PEER_OK);
    if ((head.flags & (PEER_HELLO | PEER_PROBE)) != 0)
        return;
    ASSERT(peer_frame_open(frame, &head, &scale_of(machine)->unpacked, &body) == PEER_OK);
    while (msg_unpack(&body, &msg) == ERR_OK) {
        counted->ticks_out += msg.tag == TAG_item && msg.u.item.kind == RELAY_TICK;
        counted->gossip_frames_out += msg.tag == TAG_gossip;
        counted->gossip_bytes_out += msg.tag == TAG_gossip ? frame.len : 0;
    }
}

struct sc_traffic scale_traffic(const struct scale *scale, uint32_t node)
{
    const struct process *process = scale->world.machines[node].process;
    struct sc_traffic traffic = scale->nodes[node].counted;
    struct peers_totals totals;
    peers_get_totals(cluster_peers(process->netd.services.cluster), &totals);
    traffic.items_in = totals.stats.items_in;
    traffic.items_out = totals.stats.items_out;
    traffic.frames_in = totals.stats.frames_in;
    traffic.frames_out = totals.stats.frames_out;
    traffic.bytes_out = totals.stats.bytes_out;
    traffic.netd_turns = process->turns;
    return traffic;
}

/* --- replicas --- */

/* The state is all zeros if the replica doesn't run. */
static struct replica_state state_of(const struct replica *replica)
{
    struct replica_state state = {0};
    if (replica->process.bucket != NULL)
        bucket_get_replica_state(replica->process.bucket, &state);
    return state;
}

struct replica *scale_leader(struct scale *scale, uint32_t bucket)
{
    for (uint32_t node = 0; node < scale->options.nodes; node++) {
        struct replica *replica = &scale->world.machines[node].replicas[bucket];
        const struct replica_state state = state_of(replica);
        if (state.role == ROLE_LEADER && state.settled)
            return replica;
    }
    return NULL;
}

bool scale_is_settled(struct scale *scale)
{
    for (uint32_t bucket = 0; bucket < scale->options.buckets; bucket++) {
        if (scale_leader(scale, bucket) == NULL)
            return false;
        for (uint32_t node = 0; node < scale->options.nodes; node++) {
            const struct replica *replica = &scale->world.machines[node].replicas[bucket];
            if (replica->is_placed && !state_of(replica).ready)
                return false;
        }
    }
    return true;
}

bool scale_is_listed(struct scale *scale)
{
    for (uint32_t node = 0; node < scale->options.nodes; node++) {
        if (!scale->world.machines[node].roster.is_even)
            return false;
    }
    return true;
}

void scale_find_homes(struct scale *scale)
{
    const enum placement_rank ranks[MACHINES_MAX] = {RANK_WANTED};
    const struct sc_options *options = &scale->options;
    const struct roster *roster = &scale->world.machines[0].roster;
    if (roster->count > 0) {
        placement_of_roster(ranks, roster, options->factor, options->buckets, scale->homes);
        return;
    }
    for (uint32_t bucket = 0; bucket < options->buckets; bucket++) {
        struct placement *home = &scale->homes[bucket];
        home->count = placement_replicas(bucket, options->nodes, options->factor, home->nodes);
    }
}

bool scale_is_at_home(struct scale *scale)
{
    for (uint32_t bucket = 0; bucket < scale->options.buckets; bucket++) {
        const struct placement *home = &scale->homes[bucket];
        const struct replica *leader = scale_leader(scale, bucket);
        if (leader == NULL || leader->machine->index != home->nodes[0])
            return false;
        for (uint32_t node = 0; node < scale->options.nodes; node++) {
            if (scale->world.machines[node].replicas[bucket].is_placed != placement_has(home, node))
                return false;
        }
    }
    return scale_is_settled(scale);
}
