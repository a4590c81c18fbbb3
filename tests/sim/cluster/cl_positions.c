/* Drives the clocks from which a simulated netd, the process that routes clients' requests,
 * proposes positions. These numbers order all events, and are about the nanoseconds since 1970. A
 * bucket, a shard with one log, stores an append at its proposal or above. Wall clocks may be wrong
 * and jump, positions begin at a random time, and netd restarts.
 *
 * The property under test is causality: an append gets a higher position than any that its node has
 * told a user before (`told`). This file checks that each proposal is above `told` and that the
 * node's clock learns each position in a reply, and it gives each append the bound that it must
 * exceed. It also appends to the neighbour, the store's second, modelled bucket, so that a cause
 * and its effect can lie in different logs. */
#include "tests/sim/planted/planted.h"
#include "tests/sim/cluster/cl_client_internal.h"
#include "tests/sim/cluster/cl_internal.h"

#define YEAR_NS (365ULL * 24 * 3600 * SECOND)
/* A new netd holds appends back until its buckets have told their positions, for a little longer
 * than this. After that, causality depends on its wall clock. */
#define CLOCK_WAIT_NS (1900 * MS)
/* A lane is a bucket's share of each tick, a block of POSITION_TICK positions, which the two
 * buckets halve. In seeds with `late_in_lanes`, clocks show only times that are this far from a
 * lane's end. */
#define LANE_LEFT 3u
/* These chances are in millionths, for each turn of a client. */
#define JUMP_CHANCE    5000u
#define GOSSIP_CHANCE  200000u
#define RESTART_CHANCE 50000u

static void hear_clocks(struct cl_client *client);
static void append_to_neighbour(struct cl_client *client);
static void on_neighbour_answer(struct call *call, const struct msg *reply);

static uint64_t wall_ns(const struct cluster *cluster, uint32_t node)
{
    const uint64_t width = POSITION_TICK / 2;
    const uint64_t ns =
        NODE_EPOCH_MS * MS + cluster->sched.now_ns + cluster->positions.ahead_ns[node];
    return cluster->swarm.late_in_lanes ? ns - ns % width + width - LANE_LEFT : ns;
}

/* Often all clocks jump together, since netd takes the median of all nodes' clocks, which hides a
 * minority. */
static void set_clocks(struct cluster *cluster, struct prng *prng)
{
    const uint64_t errors_ns[] = {
        0, 0, 0, 20 * MS, -CL_CLOCK_BEHIND_NS, YEAR_NS, -YEAR_NS, -NODE_EPOCH_MS * MS};
    const uint64_t error_ns = errors_ns[prng_below(prng, sizeof errors_ns / sizeof *errors_ns)];
    const bool all = prng_chance(prng, 500000);
    for (uint32_t node = 0; node < cluster->swarm.nodes; node++) {
        if (all || prng_chance(prng, 400000))
            cluster->positions.ahead_ns[node] = error_ns + prng_below(prng, MS);
    }
}

struct clock_reading positions_read_clocks(void *ctx)
{
    const struct cl_client *client = ctx;
    return (struct clock_reading){wall_ns(client->cluster, client->netd.config.node.index),
                                  client_now(client)};
}

void positions_init(struct cl_client *client)
{
    struct cluster *cluster = client->cluster;
    struct cl_positions *own = &client->positions;
    own->prng = prng_fork(cl_prng(cluster, CL_ORDER));
    own->begin_ns = client_now(client) + prng_below(&own->prng, cluster->swarm.old_ns_max + 1);
    for (uint32_t i = 0; i < CL_NEIGHBOUR_CALLS; i++)
        own->calls[i].client = client;
    if (cluster->swarm.wrong_clocks)
        set_clocks(cluster, &own->prng);
}

void positions_cancel(struct cl_client *client)
{
    for (uint32_t i = 0; i < CL_NEIGHBOUR_CALLS; i++)
        router_cancel(client->netd.router, &client->positions.calls[i].call);
}

bool positions_are_idle(const struct cl_client *client)
{
    for (uint32_t i = 0; i < CL_NEIGHBOUR_CALLS; i++) {
        if (client->positions.calls[i].is_open)
            return false;
    }
    return true;
}

/* Turns positions on when their time has come. As in netd/cluster/positions.c, a netd also begins
 * when it has heard of a position. */
static void begin_if_due(struct cl_client *client)
{
    struct cl_positions *own = &client->positions;
    if (own->are_on || (client_now(client) < own->begin_ns && client->finish == FINISH_NOT &&
                        router_clock(client->netd.router)->position == 0))
        return;
    own->are_on = true;
    router_begin_positions(client->netd.router);
}

void positions_turn(struct cl_client *client)
{
    struct cluster *cluster = client->cluster;
    struct cl_positions *own = &client->positions;
    begin_if_due(client);
    router_on_leading(client->netd.router); /* the neighbour always has a leader */
    if (client->finish != FINISH_NOT)
        return;
    if (cluster->swarm.wrong_clocks && prng_chance(&own->prng, JUMP_CHANCE))
        set_clocks(cluster, &own->prng);
    if (prng_chance(&own->prng, GOSSIP_CHANCE))
        hear_clocks(client);
    if (cluster->ops >= cluster->swarm.ops || !own->are_on)
        return;
    if (cl_has(cluster, CL_NETD) && prng_chance(&own->prng, RESTART_CHANCE) &&
        positions_may_restart(client))
        positions_restart_netd(client);
    if (prng_chance(&own->prng, cluster->swarm.neighbour_chance) && positions_have_room(client))
        append_to_neighbour(client);
}

