/* Simulates the supervisor's part in the start of a node without data. The decisions are the real
 * ones (supervisor/node/first_start.h), and this file stands for the shell that gathers the facts
 * and acts. It decides at each start of an empty node, whenever netd has refused a hello, and at
 * the supervisor's turns, in which that asks netd what it knows of the peers.
 *
 * A machine `is_empty` until it has a meta.json. Meanwhile it runs only netd, and keeps the list
 * that netd brings. A node that must join runs nothing. The archive is only the answer to a
 * listing: it is used once a log has begun. */
#include <stdio.h>
#include <stdlib.h>

#include "common/config_keys.h"
#include "common/data_format.h"
#include "common/generation.h"
#include "netd/cluster/internal.h"
#include "proto/roster_records.h"
#include "supervisor/node/first_start.h"
#include "tests/sim/nodes/world.h"
#include "tests/sim/planted/planted.h"

static void on_turn(void *ctx, uint64_t unused);
static void on_refused(void *ctx, uint64_t unused);
static void act(struct machine *machine, const struct msg_peer_hello *refused);
static enum first_start decide(const struct machine *machine, const struct msg_peer_hello *refused);
static enum holding find_holding(const struct machine *machine);
static enum archive_prefix list_archive(const struct world *world);
static struct rec_netd_state ask_netd(const struct machine *machine);
static bool has_begun_log(const struct machine *machine);
static void follow(struct machine *machine, const struct msg_peer_hello *hello);
static void join(struct machine *machine);

void empty_init(struct machine *machine)
{
    if (machine->world->faults[FAULT_EMPTY_START])
        on_turn(machine, 0);
}

bool empty_start(struct machine *machine)
{
    const enum first_start verdict = decide(machine, NULL);
    if (verdict == START_JOIN)
        join(machine);
    else if (verdict == START_BOOTSTRAP)
        machine->is_empty = false;
    else
        ASSERT(verdict == START_WAIT);
    return verdict == START_WAIT || !machine->is_empty;
}

void empty_on_refused(struct process *process, const struct msg_peer_hello *hello)
{
    struct world *world = process->machine->world;
    process->refused = *hello;
    sched_after(&world->sched, prng_range(&world->prng, 100 * US, 20 * MS), on_refused, process, 0);
}

static void on_turn(void *ctx, uint64_t unused)
{
    struct machine *machine = ctx;
    struct world *world = machine->world;
    (void)unused;
    sched_after(&world->sched, prng_range(&world->prng, MS, SECOND), on_turn, machine, 0);
    if (machine->is_off)
        return;
    const struct rec_netd_state peers = ask_netd(machine);
    if (machine->generation == GENERATION_NONE && peers.has_generation)
        machine->generation = peers.generation;
    if (machine->process != NULL)
        act(machine, NULL);
    else if (machine->is_empty)
        machine_start(machine);
}

static void on_refused(void *ctx, uint64_t unused)
{
    struct process *process = ctx;
    (void)unused;
    if (!process->has_ended)
        act(process->machine, &process->refused);
}

/* Acts on a decision while netd runs. A node that gets its meta.json restarts. */
static void act(struct machine *machine, const struct msg_peer_hello *refused)
{
    if (machine->is_disk_full)
        return;
    const enum first_start verdict = decide(machine, refused);
    if (verdict == START_AS_IS || verdict == START_WAIT)
        return;
    ASSERT(verdict == START_FOLLOW || verdict == START_BOOTSTRAP);
    trace_line(&machine->world->trace, "n%u: %s", machine->index,
               verdict == START_FOLLOW ? "follows a peer" : "stops waiting");
    machine_restart(machine);
    if (verdict == START_FOLLOW)
        follow(machine, refused);
    machine->is_empty = false;
    starts_on_birth(machine);
}

static enum first_start decide(const struct machine *machine, const struct msg_peer_hello *refused)
{
    const struct starts *starts = &machine->world->starts;
    const struct first_start_facts facts = {.holding = find_holding(machine),
                                            .archive = list_archive(machine->world),
                                            .only_peer = PRESENCE_SILENT,
                                            .peers_have_logs = ask_netd(machine).peers_have_logs,
                                            .refused = refused};
    struct config config;
    struct buf why = {0};
    char count[16];
    machine_configure(machine, &config);
    (void)snprintf(count, sizeof count, "%u", machine->bucket_count);
    if (!starts->omits_count)
        ASSERT(config_set(&config, "bucket.count", count, "the simulator", &why) == ERR_OK);
    if (starts->has_archive)
        ASSERT(config_set(&config, "archive.url", "/archive", "the simulator", &why) == ERR_OK);
    config.cluster.bootstrap = !starts->forbids_bootstrap;
    PLANT(&config, machine->world->options.plant);
    const enum first_start verdict = first_start_decide(&config, &facts);
    config_release(&config);
    return verdict;
}

