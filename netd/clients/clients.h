/* All connections of clients: limits them, and does their part of each turn. Commands are started
 * by a callback (clients.start). */
#pragma once

#include "common/config.h"
#include "common/log.h"
#include "common/operator_key.h"
#include "netd/clients/accounts.h"
#include "netd/clients/arrivals.h"
#include "netd/clients/io.h"
#include "netd/clients/replies.h"
#include "netd/clients/strangers.h"
#include "netd/env/env.h"

struct resp_arg;

struct client_stats {
    uint64_t connections, rejected, bytes_in, bytes_out;
    uint64_t surplus[SURPLUS_COUNT]; /* strangers that had to go, by enum surplus */
};

struct clients {
    /* Set by the caller of clients_init. */
    struct netd_env *env;
    struct clients_io *io;
    const struct config *config;
    const struct log *log;
    /* Starts a command. False: it has to wait, and is tried again. */
    bool (*start)(struct services *services, struct client *client,
                  const struct resp_arg *arguments, uint32_t count);
    struct services *services;

    struct client *first;
    uint64_t count, next_id;
    uint64_t max; /* network.max_clients, or less where too few files may be open */
    struct arrivals arrivals;
    uint64_t unread; /* bytes of answers that clients haven't read yet */
    struct strangers strangers;
    struct accounts accounts;
    TAILQ_HEAD(, client) trials;             /* clients on trial, oldest first */
    char operator_key[OPERATOR_KEY_LEN + 1]; /* empty: there is none */
    struct client *dirty;                    /* want something done at the end of this turn */
    struct client *stalled;                  /* wait for room in a bucket's append queue */
    struct buf sendings;                     /* struct sending: what this turn sends */
    struct request_pool requests;
    uint64_t trim_at_ms;
    bool reads_queue; /* they wait for their turn at some bucket; kept up to date by the caller */
    bool stopping; /* no further request is taken */
    struct client_stats stats;
    uint64_t full_warning_at_ms;
};

void clients_init(struct clients *clients, uint64_t hash_seed);
/* A turn ends in two steps, so that calls can leave in between. First: starts what may be started.
 * room: there is room again in a bucket's append queue. Returns the clients for the second step. */
struct client *clients_process(struct clients *clients, bool room);
/* Writes replies; frees those that have gone. There may be more to do then: clients->dirty. */
void clients_write(struct clients *clients, struct client *dirty);
/* Every 100 ms or more often. */
void clients_tick(struct clients *clients);
/* The client's next command waits for room, as in a bucket's append queue. */
void clients_stall(struct clients *clients, struct client *client);
/* All that have stalled try again. */
void clients_wake_stalled(struct clients *clients);
/* Takes no more connections and requests. */
void clients_stop(struct clients *clients);
/* All that was asked is answered, and has left. */
bool clients_are_quiet(const struct clients *clients);
/* Dismisses those that block or subscribe; returns how many. */
uint64_t clients_dismiss_waiting(struct clients *clients);
/* Tells all of them that nothing more comes. */
void clients_hang_up(struct clients *clients);
