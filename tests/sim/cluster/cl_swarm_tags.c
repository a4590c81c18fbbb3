/* Draws the workload of a seed that uses tags: how many tags exist, how often events, conditions
 * and queries have them, and whether their hashes in the index (terms) collide.
 *
 * Some planted bugs, which are switched on deliberately to test the checks, show only under certain
 * faults or settings. The table `needs` names these, and a run with such a bug always turns them
 * on.
 *
 * A "swarm" is all that a seed of the cluster simulator draws. PICK draws one of its arguments, and
 * chances are in millionths. A condition refuses an append if a query has a match. Its search has a
 * budget, `condition_cost`, and one that needs more is "far". Tags need the global order of events
 * (CL_ORDER). */
#include "bucketd/core/index/terms.h"
#include "tests/sim/planted/planted.h"
#include "tests/sim/cluster/cl_internal.h"

enum need {
    NEEDS_FAR = 1 << 0,        /* a tiny budget */
    NEEDS_COLLISIONS = 1 << 1, /* hashes of tags collide */
    NEEDS_CUTS = 1 << 2,       /* leaders lose their uncommitted entries */
    NEEDS_LOST_INDEXES = 1 << 3,
    NEEDS_ERASURES = 1 << 4,
};

static const unsigned needs[PLANT_COUNT] = {
    [PLANT_FAR_HOLDS] = NEEDS_FAR,
    [PLANT_FAR_SKIPS] = NEEDS_FAR,
    [PLANT_TERMS_KEPT_AFTER_CUT] = NEEDS_CUTS,
    [PLANT_TERMS_LOST_AS_NONE] = NEEDS_LOST_INDEXES,
    [PLANT_TERM_BELIEVED] = NEEDS_COLLISIONS,
    [PLANT_DELETED_MATCHES] = NEEDS_ERASURES,
    [PLANT_TERM_TABLE_LOST] = NEEDS_LOST_INDEXES | NEEDS_ERASURES | NEEDS_COLLISIONS,
    [PLANT_TERM_OFFSETS_STALE] = NEEDS_ERASURES | NEEDS_COLLISIONS,
};

void cl_swarm_prepare_tags(struct cl_swarm *swarm, int plant)
{
    bool *faults = swarm->faults;
    faults[CL_ORDER] = true;
    faults[CL_DELETE] |= (needs[plant] & NEEDS_ERASURES) != 0;
    if ((needs[plant] & NEEDS_CUTS) != 0) {
        faults[CL_CUT] = faults[CL_PAUSE] = true;
        faults[CL_INDEX] = false;
    }
    if ((needs[plant] & NEEDS_LOST_INDEXES) != 0)
        faults[CL_INDEX] = faults[CL_KILL] = true;
}

void cl_swarm_draw_tags(struct cl_swarm *swarm, int plant, struct prng *prng)
{
    struct cl_workload *workload = &swarm->workload;
    struct cl_tags_workload *tags = &workload->tags;
    tags->count = PICK(prng, 4, 20, 300);
    tags->event_chance = PICK(prng, 100000, 700000, 1000000);
    tags->condition_chance = PICK(prng, 0, 200000, 700000);
    tags->query_chance = PICK(prng, 100000, 500000, 1000000);
    /* Most seeds have fewer other reasons for a refusal. */
    if (prng_chance(prng, 700000)) {
        /* Fewer appends expect a version, or watch a stream. */
        workload->exact_chance /= 8;
        workload->guard_chance /= 4;
    }
    if (prng_chance(prng, 400000) || (needs[plant] & NEEDS_FAR) != 0)
        swarm->config.condition_cost = PICK(prng, 1, 1, 500, 5000);
    tags->collide = prng_chance(prng, 400000) || (needs[plant] & NEEDS_COLLISIONS) != 0;
    if (tags->collide)
        term_space_narrow(&swarm->config.cluster_id);
}
