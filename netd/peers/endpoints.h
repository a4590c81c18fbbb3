/* Where clients reach a node. Each node derives its endpoints from its configuration and gossips
 * them, so that any node can name the others to a client in Sentinel mode. Pure. */
#pragma once

#include "common/config.h"

#define ENDPOINT_HOST_LEN 256U /* with the terminating NUL */

struct endpoint {
    char host[ENDPOINT_HOST_LEN]; /* a name, or an IP without brackets */
    uint16_t port;                /* 0: there is none */
};

/* Zeroed, a node has none. */
struct endpoints {
    struct endpoint client, sentinel;
    bool is_announced; /* false: these are listen addresses, which may be 0.0.0.0 or loopback */
};

/* Of a HOST:PORT that the configuration has accepted. Empty: none. */
struct endpoint endpoint_parse(const char *address);
/* Of what another node has sent. None, unless it could be an address. */
struct endpoint endpoint_of(struct span host, uint64_t port);
bool endpoint_equal(const struct endpoint *a, const struct endpoint *b);

struct endpoints endpoints_of_config(const struct config *config);

/* What a client must dial to reach another node's listener. node_ip: where this node reaches that
 * one. dialled_ip: where the client has reached this node. None, if the client can't get there. */
struct endpoint endpoint_for_client(const struct endpoint *listener, const char *node_ip,
                                    const char *dialled_ip);
