/* Opens a connection, in steps that connection.c calls for:
 *
 * 1. The first byte is peeked at. Unless it begins a TLS handshake, the connection is plain, and
 *    network.tls_only decides whether its commands will be refused.
 * 2. The handshake goes on whenever the socket is readable, up to a limit on its bytes.
 *
 * An iteration of the event loop takes at most HANDSHAKES_MAX steps of handshakes. Each takes half
 * a millisecond of the loop, which also carries the replicas' heartbeats. */
#include "netd/clients/opening.h"

#include <errno.h>
#include <sys/socket.h>

#include "netd/clients/sockets.h"

#define HANDSHAKES_MAX 4u
/* More than any client needs before its first command. */
#define HANDSHAKE_BYTES_MAX (16u << 10)
/* Failed handshakes are logged at most this often. */
#define WARNING_MS 10000u

static enum err look_at_first_byte(struct client *client);
static enum err shake_hands(struct client *client);
static void warn(struct client *client, const char *reason);

enum err opening_go_on(struct client *client)
{
    struct connection *connection = connection_of(client);
    enum err err = connection->tls == NULL ? look_at_first_byte(client) : ERR_OK;
    return err == ERR_OK && connection->tls != NULL ? shake_hands(client) : err;
}

static enum err look_at_first_byte(struct client *client)
{
    struct connection *connection = connection_of(client);
    struct clients *clients = client->clients;
    uint8_t first;
    ssize_t len = recv(client->fd, &first, 1, MSG_PEEK | MSG_DONTWAIT);
    if (len < 0)
        return errno == EAGAIN || errno == EINTR ? ERR_AGAIN : ERR_PROTOCOL;
    if (len == 0)
        return ERR_OK; /* The normal read will find the end. */
    if (first != TLS_FIRST_BYTE) {
        client->wants_tls = clients->config->network.tls_only && !client->own_machine;
        return ERR_OK;
    }
    if (sockets_of(clients)->tls.context == NULL) {
        warn(client, "the certificate can't be served");
        return ERR_PROTOCOL;
    }
    connection->tls = tls_new(&sockets_of(clients)->tls, client->fd);
    return ERR_OK;
}

/* The poll reports a postponed handshake again in the next turn. Time that the client spends
 * waiting for this node doesn't count towards its time to log in. */
static enum err shake_hands(struct client *client)
{
    struct connection *connection = connection_of(client);
    struct clients *clients = client->clients;
    const char *why;
    bool is_first = tls_received(connection->tls) == 0;
    if (sockets_of(clients)->handshakes == HANDSHAKES_MAX) {
        strangers_renew(&clients->strangers, &client->stranger);
        return ERR_AGAIN;
    }
    sockets_of(clients)->handshakes++;
    enum err err = tls_shake_hands(connection->tls, &why);
    if (is_first || err == ERR_OK)
        strangers_renew(&clients->strangers, &client->stranger);
    if (err == ERR_AGAIN && tls_received(connection->tls) > HANDSHAKE_BYTES_MAX) {
        why = "it is too long";
        err = ERR_PROTOCOL;
    }
    if (err == ERR_PROTOCOL)
        warn(client, why);
    return err;
}

/* A client's distrust of the certificate shows in this warning. */
static void warn(struct client *client, const char *reason)
{
    struct clients *clients = client->clients;
    if (netd_env_ms(clients->env) < sockets_of(clients)->handshake_warning_at_ms)
        return;
    sockets_of(clients)->handshake_warning_at_ms = netd_env_ms(clients->env) + WARNING_MS;
    log_warn(clients->log, "client.no_handshake", "address=%s reason=\"%s\"", client->address,
             reason);
}
