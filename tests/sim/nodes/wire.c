/* Implements netd/peers/wire.h, the connections between nodes, on the simulator's paths. As with
 * TCP, frames arrive in order or not at all, take the time of their bytes, and wait while either
 * direction is cut. A frame that is stuck for USER_TIMEOUT_NS ends its connection. As with TLS,
 * each side knows who the other one is. A join takes no connection (empty.c), and no node is found
 * by multicast DNS.
 *
 * A `peer_wire` belongs to one incarnation of netd, a node's network process, and dials one
 * connection to each other node. A path is one direction between two nodes, with a bandwidth and
 * its injected faults. One with a small MTU passes no frame above SMALL_MTU. Nothing but frames is
 * freed, so late timers are harmless. */
#include "netd/peers/wire.h"

#include <stdio.h>
#include <stdlib.h>

#include "tests/sim/nodes/world.h"

#define SOCKET_BYTES (256U << 10)
#define SMALL_MTU    1400U
/* The timeout for unacknowledged bytes, and the delays between attempts to connect. They follow
 * netd/peers/wire.c and dial.c. */
#define USER_TIMEOUT_NS (2 * SECOND)
#define DIAL_NS         SECOND
#define PAUSE_NS        (100 * MS)
/* A handshake on a busy machine takes too long, though the other direction works. */
#define SLOW_DIAL_CHANCE 200000U
#define RESEND_NS        (50 * MS)

struct frame {
    STAILQ_ENTRY(frame) others;
    uint64_t arrival_ns;
    size_t len;
    uint8_t bytes[];
};

/* A connection, which carries frames one way. */
struct peer_source {
    struct peer_wire *from, *to;
    STAILQ_HEAD(, frame) frames;
    size_t bytes;
    uint64_t free_ns; /* when the last frame has left */
    bool is_lost;     /* the receiver has let go of it */
    bool is_full;     /* the sender waits for on_ready */
};

struct peer_wire {
    struct process *process;
    struct peer_wire_callbacks callbacks;
    struct dialled {
        struct peer_source *connection;
        uint64_t try_ns;
        char address[24]; /* empty: it isn't dialled */
    } nodes[MACHINES_MAX];
    struct buf room;
};

static void dial(struct peer_wire *wire, uint32_t node);
static void on_unwanted(void *ctx, uint64_t unused);
static void on_arrival(void *ctx, uint64_t unused);
static void on_notice(void *ctx, uint64_t unused);
static void disconnect(struct peer_source *connection);
static void lose(struct peer_source *connection);

static struct world *world_of(const struct peer_wire *wire)
{
    return wire->process->machine->world;
}

static uint32_t index_of(const struct peer_wire *wire)
{
    return wire->process->machine->index;
}

/* A machine without power is silent, whereas the kernel of one with killed processes refuses
 * connections. */
static bool is_dark(const struct machine *machine)
{
    return machine->is_off && !machine->is_killed;
}

bool wire_is_silent(const struct world *world, uint32_t a, uint32_t b)
{
    return world->paths[a][b].is_cut || world->paths[b][a].is_cut || is_dark(&world->machines[a]) ||
           is_dark(&world->machines[b]);
}

static bool is_stuck(const struct peer_source *connection)
{
    const struct world *world = world_of(connection->from);
    const uint32_t from = index_of(connection->from), to = index_of(connection->to);
    const struct frame *first = STAILQ_FIRST(&connection->frames);
    return wire_is_silent(world, from, to) ||
           (world->paths[from][to].has_small_mtu && first != NULL && first->len > SMALL_MTU);
}

static uint64_t delay_ns(struct world *world)
{
    return prng_range(&world->prng, 50 * US, 500 * US);
}

enum err peer_wire_new(struct netd_env *env, const struct config *config, const struct log *log,
                       const struct peer_wire_callbacks *callbacks, struct peer_wire **ret_wire)
{
    struct peer_wire *wire = calloc(1, sizeof *wire);
    ASSERT(wire != NULL);
    (void)config, (void)log;
    *wire = (struct peer_wire){.process = process_of(env), .callbacks = *callbacks};
    *ret_wire = wire->process->wire = wire;
    return ERR_OK;
}

