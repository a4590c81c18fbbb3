/* Chooses the generation for a restore that names none.
 *
 * A store's newest generation is in service, and has no successor that is. The choice begins there
 * and, without takes_all, goes back to the predecessor in two cases:
 *
 * 1. The predecessor reaches --until. It may have content that was compacted before the split.
 * 2. Only some buckets have a cut yet, and none is far ahead of the predecessor. A successor that
 *    has lost objects much later is still chosen, so that the restore names the damage instead of
 *    dropping all events since the split.
 *
 * `archive remove` links a generation's successors to its predecessor. Version 0.6.0 didn't, and
 * nor does a removal by hand. Such a gap is bridged to the last generation before the missing one,
 * if that fits two splits: it has at most a quarter of the buckets, and has taken no cut since the
 * later split began. */
#include "archived/core/succession.h"

static bool is_succeeded(const struct generation_facts *all, size_t count, uint64_t generation)
{
    for (size_t i = 0; i < count; i++) {
        if (!succession_is_staged(&all[i]) &&
            succession_descends(all, count, all[i].generation, generation))
            return true;
    }
    return false;
}

static const struct generation_facts *find(const struct generation_facts *all, size_t count,
                                           uint64_t generation)
{
    for (size_t i = 0; i < count; i++) {
        if (all[i].generation == generation)
            return &all[i];
    }
    return NULL;
}

void succession_bridge(struct generation_facts *all, size_t count)
{
    for (struct generation_facts *later = all; later < all + count; later++) {
        const struct generation_facts *earlier = NULL;
        if (later->predecessor == GENERATION_NONE || find(all, count, later->predecessor) != NULL)
            continue;
        for (const struct generation_facts *at = all; at->generation < later->predecessor; at++)
            earlier = succession_is_staged(at) ? earlier : at;
        if (earlier != NULL && 4 * earlier->bucket_count <= later->bucket_count &&
            earlier->highest_cut / POSITIONS_PER_MS / 1000 <= generation_time_s(later->generation))
            later->predecessor = earlier->generation;
    }
}

bool succession_descends(const struct generation_facts *all, size_t count, uint64_t generation,
                         uint64_t ancestor)
{
    const struct generation_facts *at = find(all, count, generation);
    while (at != NULL && at->predecessor != ancestor)
        at = find(all, count, at->predecessor);
    return at != NULL;
}

uint64_t succession_choose(const struct generation_facts *all, size_t count, uint64_t until,
                           bool takes_all)
{
    const struct generation_facts *chosen = NULL;
    for (size_t i = 0; i < count; i++) {
        if (succession_is_staged(&all[i]) || is_succeeded(all, count, all[i].generation))
            continue;
        if (chosen != NULL)
            return GENERATION_NONE;
        chosen = &all[i];
    }
    while (chosen != NULL && !takes_all) {
        const struct generation_facts *before = find(all, count, chosen->predecessor);
        if (before == NULL || before->cut == 0)
            break;
        const bool reaches_until = until != 0 && until <= before->cut;
        const bool lacks_first_cut =
            chosen->cut == 0 && chosen->highest_cut <= before->cut + BEYOND_POSITIONS_MAX;
        if (!reaches_until && !lacks_first_cut)
            break;
        chosen = before;
    }
    return chosen != NULL ? chosen->generation : GENERATION_NONE;
}
