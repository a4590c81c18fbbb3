/* The addresses that a node listens on. Without a look at them before anything is started, netd
 * would end and be restarted again and again where a port is taken.
 *
 * The listening sockets for clients and the console outlast a reload, so that whoever connects
 * meanwhile waits in the backlog. The old program leaves them open across exec, with its process id
 * as their owner (F_SETOWN). The new one recognises them by that mark, and matches them to its
 * configuration by their addresses. A version that doesn't know the mark closes them at its start.
 *
 * The port for other nodes does close: a refused connection tells them at once that this node's
 * leaders are gone. */
#pragma once

#include "common/config.h"

/* Two each for network.client_address and network.sentinel_address, and one for http.address. */
#define PORTS_MAX 5u

/* Listening sockets. */
struct ports {
    int fds[PORTS_MAX];
    unsigned count;
};

/* Opens the clients' ports, each also on ::1 where it is 127.0.0.1 or 0.0.0.0: "localhost" is that
 * for many programs. netd inherits them, and the supervisor keeps them open: clients that come
 * while netd is started again wait instead of being refused.
 *
 * Sockets are taken from `kept` if it has them. Afterwards `kept` holds at most the console's.
 * ERR_IO: *error names the address and says what is wrong with it. */
enum err ports_listen(const struct config *config, struct ports *kept, struct ports *ret_ports,
                      struct buf *error);
/* Only the port for other nodes, which netd opens itself. */
enum err ports_try_cluster(const struct config *config, struct buf *error);
/* Tries the addresses of a reload. `own` has the port numbers of the running node, each between
 * commas, and those may be in use. */
enum err ports_try_new(const struct config *config, const char *own, struct buf *error);
/* The node stops: the port ends with netd. */
void ports_close(struct ports *ports);

/* Leaves a duplicate of this listening socket open for the program that follows a reload. */
void ports_keep(int fd);
/* Adds the descriptor to `kept` if it is a socket that was kept for this program. */
bool ports_inherit(struct ports *kept, int fd);
/* Removes the socket that listens on this address, and returns it. -1: there is none. */
int ports_take(struct ports *kept, const char *address);
