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

/* Of network.client_address and network.sentinel_address, and of ::1 for each. */
#define LISTENERS_MAX 4U

struct sockets {
    struct clients_io io; /* first */
    uv_loop_t *loop;
    struct senders *senders; /* NULL: the loop's thread sends alone */

    struct tls_server tls;
    unsigned handshakes; /* in this turn */
    uint64_t handshake_warning_at_ms;

    struct listener {
        int fd; /* -1: not listening */
        bool is_sentinel;
        uv_poll_t poll;
    } listeners[LISTENERS_MAX];
    bool accepting;
    uint64_t accept_warning_at_ms;

    struct accounts_file {
        struct opener *opener; /* set when the sandbox is entered */
        /* As it was when it was read, and when it was looked at last. */
        struct stat read, seen;
        bool tries_again; /* it couldn't be opened just now */
        uint64_t look_at_ms;
    } accounts_file;
};

/* One client's. */
struct connection {
    uv_poll_t poll;
    SSL *tls;              /* NULL: plain */
    uint64_t tls_received; /* bytes, as far as they are counted */
    bool is_open;          /* it is known whether it speaks TLS, and hands are shaken */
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
/* Accepts from the sockets that stand from this descriptor on: the supervisor holds them, too, so
 * clients wait while netd is started again (supervisor/node/ports.h). */
void clients_listen(struct clients *clients, int fd, unsigned count);
void clients_stop_listening(struct clients *clients);
/* A client went away, or time has passed: there may be room for another. */
void clients_resume_accept(struct clients *clients);
/* Clients must not take the files that links to other nodes and processes need. */
void clients_limit(struct clients *clients);

/* --- connection.c --- */
/* Takes over the connected socket. address: of its other end. */
struct client *connection_open(struct clients *clients, int fd, const char *address);
/* As in io.h. */
void connection_watch(struct client *client);
bool connection_has_input(const struct client *client);
bool connection_get_dialled(const struct client *client, struct sockaddr_storage *ret_address);
void connection_hang_up(struct client *client);
void connection_close(struct client *client);

/* --- accounts_file.c --- */
/* Reads the file if it is another one than before, and has stopped changing. */
void accounts_file_tick(struct clients *clients);
