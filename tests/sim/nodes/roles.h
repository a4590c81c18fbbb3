/* What the roles of roles.c and crowds.c share. */
#pragma once

#include "tests/sim/nodes/actor.h"

static inline const char *name_of(const struct actor *actor, uint32_t stream)
{
    return actor->world->oracle.streams[stream].name;
}

/* They lie in all buckets, and nobody loads them whole before the audit. */
static inline uint32_t probe_stream(uint64_t number)
{
    return ORACLE_ORDERS + ORACLE_ACCOUNTS + (uint32_t)(number % ORACLE_PROBES);
}

/* id: "*", or the expected version. padding: bytes that don't compress. */
bool roles_append(struct actor *actor, uint32_t stream, const char *id, size_t padding);
