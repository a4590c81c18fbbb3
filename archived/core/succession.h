/* A split (proto/split.h) continues a store in a new generation, the successor. Its buckets are
 * uploaded while they are built, and get no cut until they are in service. So a cut proves the
 * switch, and the names of the objects tell which generation a restore needs. Pure. */
#pragma once

#include <stddef.h>

#include "common/generation.h"
#include "common/position.h"

/* A restore drops so much behind its cut without asking. */
#define BEYOND_POSITIONS_MAX (60000 * POSITIONS_PER_MS)

struct generation_facts {
    uint64_t generation;
    uint64_t predecessor; /* lower than `generation`; GENERATION_NONE: no split has made it */
    uint64_t cut;         /* the latest that all buckets have; 0: none */
    uint64_t highest_cut; /* of any object */
};

/* The generation's split is still open, was cancelled, or was lost before its first cut. */
static inline bool succession_is_staged(const struct generation_facts *facts)
{
    return facts->predecessor != GENERATION_NONE && facts->highest_cut == 0;
}

/* Returns the generation for a restore that names none, or GENERATION_NONE unless the archive has
 * exactly one store. `until` and `takes_all` are the restore's options. */
uint64_t succession_choose(const struct generation_facts *all, size_t count, uint64_t until,
                           bool takes_all);
