/* The beginning of a connection to a node that has a certificate. The first byte tells whether the
 * client speaks TLS. */
#pragma once

#include "netd/clients/client.h"

/* Call it when the socket is readable. Returns ERR_OK when commands may follow; the connection's
 * `tls` and client->wants_tls are then set. Returns ERR_AGAIN if it needs more input, and
 * ERR_PROTOCOL if the connection must be closed. */
enum err opening_go_on(struct client *client);
