/* The streams that a connection watches, and those for which its WATCH has failed. Their memory
 * counts in the bound that all clients share (arrivals.h). Pure. */
#pragma once

#include "common/buf.h"
#include "common/hash_index.h"
#include "common/uuid.h"
#include "netd/clients/arrivals.h"

/* The most streams that one connection watches. */
#define WATCHED_MAX 10000U

/* A stream's state when WATCH looked at it. */
struct watched {
    struct uuid key;
    struct span name;
    uint64_t length; /* the next version; 0 if there was no such stream */
    bool gone;       /* The stream had had events, and none was left. */
};

/* A zeroed one is empty. The struct may be moved. */
struct watches {
    struct buf list; /* pointers to its entries, in the order of their first WATCH */
    struct hash_index index;
    struct buf missed; /* a Bloom filter of the names in WATCH commands that failed */
    struct arrivals *arrivals;
    uint64_t bytes; /* the bytes that are charged to `arrivals` */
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
/* Returns the memory that one more stream takes. */
uint64_t watches_cost(struct span name);
/* Adds a stream, and copies its name. If the stream is watched already, the older state counts.
 * `seed` must be random. */
void watches_add(struct watches *watches, struct arrivals *arrivals, const struct watched *stream,
                 uint64_t seed);

/* Notes one of the `count` streams of a WATCH that has failed. */
void watches_miss(struct watches *watches, struct arrivals *arrivals, struct span name,
                  uint32_t count);
/* Whether a failed WATCH has named this stream, and no successful one. Rarely, this is also true of
 * another stream that isn't watched. */
bool watches_lack(const struct watches *watches, const struct uuid *key, struct span name);

void watches_release(struct watches *watches);