void peer_wire_dial(struct peer_wire *wire, uint32_t node, const struct config_peer *)
{
    snprintf(wire->nodes[node].address, sizeof wire->nodes[node].address, "10.0.0.%u:7890", node);
}

void peer_wire_tick(struct peer_wire *wire)
{
    const struct world *world = world_of(wire);
    for (uint32_t node = 0; node < world->node_count; node++) {
        const struct dialled *dialled = &wire->nodes[node];
        if (dialled->address[0] != '\0' && dialled->connection == NULL &&
            world->sched.now_ns >= dialled->try_ns)
            dial(wire, node);
    }
}

void peer_wire_hurry(struct peer_wire *wire, uint32_t node)
{
    wire->nodes[node].try_ns = 0;
}

void peer_wire_redial(struct peer_wire *wire, uint32_t node)
{
    if (wire->nodes[node].connection != NULL)
        sched_after(&world_of(wire)->sched, PAUSE_NS, on_unwanted, wire->nodes[node].connection, 0);
}

static void on_unwanted(void *ctx, uint64_t unused)
{
    disconnect(ctx);
    on_notice(ctx, unused);
}

static void dial(struct peer_wire *wire, uint32_t node)
{
    struct world *world = world_of(wire);
    const struct process *other = world->machines[node].process;
    const bool is_unanswered = wire_is_silent(world, index_of(wire), node) ||
                               (world->is_stormy && prng_chance(&world->prng, SLOW_DIAL_CHANCE));
    wire->nodes[node].try_ns = world->sched.now_ns + (is_unanswered ? DIAL_NS : PAUSE_NS);
    if (is_unanswered)
        return;
    if (other == NULL) {
        wire->callbacks.on_refused(wire->callbacks.ctx, node);
        return;
    }
    struct peer_source *connection = wire->nodes[node].connection = calloc(1, sizeof *connection);
    ASSERT(connection != NULL);
    *connection = (struct peer_source){.from = wire, .to = other->wire};
    STAILQ_INIT(&connection->frames);
    wire->callbacks.on_connected(wire->callbacks.ctx, node);
}

/* --- frames --- */

bool peer_wire_ready(const struct peer_wire *wire, uint32_t node)
{
    return wire->nodes[node].connection != NULL && !wire->nodes[node].connection->is_full;
}

uint8_t *peer_wire_room(struct peer_wire *wire, uint32_t node, size_t len)
{
    ASSERT(peer_wire_ready(wire, node));
    return buf_reserve(&wire->room, len);
}

/* The connection is full after a frame that is sent `later`, too, until its next frame has
 * arrived. */
void peer_wire_send(struct peer_wire *wire, uint32_t node, size_t len, bool later)
{
    struct world *world = world_of(wire);
    struct peer_source *connection = wire->nodes[node].connection;
    const uint64_t now_ns = world->sched.now_ns;
    struct frame *frame = malloc(sizeof *frame + len);
    ASSERT(frame != NULL);
    connection->free_ns = max_u64(connection->free_ns, now_ns) +
                          len * SECOND / world->paths[index_of(wire)][node].bytes_per_s;
    *frame = (struct frame){.arrival_ns = connection->free_ns + delay_ns(world), .len = len};
    memcpy(frame->bytes, wire->room.ptr, len);
    if (world->shape.on_frame != NULL)
        world->shape.on_frame(wire->process->machine, span_of(frame->bytes, len));
    if (STAILQ_EMPTY(&connection->frames))
        sched_after(&world->sched, frame->arrival_ns - now_ns, on_arrival, connection, 0);
    STAILQ_INSERT_TAIL(&connection->frames, frame, others);
    connection->bytes += len;
    connection->is_full = later || connection->bytes >= SOCKET_BYTES;
}

