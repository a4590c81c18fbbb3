/* Simulates the sockets between clients and a netd, the process that serves them, by implementing
 * netd/clients/io.h on two buffers for each connection. netd is polled after a random latency
 * whenever a socket is ready for something that netd watches. Now and then a read or a write moves
 * only some of its bytes, as on a real socket. Sockets are never freed, so a timer that fires late
 * is harmless.
 *
 * `socket->client` is netd's side of a connection, and NULL once netd has closed it or ended.
 * `is_closed` means that the simulated client has closed its side. `on_news` wakes that client. */
#include "tests/sim/nodes/socket.h"

#include <errno.h>
#include <netinet/in.h>
#include <stdlib.h>

#include "netd/clients/login.h"

/* The chance of a partial read or write, in millionths. */
#define PART_CHANCE 50000U

static void on_poll(void *ctx, uint64_t unused);

static struct world *world_of(const struct socket *socket)
{
    return socket->process->machine->world;
}

static size_t some_of(struct socket *socket, size_t len)
{
    struct prng *prng = &world_of(socket)->prng;
    return len > 1 && prng_chance(prng, PART_CHANCE) ? prng_range(prng, 1, len) : len;
}

static void fill_address(struct sockaddr_storage *ret_address)
{
    *ret_address = (struct sockaddr_storage){0};
    const struct sockaddr_in own = {.sin_family = AF_INET, .sin_addr = {htonl(INADDR_LOOPBACK)}};
    memcpy(ret_address, &own, sizeof own);
}

struct socket *socket_connect(struct machine *machine, void (*on_news)(void *ctx), void *ctx)
{
    struct process *process = machine->process;
    struct sockaddr_storage from;
    if (process == NULL)
        return NULL;
    struct socket *socket = calloc(1, sizeof *socket);
    ASSERT(socket != NULL);
    *socket = (struct socket){
        .next = process->sockets, .process = process, .on_news = on_news, .ctx = ctx};
    process->sockets = socket;
    socket->client = client_new(&process->netd.clients, socket, -1, "127.0.0.1:1");
    fill_address(&from);
    login_init(socket->client, &from, true, false);
    socket_flush(socket);
    return socket;
}

/* Returns the events that the socket is ready for, among those that netd watches. */
static int events_of(const struct socket *socket)
{
    int ready = CLIENT_WRITABLE;
    ready |= socket->to_node.len > 0 ? CLIENT_READABLE : 0;
    ready |= socket->is_closed ? CLIENT_READABLE | CLIENT_DISCONNECT : 0;
    return socket->client != NULL ? ready & socket->client->events : 0;
}

void socket_flush(struct socket *socket)
{
    if (socket->plans_poll || events_of(socket) == 0)
        return;
    socket->plans_poll = true;
    sched_after(&world_of(socket)->sched, world_latency(world_of(socket)), on_poll, socket, 0);
}

void socket_close(struct socket *socket)
{
    socket->is_closed = true;
    buf_release(&socket->to_client);
    socket_flush(socket);
}

static void on_poll(void *ctx, uint64_t unused)
{
    struct socket *socket = ctx;
    (void)unused;
    socket->plans_poll = false;
    if (events_of(socket) == 0)
        return;
    if (client_on_events(socket->client, events_of(socket))) {
        size_t room;
        uint8_t *to = client_input_room(socket->client, 4096, &room);
        const size_t len = some_of(socket, min_u64(room, socket->to_node.len));
        if (len > 0) {
            memcpy(to, socket->to_node.ptr, len);
            buf_consume(&socket->to_node, len);
        }
        client_on_input(socket->client, len);
    }
    process_wake(socket->process);
    socket_flush(socket);
}

static void end(struct socket *socket)
{
    socket->client = NULL;
    if (!socket->is_closed)
        socket->on_news(socket->ctx);
}

void sockets_on_end(struct process *process)
{
    for (struct socket *socket = process->sockets; socket != NULL; socket = socket->next)
        end(socket);
}

/* --- io.h --- */

static void open_all(struct clients *clients)
{
    clients->max = clients->config->network.max_clients;
}

/* There are no files, and no listeners. */
static void do_nothing(struct clients *)
{
}

static void find_no_faults(const struct clients *clients, struct faults *faults)
{
    (void)clients, (void)faults;
}

static void watch(struct client *client)
{
    socket_flush(client->connection);
}

static bool has_input(const struct client *client)
{
    return ((const struct socket *)client->connection)->to_node.len > 0;
}

static bool get_dialled(const struct client *, struct sockaddr_storage *ret_address)
{
    fill_address(ret_address);
    return true;
}

static void send_all(struct clients *, struct sending *list, size_t count)
{
    for (struct sending *sending = list; sending < list + count; sending++) {
        struct socket *socket = sending->client->connection;
        sending->error = EPIPE;
        if (socket->is_closed)
            continue;
        sending->sent = some_of(socket, sending->bytes.len);
        sending->error = sending->sent < sending->bytes.len ? EAGAIN : 0;
        buf_append(&socket->to_client, sending->bytes.ptr, sending->sent);
        socket->on_news(socket->ctx);
    }
}

static void hang_up(struct client *client)
{
    end(client->connection);
}

static void on_closed(void *ctx, uint64_t)
{
    client_free(ctx);
}

static void close_one(struct client *client)
{
    sched_after(&world_of(client->connection)->sched, 0, on_closed, client, 0);
    end(client->connection);
}

void sockets_fill_io(struct clients_io *io)
{
    *io = (struct clients_io){.open = open_all,
                              .tick = do_nothing,
                              .stop = do_nothing,
                              .find_faults = find_no_faults,
                              .watch = watch,
                              .has_input = has_input,
                              .get_dialled = get_dialled,
                              .send = send_all,
                              .hang_up = hang_up,
                              .close = close_one};
}
