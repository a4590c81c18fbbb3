/* Chooses the generation for a restore. Pure.
 *
 * A split (proto/split.h) continues a store in a new generation, the successor. Its buckets are
 * uploaded while they are built, but get no cut until they are in service. So a cut in an object's
 * name proves that the store has switched to the successor. */
#pragma once

#include <stddef.h>

#include "common/generation.h"
#include "common/position.h"

/* A restore drops up to a minute of events after its cut. Beyond that it needs --until or --all. */
#define BEYOND_POSITIONS_MAX (60000 * POSITIONS_PER_MS)

struct generation_facts {
    uint64_t generation;
    uint64_t predecessor; /* the older generation that was split, or GENERATION_NONE */
    uint64_t cut;         /* the latest cut that all buckets have, or 0 */
    uint64_t highest_cut; /* the latest cut of any object, or 0 */
    uint32_t bucket_count;
};

/* Whether the generation's split is still open, was cancelled, or was lost before its first cut. */
static inline bool succession_is_staged(const struct generation_facts *facts)
{
    return facts->predecessor != GENERATION_NONE && facts->highest_cut == 0;
}

/* Closes the chain where a predecessor is missing, as far as names tell what came before that.
 * `all` has the archive's generations, the oldest first. */
void succession_bridge(struct generation_facts *all, size_t count);
/* Whether one split or several have made `generation` from `ancestor`. */
bool succession_descends(const struct generation_facts *all, size_t count, uint64_t generation,
                         uint64_t ancestor);
/* Returns the generation for a restore that names none, or GENERATION_NONE unless the archive has
 * exactly one store. `until` and `takes_all` are the restore's --until (or 0) and --all. */
uint64_t succession_choose(const struct generation_facts *all, size_t count, uint64_t until,
                           bool takes_all);
