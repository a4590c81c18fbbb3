/* Sends what stands in clients' outputs. That takes most of netd's time, so where there are
 * processors for it, threads help. netd's own thread sends, too, and waits until all is sent: so
 * nothing runs beside its decisions, and nothing needs a lock. */
#pragma once

#include <openssl/types.h>

#include "common/bytes.h"

struct client;
struct senders;

/* One client's output, and what became of it. */
struct sending {
    struct client *client;
    int fd;
    SSL *tls;          /* NULL: plain */
    struct span bytes; /* to be sent */
    size_t sent;       /* as many of them as the socket took */
    int error;         /* errno, where it didn't take all */
};

/* For a netd that may use so many processors. NULL with 1 or 2 of them: there, threads only cost.
 * Call it when the process has given up its rights (common/sandbox.h). */
struct senders *senders_new(unsigned processors);
/* senders: may be NULL, here and below. */
void senders_free(struct senders *senders);
/* Returns when each socket has taken what it can. */
void senders_send(struct senders *senders, struct sending *list, size_t count);
