/* Sends the clients' outputs. Sending takes most of netd's time, so helper threads take part if
 * there are processors for them. netd's own thread sends too, and waits until all is sent. Nothing
 * thus runs beside its decisions, and nothing needs a lock. */
#pragma once

#include <openssl/types.h>

#include "common/bytes.h"

struct client;
struct senders;

/* One client's output, and what became of it. */
struct sending {
    struct client *client;
    int fd;
    SSL *tls;          /* NULL for a plain connection */
    struct span bytes; /* the bytes to send */
    size_t sent;       /* how many of them the socket took */
    int error;         /* errno, if the socket didn't take all */
};

/* Starts the helpers for a netd that may use this many processors. Returns NULL for 1 or 2, where
 * threads only cost. Call it after the process has given up its rights (common/sandbox.h). */
struct senders *senders_new(unsigned processors);
/* Both functions accept NULL as `senders`. */
void senders_free(struct senders *senders);
/* Returns when each socket has taken what it can. */
void senders_send(struct senders *senders, struct sending *list, size_t count);