static bool is_current(const struct peer_source *connection)
{
    return !connection->from->process->has_ended &&
           connection->from->nodes[index_of(connection->to)].connection == connection;
}

/* Delivers the connection's first frame, or tries again later if it is stuck. */
static void on_arrival(void *ctx, uint64_t unused)
{
    struct peer_source *connection = ctx;
    struct peer_wire *from = connection->from, *to = connection->to;
    struct sched *sched = &world_of(from)->sched;
    struct frame *frame = STAILQ_FIRST(&connection->frames);
    (void)unused;
    if (is_stuck(connection) && sched->now_ns < frame->arrival_ns + USER_TIMEOUT_NS) {
        sched_after(sched, RESEND_NS, on_arrival, connection, 0);
        return;
    }
    if (is_stuck(connection) || connection->is_lost || to->process->has_ended) {
        disconnect(connection);
        return;
    }
    STAILQ_REMOVE_HEAD(&connection->frames, others);
    connection->bytes -= frame->len;
    const struct frame *next = STAILQ_FIRST(&connection->frames);
    if (next != NULL)
        sched_after(sched, next->arrival_ns - min_u64(next->arrival_ns, sched->now_ns), on_arrival,
                    connection, 0);
    starts_on_frame(from->process->machine, to->process);
    if (!to->callbacks.on_frame(to->callbacks.ctx, connection, span_of(frame->bytes, frame->len)))
        lose(connection);
    free(frame);
    process_wake(to->process);
    if (!connection->is_full || connection->bytes >= SOCKET_BYTES || !is_current(connection))
        return;
    connection->is_full = false;
    from->callbacks.on_ready(from->callbacks.ctx, index_of(to));
    process_wake(from->process);
}

/* --- ends --- */

void wire_on_end(struct peer_wire *wire)
{
    struct world *world = world_of(wire);
    for (uint32_t node = 0; node < world->node_count; node++) {
        const struct process *other = world->machines[node].process;
        struct peer_source *both[] = {wire->nodes[node].connection,
                                      other != NULL ? other->wire->nodes[index_of(wire)].connection
                                                    : NULL};
        for (size_t i = 0; i < 2; i++) {
            if (both[i] != NULL)
                sched_after(&world->sched, delay_ns(world), on_notice, both[i], 0);
        }
    }
}

/* One side has closed the connection, and the other one hears of that, unless nothing passes. */
static void on_notice(void *ctx, uint64_t)
{
    if (is_stuck(ctx))
        return;
    lose(ctx);
    disconnect(ctx);
}

/* Ends the connection for its sender. */
static void disconnect(struct peer_source *connection)
{
    struct peer_wire *from = connection->from;
    if (!is_current(connection))
        return;
    from->nodes[index_of(connection->to)].connection = NULL;
    from->callbacks.on_disconnected(from->callbacks.ctx, index_of(connection->to));
    process_wake(from->process);
}

/* Ends the connection for its receiver. The sender hears of that later. */
static void lose(struct peer_source *connection)
{
    struct peer_wire *to = connection->to;
    if (connection->is_lost || to->process->has_ended)
        return;
    connection->is_lost = true;
    to->callbacks.on_source_lost(to->callbacks.ctx, connection);
    process_wake(to->process);
    sched_after(&world_of(to)->sched, delay_ns(world_of(to)), on_notice, connection, 0);
}

/* --- who is at the other end --- */

const char *peer_wire_address(const struct peer_wire *wire, uint32_t node)
{
    return wire->nodes[node].connection != NULL ? wire->nodes[node].address : "";
}

uint32_t peer_source_node(const struct peer_source *source)
{
    return index_of(source->from);
}

const char *peer_source_address(const struct peer_source *)
{
    return "10.0.0.255";
}

void peer_wire_get_stats(const struct peer_wire *, struct peer_wire_stats *ret_stats)
{
    *ret_stats = (struct peer_wire_stats){0};
}
