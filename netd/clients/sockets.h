/* The real io.h: clients on TCP, with or without TLS, in a libuv loop.
 *
 *   sockets.c        the table of functions, and what keeps clients out
 *   listener.c       accepts connections
 *   connection.c     polls and reads one of them; opening.c: its first byte and its handshake
 *   senders.c        writes to them
 *   accounts_file.c  follows network.users_file */
#pragma once

#include <sys/stat.h>
#include <uv.h>

#include "netd/clients/client.h"
#include "netd/clients/clients.h"
#include "netd/tls/server.h"

/* One each for network.client_address and network.sentinel_address, and for ::1 beside each. */
#define LISTENERS_MAX 4U

struct sockets {
    struct clients_io io; /* must be the first member */
    uv_loop_t *loop;
    struct senders *senders; /* NULL if the loop's thread sends alone */

    struct tls_server tls;
    unsigned handshakes; /* the steps of handshakes in this turn */
    uint64_t handshake_warning_at_ms;

    struct listener {
        int fd; /* -1: not listening */
        bool is_sentinel;
        uv_poll_t poll;
    } listeners[LISTENERS_MAX];
    bool accepting;
    uint64_t accept_warning_at_ms;

    struct accounts_file {
        struct opener *opener;
        /* The file's status when it was last read, and when it was last looked at. */
        struct stat read, seen;
        bool tries_again; /* The file couldn't be opened just now. */
        uint64_t look_at_ms;
    } accounts_file;
};

/* The socket's side of one client. */
struct connection {
    uv_poll_t poll;
    SSL *tls;              /* NULL: plain */
    uint64_t tls_received; /* the received bytes that have been counted */
    bool is_open;          /* The first byte was seen, and any handshake is complete. */
};

static inline struct sockets *sockets_of(const struct clients *clients)
{
    return (struct sockets *)clients->io;
}

static inline struct connection *connection_of(const struct client *client)
{
    return client->connection;
}

void sockets_init(struct sockets *sockets, uv_loop_t *loop);

/* --- listener.c --- */
/* Accepts from `count` listening sockets, from descriptor `fd` on. The supervisor holds them too,
 * so clients wait while netd is restarted (supervisor/node/ports.h). */
void clients_listen(struct clients *clients, int fd, unsigned count);
void clients_stop_listening(struct clients *clients);
/* Resumes accepting if it was paused. Call it when a client has gone, or time has passed. */
void clients_resume_accept(struct clients *clients);
/* Sets clients->max, so that clients leave enough descriptors for the links to other nodes and
 * processes. */
void clients_limit(struct clients *clients);

/* --- connection.c --- */
/* Takes over the connected socket. `address` is that of its other end. */
struct client *connection_open(struct clients *clients, int fd, const char *address);
/* The next five implement io.h. */
void connection_watch(struct client *client);
bool connection_has_input(const struct client *client);
bool connection_get_dialled(const struct client *client, struct sockaddr_storage *ret_address);
void connection_hang_up(struct client *client);
void connection_close(struct client *client);

/* --- accounts_file.c --- */
/* Reads the file if it has changed, and has since stopped changing. */
void accounts_file_tick(struct clients *clients);
