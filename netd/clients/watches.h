/* The streams that a connection watches, and those that it has asked to watch in vain. Their memory
 * counts in the bound that all clients share (arrivals.h). Pure. */
#pragma once

#include "common/buf.h"
#include "common/hash_index.h"
#include "common/uuid.h"
#include "netd/clients/arrivals.h"

/* Of one connection. */
#define WATCHED_MAX 10000U

/* A stream as WATCH met it. */
struct watched {
    struct uuid key;
    struct span name;
    uint64_t length; /* its next version; 0: there was no such stream */
    bool gone;       /* it had had events, and none was left */
};

/* Zeroed is empty. It may be moved. */
struct watches {
    struct buf list; /* pointers to its entries, in the order of their first WATCH */
    struct hash_index index;
    struct buf missed; /* a Bloom filter of the names in WATCH commands that failed */
    struct arrivals *arrivals;
    uint64_t bytes; /* that it has taken from those */
};

static inline uint32_t watches_count(const struct watches *watches)
{
    return (uint32_t)watches->index.count;
}

static inline bool watches_are_empty(const struct watches *watches)
{
    return watches->bytes == 0;
}

const struct watched *watches_at(const struct watches *watches, uint32_t index);
bool watches_have(const struct watches *watches, const struct uuid *key, struct span name);
/* The memory that one more stream takes. */
uint64_t watches_cost(struct span name);
/* The name is copied. Of a stream that is watched already, the older state counts. seed: random. */
void watches_add(struct watches *watches, struct arrivals *arrivals, const struct watched *stream,
                 uint64_t seed);

/* A WATCH of `count` streams has failed, and this is one of them. */
void watches_miss(struct watches *watches, struct arrivals *arrivals, struct span name,
                  uint32_t count);
/* A failed WATCH has named this stream, and no other one has watched it. Rarely true of others. */
bool watches_lack(const struct watches *watches, const struct uuid *key, struct span name);

void watches_release(struct watches *watches);
