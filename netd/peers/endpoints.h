/* Where clients reach a node. Each node derives its endpoints from its configuration and gossips
 * them, so that any node can name the others to a client in Sentinel mode. Pure. */
#pragma once

#include "common/config.h"

#define ENDPOINT_HOST_LEN 256U /* includes the terminating NUL */

struct endpoint {
    char host[ENDPOINT_HOST_LEN]; /* a name, or an IP without brackets */
    uint16_t port;                /* 0 means no endpoint */
};

/* A zeroed struct has no endpoints. */
struct endpoints {
    struct endpoint client, sentinel;
    bool is_announced; /* false: these are listen addresses, which may be 0.0.0.0 or loopback */
};

/* Parses a HOST:PORT that the configuration has accepted. An empty string gives no endpoint. */
struct endpoint endpoint_parse(const char *address);
/* Checks what another node has sent, and gives no endpoint unless it could be an address. */
struct endpoint endpoint_of(struct span host, uint64_t port);
bool endpoint_equal(const struct endpoint *a, const struct endpoint *b);

struct endpoints endpoints_of_config(const struct config *config);

/* Returns what a client must dial to reach another node's listener, or no endpoint if it can't get
 * there. This node reaches the other at `node_ip`, and the client has reached this one at
 * `dialled_ip`. */
struct endpoint endpoint_for_client(const struct endpoint *listener, const char *node_ip,
                                    const char *dialled_ip);
