/* A client's connection to a node: netd/clients/io.h on one side, and these on the other. */
#pragma once

#include "tests/sim/nodes/world.h"

struct socket {
    struct socket *next; /* of its process */
    struct process *process;
    struct client *client; /* NULL: netd has closed it */
    struct buf to_node, to_client;
    bool is_closed; /* by the client */
    bool plans_poll;
    /* Bytes have come for the client, or the end. */
    void (*on_news)(void *ctx);
    void *ctx;
};

/* NULL: no netd runs there. */
struct socket *socket_connect(struct machine *machine, void (*on_news)(void *ctx), void *ctx);
/* After bytes were appended to to_node. */
void socket_flush(struct socket *socket);
void socket_close(struct socket *socket);