bool positions_may_restart(const struct cl_client *client)
{
    return client->request_count == 0 && !client->worker.asks && positions_are_idle(client);
}

/* Only on a single node must a new netd exceed all that the old one has told, so `told` begins anew
 * in a cluster. */
void positions_restart_netd(struct cl_client *client)
{
    struct cluster *cluster = client->cluster;
    struct cl_positions *own = &client->positions;
    if (cluster->swarm.wrong_clocks)
        set_clocks(cluster, &own->prng);
    client_restart_netd(client);
    router_begin_positions(client->netd.router);
    own->started_ns = client_now(client);
    own->heard_home = false;
    own->told = cluster->swarm.nodes == 1 ? own->told : 0;
}

static void hear_clocks(struct cl_client *client)
{
    for (uint32_t node = 0; node < client->cluster->swarm.nodes; node++) {
        if (node != client->netd.config.node.index)
            node_clock_hear(router_clock(client->netd.router), node, wall_ns(client->cluster, node),
                            client_now(client));
    }
}

/* Tells whether netd takes appends now. If a restarted netd hasn't heard from the real bucket
 * (`heard_home`) within CLOCK_WAIT_NS, it is excused from `told`. PLANTED is true in a run with
 * that deliberate bug. */
bool positions_have_room(struct cl_client *client)
{
    struct cl_positions *own = &client->positions;
    begin_if_due(client);
    if (!own->heard_home && own->started_ns != 0 &&
        client_now(client) >= own->started_ns + CLOCK_WAIT_NS) {
        own->told = 0;
        own->heard_home = true;
    }
    return router_has_room(client->netd.router, client->netd.bucket) ||
           PLANTED(&client->cluster->swarm.config, PLANT_LEARN_AT_START);
}

/* Returns what the oracle must demand of an append that is sent now. It must lie `behind` all that
 * its node has told, and any end of the store that a reader has got (`barrier`). A `number` also
 * demands the order of sending, which holds where one netd is the only source of events, and none
 * waits. */
struct order_causes positions_causes(struct cl_client *client)
{
    struct cl_positions *own = &client->positions;
    const struct cl_swarm *swarm = &client->cluster->swarm;
    const bool is_only = swarm->nodes == 1 && swarm->clients == 1 &&
                         !swarm->faults[CL_TRANSACTIONS] && swarm->config.rules.count == 0 &&
                         own->started_ns == 0 && own->are_on;
    return (struct order_causes){.behind = max_u64(own->told, client->cluster->positions.barrier),
                                 .number = is_only ? ++own->submitted : 0};
}

static void append_to_neighbour(struct cl_client *client)
{
    struct cl_neighbour_call *call = client->positions.calls;
    while (call->is_open && call < &client->positions.calls[CL_NEIGHBOUR_CALLS - 1])
        call++;
    if (call->is_open)
        return;
    call->is_open = true;
    call->causes = positions_causes(client);
    call->call = (struct call){
        .done = on_neighbour_answer,
        .msg = {
            .tag = TAG_append_req,
            .u.append_req = {.count = 1, .events = span_of(&call->causes, sizeof call->causes)}}};
    netd_submit_to(client, cl_neighbour_bucket(client->cluster), &call->call);
}

static void on_neighbour_answer(struct call *done, const struct msg *reply)
{
    struct cl_neighbour_call *call = (struct cl_neighbour_call *)done;
    call->is_open = false;
    positions_on_answer(call->client, reply);
}

/* Users would notice a low proposal only if its bucket doesn't happen to be further, so this looks
 * inside. Such checks are off with the option `outside`, and once the only replica has lost events
 * for good (`crippled`). */
void positions_on_proposal(struct cl_client *client, uint64_t proposal)
{
    struct cluster *cluster = client->cluster;
    if (client->positions.are_on && proposal <= client->positions.told &&
        !cluster->options.outside && !cluster->crippled)
        trace_fail(&cluster->trace, "[causes] client %u proposes %lu; it was told %lu",
                   client->index, proposal, client->positions.told);
}

void positions_on_answer(struct cl_client *client, const struct msg *reply)
{
    struct cluster *cluster = client->cluster;
    uint64_t highest = 0;
    if (reply->tag == TAG_append_reply) {
        struct span list = reply->u.append_reply.events;
        for (struct rec_appended_event event; rec_next_appended_event(&list, &event) == ERR_OK;)
            highest = max_u64(highest, event.position);
        cluster->positions.acked = max_u64(cluster->positions.acked, highest);
    } else if (reply->tag == TAG_events_reply) {
        struct span list = reply->u.events_reply.events;
        for (struct rec_stored_event event; rec_next_stored_event(&list, &event) == ERR_OK;)
            highest = max_u64(highest, event.position);
    }
    client->positions.told = max_u64(client->positions.told, highest);
    /* Users see that only if the next append is quick, and the time is behind. */
    if (router_clock(client->netd.router)->position < highest && !cluster->options.outside &&
        !cluster->crippled)
        trace_fail(&cluster->trace, "[causes] client %u is told %lu, and its clock isn't",
                   client->index, highest);
}
