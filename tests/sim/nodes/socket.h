/* Declares a simulated connection from a client to a node. netd uses it through netd/clients/io.h.
 * The client appends to `to_node`, consumes `to_client`, and calls these functions. */
#pragma once

#include "tests/sim/nodes/world.h"

struct socket {
    struct socket *next; /* the next one in process->sockets */
    struct process *process;
    struct client *client; /* NULL: netd has closed it */
    struct buf to_node, to_client;
    bool is_closed;  /* the client has closed it */
    bool plans_poll; /* netd's next poll of the socket is scheduled */
    /* Called when bytes have come for the client, or netd has closed the connection. */
    void (*on_news)(void *ctx);
    void *ctx;
};

/* Returns NULL if no netd runs on the machine. */
struct socket *socket_connect(struct machine *machine, void (*on_news)(void *ctx), void *ctx);
/* Call this after appending to `to_node`. */
void socket_flush(struct socket *socket);
void socket_close(struct socket *socket);
