/* What the roles of roles.c, crowds.c and the workers' files share. */
#pragma once

#include <stdlib.h>

#include "tests/sim/nodes/actor.h"

#define PADDING_BYTES_MAX 20000U

/* What the clocks of all buckets show. */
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

/* They lie in all buckets, and nobody loads them whole before the audit. */
static inline uint32_t probe_stream(uint64_t number)
{
    return ORACLE_ORDERS + ORACLE_ACCOUNTS + (uint32_t)(number % ORACLE_PROBES);
}

void roles_think(struct actor *actor, uint64_t ns_max);
/* Now and then it moves to another node. */
void roles_wander(struct actor *actor);
uint32_t roles_bucket_of(const struct world *world, uint32_t stream);
/* A text that doesn't compress, to be freed. */
char *roles_padding(struct actor *actor, size_t len);
/* id: "*", or the expected version. */
bool roles_append(struct actor *actor, uint32_t stream, const char *id, size_t padding);

actor_role commits_submit, commits_project, secrets_keep;
actor_role deadlines_keep, queues_produce, queues_consume, queues_audit;
