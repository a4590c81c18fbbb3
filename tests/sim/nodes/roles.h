/* Declares the helpers that the clients of the simulator of whole nodes share. A role is the
 * function that a client (actor) runs. Streams are numbered as in the oracle. */
#pragma once

#include <stdlib.h>

#include "tests/sim/nodes/actor.h"

#define PADDING_BYTES_MAX 20000U

/* Returns the time of day, which is the same on the clocks of all buckets. */
static inline uint64_t time_of_day_ms(const struct actor *actor)
{
    return NODE_EPOCH_MS + actor->world->sched.now_ns / MS;
}

static inline uint64_t version_of(struct span id)
{
    return strtoull((const char *)id.ptr, NULL, 10);
}

static inline const char *name_of(const struct actor *actor, uint32_t stream)
{
    return actor->world->oracle.streams[stream].name;
}

/* Picks one of the probes' streams. These lie in all buckets, and nobody loads them whole before
 * the audit. */
static inline uint32_t probe_stream(uint64_t number)
{
    return ORACLE_ORDERS + ORACLE_ACCOUNTS + (uint32_t)(number % ORACLE_PROBES);
}

/* Sleeps for a random time, below either 1 ms or ns_max. */
void roles_think(struct actor *actor, uint64_t ns_max);
/* Moves the client to a random node, now and then. */
void roles_wander(struct actor *actor);
uint32_t roles_bucket_of(const struct world *world, uint32_t stream);
/* Returns a string that doesn't compress. The caller frees it. */
char *roles_padding(struct actor *actor, size_t len);
/* Appends one event and tells the oracle. `id` is "*", or names the expected version. Returns true
 * if the append was acknowledged. */
bool roles_append(struct actor *actor, uint32_t stream, const char *id, size_t padding);

actor_role commits_submit, commits_project, secrets_keep;
actor_role deadlines_keep, queues_produce, queues_consume, queues_audit;
