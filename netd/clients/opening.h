/* How a connection begins where the node has a certificate: its first byte tells whether it speaks
 * TLS. */
#pragma once

#include "netd/clients/client.h"

/* When there is something to read. ERR_OK: commands follow; client->tls and client->wants_tls are
 * set. ERR_AGAIN: call it again when there is more. ERR_PROTOCOL: it has to be closed. */
enum err opening_go_on(struct client *client) MUST_CHECK;
