/* The addresses that a node listens on. Without a look at them before anything is started, netd
 * would end and be restarted again and again where a port is taken. */
#pragma once

#include "common/config.h"

/* The clients' port. netd inherits it, and the supervisor keeps it open: clients that come while
 * netd is started again wait instead of being refused. */
struct ports {
    /* Of network.client_address and network.sentinel_address. Each also of ::1 where it is
     * 127.0.0.1 or 0.0.0.0: "localhost" is that for many programs. */
    int fds[4];
    unsigned count;
};

/* ERR_IO: *error names the address and says what is wrong with it. */
enum err ports_listen(const struct config *config, struct ports *ret_ports,
                      struct buf *error) MUST_CHECK;
/* Only the port for other nodes, which netd opens itself. */
enum err ports_try_cluster(const struct config *config, struct buf *error) MUST_CHECK;
/* The node stops: the port ends with netd. */
void ports_close(struct ports *ports);
