/* A client without a socket, for tests that call netd's commands directly. It is authenticated and
 * speaks RESP2, and its replies gather in replies.out. Releasing it also frees the pool of
 * requests. */
#pragma once

#include <stdlib.h>

#include "netd/clients/client.h"
#include "netd/clients/clients.h"

static inline void one_client_on_done(struct replies *of, bool moved)
{
    (void)of, (void)moved;
}

static inline void one_client_init(struct client *client, struct clients *clients)
{
    *client = (struct client){.clients = clients, .proto = 2, .authenticated = true};
    client->replies = (struct replies){
        .client = client, .pool = &clients->requests, .on_done = one_client_on_done};
}

static inline void one_client_release(struct client *client)
{
    for (struct request *request = client->clients->requests.first, *next; request != NULL;
         request = next) {
        next = request->next;
        buf_release(&request->bytes);
        buf_release(&request->lookup.body);
        buf_release(&request->trims);
        free(request);
    }
    buf_release(&client->replies.out);
}
