/* Polls one client's socket in netd's libuv loop, reads from it, and closes it. Events and input go
 * to the core's struct client, which does no I/O itself.
 *
 * If the node has a certificate, opening.c runs first, and nothing is parsed until it is done. Each
 * readable event then makes one read into the client's input. Closing takes two steps: the socket
 * closes at once, and the client is freed in libuv's callback, after the loop iteration that may
 * still use it. */
#include <errno.h>
#include <stdlib.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <unistd.h>

#include "common/assert.h"
#include "netd/clients/opening.h"
#include "netd/clients/sockets.h"

#define READ_BYTES_MIN 4096U

_Static_assert((int)CLIENT_READABLE == (int)UV_READABLE &&
                   (int)CLIENT_WRITABLE == (int)UV_WRITABLE &&
                   (int)CLIENT_DISCONNECT == (int)UV_DISCONNECT,
               "events go to libuv as they are");

static void on_poll(uv_poll_t *handle, int status, int events);
static bool open_up(struct client *client);
static void read_input(struct client *client);
static ssize_t read_tls(struct client *client, void *to, size_t room);
static void on_closed(uv_handle_t *handle);

struct client *connection_open(struct clients *clients, int fd, const char *address)
{
    struct connection *connection = calloc(1, sizeof *connection);
    ASSERT(connection != NULL);
    connection->is_open = !certificate_is_configured(clients->config);
    const int error = uv_poll_init_socket(sockets_of(clients)->loop, &connection->poll, fd);
    ASSERT(error == 0);
    struct client *client = client_new(clients, connection, fd, address);
    connection->poll.data = client;
    return client;
}

void connection_watch(struct client *client)
{
    uv_poll_t *poll = &connection_of(client)->poll;
    if (client->events != 0)
        uv_poll_start(poll, client->events, on_poll);
    else
        uv_poll_stop(poll);
}

bool connection_has_input(const struct client *client)
{
    int unread = 0;
    return ioctl(client->fd, FIONREAD, &unread) != 0 || unread != 0;
}

bool connection_get_dialled(const struct client *client, struct sockaddr_storage *ret_address)
{
    socklen_t len = sizeof *ret_address;
    return getsockname(client->fd, (struct sockaddr *)ret_address, &len) == 0;
}

/* Ends the output, and discards some unread input. With unread input, the kernel would answer the
 * close with a reset, and the client might lose the last reply. */
void connection_hang_up(struct client *client)
{
    uint8_t discarded[4096];
    if (connection_of(client)->tls != NULL)
        tls_end(connection_of(client)->tls);
    shutdown(client->fd, SHUT_WR);
    for (unsigned i = 0; i < 64 && recv(client->fd, discarded, sizeof discarded, MSG_DONTWAIT) > 0;
         i++)
        continue;
}

void connection_close(struct client *client)
{
    struct connection *connection = connection_of(client);
    uv_poll_stop(&connection->poll);
    uv_close((uv_handle_t *)&connection->poll, on_closed);
    connection_hang_up(client);
    tls_free(connection->tls);
    close(client->fd);
}

static void on_closed(uv_handle_t *handle)
{
    struct client *client = handle->data;
    free(connection_of(client));
    client_free(client);
}

static void on_poll(uv_poll_t *handle, int status, int events)
{
    struct client *client = handle->data;
    if (client_on_events(client, status < 0 ? CLIENT_DISCONNECT : events) &&
        (connection_of(client)->is_open || open_up(client)))
        read_input(client);
}

/* Returns false if there is nothing to read yet, or the connection was closed. */
static bool open_up(struct client *client)
{
    const enum err err = opening_go_on(client);
    if (err == ERR_AGAIN)
        return false;
    if (err != ERR_OK) {
        client_close(client);
        return false;
    }
    connection_of(client)->is_open = true;
    client->is_encrypted = connection_of(client)->tls != NULL;
    /* The connection is plain although network.tls_only is set, so it counts as a stranger. */
    if (client->wants_tls) {
        client->authenticated = false;
        if (!client->stranger.counted)
            strangers_add(&client->clients->strangers, &client->stranger);
        client_set_limits(client);
    }
    return true;
}

static void read_input(struct client *client)
{
    size_t room;
    uint8_t *to =
        client_input_room(client, client->is_encrypted ? TLS_RECORD_BYTES : READ_BYTES_MIN, &room);
    const ssize_t len = client->is_encrypted ? read_tls(client, to, room)
                                             : recv(client->fd, to, room, MSG_DONTWAIT);
    if (len >= 0)
        client_on_input(client, (size_t)len);
    else if (errno != EAGAIN && errno != EINTR)
        client_close(client);
}

/* The bytes of records without data count too, against the limit of a client that hasn't logged
 * in. */
static ssize_t read_tls(struct client *client, void *to, size_t room)
{
    struct connection *connection = connection_of(client);
    const ssize_t len = tls_read(connection->tls, to, room);
    const uint64_t received = tls_received(connection->tls), data = len > 0 ? (uint64_t)len : 0;
    const bool is_too_much = client_count_input(client, received - connection->tls_received - data);
    connection->tls_received = received;
    if (len < 0 && is_too_much)
        errno = EPROTO;
    return len;
}
