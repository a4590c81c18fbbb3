/* What the two halves of the second bucket share: cl_neighbour.c has its links and its events,
 * cl_neighbour_holds.c its part in transactions over several keys. */
#pragma once

#include "tests/sim/cluster/cl_internal.h"

struct neighbour_link {
    struct cl_neighbour *neighbour;
    struct buf requests, replies; /* on their way */
    uint64_t number;              /* of its netd: what was planned for an earlier one is void */
    bool follows;
};

struct cl_neighbour {
    struct cluster *cluster;
    struct prng prng;
    uint64_t high;
    struct buf positions; /* uint64_t, by sequence */
    struct neighbour_link links[CL_CLIENTS_MAX];
    /* Of transactions. */
    uint64_t away_until_ns; /* it takes no requests before */
    uint64_t lengths[NEIGHBOUR_KEYS];
    struct buf holds, line, parts;
    uint64_t holds_begun;
};

/* --- cl_neighbour.c --- */
struct buf *neighbour_outbox(struct neighbour_link *link);
uint64_t neighbour_next_position(const struct cl_neighbour *neighbour, uint64_t proposal);
/* Stores an event at the next position, and returns its sequence. */
uint64_t neighbour_store(struct cl_neighbour *neighbour, uint64_t proposal,
                         struct order_causes causes);
/* No event will lie at or below the position. */
void neighbour_close(struct cl_neighbour *neighbour, uint64_t position);

/* --- cl_neighbour_holds.c --- */
void neighbour_holds_release(struct cl_neighbour *neighbour);
/* False: the request isn't about transactions. */
bool neighbour_holds_on_request(struct neighbour_link *link, const struct msg *msg);
/* Decides what need not wait any longer. */
void neighbour_holds_advance(struct cl_neighbour *neighbour);