static enum holding find_holding(const struct machine *machine)
{
    if (machine->is_empty)
        return HOLDS_NOTHING;
    if (machine->directory != 0 || machine->generation != GENERATION_INITIAL ||
        machine->staging.state.next_generation != GENERATION_NONE)
        return HOLDS_DATA;
    if (machine->roster.count == 0 && !has_begun_log(machine))
        return HOLDS_NO_LOG;
    for (uint32_t i = 0; i < machine->bucket_count; i++) {
        const struct replica *replica = &machine->replicas[i];
        struct bucket_stats stats = {0};
        if (replica->process.bucket != NULL)
            bucket_get_stats(replica->process.bucket, &stats);
        if (replica->is_placed && (replica->process.bucket == NULL || stats.events > 0))
            return HOLDS_DATA;
    }
    return HOLDS_NO_EVENT;
}

static enum archive_prefix list_archive(const struct world *world)
{
    bool is_used = world->starts.emptied != 0;
    for (uint32_t node = 0; node < world->node_count; node++)
        is_used |= has_begun_log(&world->machines[node]);
    return world->starts.is_archive_silent ? ARCHIVE_PREFIX_UNKNOWN
           : is_used                       ? ARCHIVE_PREFIX_USED
                                           : ARCHIVE_PREFIX_EMPTY;
}

static struct rec_netd_state ask_netd(const struct machine *machine)
{
    struct rec_netd_state state = {0};
    if (machine->process != NULL && machine->process->wire != NULL)
        peers_get_others_data(cluster_peers(machine->process->netd.services.cluster), &state);
    return state;
}

static bool has_begun_log(const struct machine *machine)
{
    bool has_begun = false;
    for (uint32_t i = 0; i < machine->bucket_count; i++)
        has_begun |= machine->replicas[i].had_log;
    return has_begun;
}

/* Replaces the node's directory by one with the peer's generation and bucket count. */
static void follow(struct machine *machine, const struct msg_peer_hello *hello)
{
    struct config config;
    machine_empty_disk(machine);
    machine->generation = hello->generation;
    machine_configure(machine, &config);
    PLANT(&config, machine->world->options.plant);
    if (hello->listed != 0 && !PLANTED(&config, PLANT_FOLLOWER_UNLISTED))
        roster_add_birth(&machine->roster, &config, false);
    machine_make_buckets(machine, (uint32_t)hello->bucket_count);
}

/* Asks one founder for admission. The request and its reply take no time. */
static void join(struct machine *machine)
{
    struct world *world = machine->world;
    const uint32_t seed = (uint32_t)prng_below(&world->prng, starts_founders(world));
    struct process *member = world->machines[seed].process;
    struct buf address = {0}, answer = {0};
    struct msg msg;
    if (member == NULL || wire_is_silent(world, machine->index, seed))
        return;
    buf_printf(&address, "node%u:7890", machine->index);
    const struct msg_join_req request = {.node = machine->index,
                                         .directory = prng_range(&world->prng, 1, UINT32_MAX),
                                         .address = buf_span(&address),
                                         .knows = DATA_FORMAT};
    changes_on_join(member->netd.services.cluster, &request, "10.0.0.255", &answer);
    process_wake(member);
    struct span bytes = buf_span(&answer);
    ASSERT(msg_unpack(&bytes, &msg) == ERR_OK);
    const struct msg_join_reply *reply = &msg.u.join_reply;
    trace_line(&world->trace, "n%u: asks n%u to join: %.*s", machine->index, seed,
               (int)reply->refusal.len, (const char *)reply->refusal.ptr);
    if (reply->refusal.len > 0)
        return;
    (void)roster_take_records(&machine->roster, reply->nodes);
    machine->directory = request.directory;
    machine->generation = GENERATION_NONE;
    machine->is_empty = false;
    machine_make_buckets(machine, (uint32_t)reply->bucket_count);
}
