/* Declares the state of the neighbour, the modelled second bucket of the cluster simulator, for its
 * two source files. cl_neighbour.c has its links and its events, and cl_neighbour_holds.c its part
 * in transactions over several keys, whose locks are called holds. */
#pragma once

#include "tests/sim/cluster/cl_internal.h"

struct neighbour_link {
    struct cl_neighbour *neighbour;
    struct buf requests, replies; /* messages in flight */
    uint64_t number;              /* counts its netd's starts; older timers are void */
    bool follows;                 /* netd subscribes to the neighbour's events */
};

struct cl_neighbour {
    struct cluster *cluster;
    struct prng prng;
    uint64_t high;        /* the highest position that is used or closed */
    struct buf positions; /* uint64_t, by sequence */
    struct neighbour_link links[CL_CLIENTS_MAX];
    /* The rest serves transactions. */
    uint64_t away_until_ns;           /* no request is taken before this time */
    uint64_t lengths[NEIGHBOUR_KEYS]; /* the length of each key's stream */
    struct buf holds, line, parts;    /* open prepares, waiting requests, and stored writes */
    uint64_t holds_begun;
};

/* --- cl_neighbour.c --- */
struct buf *neighbour_outbox(struct neighbour_link *link);
uint64_t neighbour_next_position(const struct cl_neighbour *neighbour, uint64_t proposal);
/* Stores an event at the next position, and returns its sequence. */
uint64_t neighbour_store(struct cl_neighbour *neighbour, uint64_t proposal,
                         struct order_causes causes);
/* Promises that no further event will lie at or below the position. */
void neighbour_close(struct cl_neighbour *neighbour, uint64_t position);

/* --- cl_neighbour_holds.c --- */
void neighbour_holds_release(struct cl_neighbour *neighbour);
/* Handles a request about transactions. Returns false for any other. */
bool neighbour_holds_on_request(struct neighbour_link *link, const struct msg *msg);
/* Decides the queued requests that need not wait any longer. */
void neighbour_holds_advance(struct cl_neighbour *neighbour);
