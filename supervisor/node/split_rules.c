/* Makes the decisions of split_rules.h. A swap's next step depends only on meta.json and on which
 * directories exist. */
#include "supervisor/node/split_rules.h"

#include "common/generation.h"

static bool is_of(const struct split_store *store, uint64_t generation);

bool split_is_staged(const struct split_state *state)
{
    return split_is_open(state) && state->next_generation == state->plan.next_generation;
}

bool split_has_leftovers(const struct split_state *state)
{
    return state->has_previous ||
           (state->next_generation != GENERATION_NONE && !split_is_staged(state));
}

unsigned split_own_children(const struct msg_split_plan *plan, uint32_t node,
                            uint32_t ret_children[static BUCKET_COUNT_MAX])
{
    unsigned count = 0;
    for (uint32_t child = 0; plan->replicas > 0 && child < plan->children; child++) {
        const struct placement nodes = split_nodes(plan, child);
        if (placement_has(&nodes, node))
            ret_children[count++] = child;
    }
    return count;
}

/* A switch needs no higher revision, because one that only a hello has told of has no number. */
enum split_verdict split_judge(const struct split_state *state, const struct split_store *store,
                               const struct msg_split_plan *plan)
{
    const bool is_switched = plan->phase == SPLIT_SWITCHED;
    if (!split_plan_is_valid(plan) || plan->children > store->partition_count ||
        plan->next_generation == GENERATION_INITIAL)
        return VERDICT_IGNORE;
    if (is_switched && is_of(store, plan->generation) && plan->children > store->bucket_count)
        return VERDICT_SWITCH;
    const bool is_own = is_of(store, split_generation_after(plan)) &&
                        (is_switched ? plan->children : plan->parents) == store->bucket_count;
    return is_own && split_revision(plan) > split_revision(&state->plan) ? VERDICT_STORE
                                                                         : VERDICT_IGNORE;
}

uint64_t split_generation_after(const struct msg_split_plan *plan)
{
    return plan->phase == SPLIT_SWITCHED ? plan->next_generation : plan->generation;
}

/* The removal of DIR/next doesn't wait for meta.json: the end of its plan is committed, and a full
 * disk may need that space for the file. A new plan waits until the last parents are gone, so that
 * the disk never holds the events three times. */
enum split_chore split_next_chore(const struct split_state *state, const struct split_facts *facts)
{
    if (facts->is_busy)
        return CHORE_NONE;
    if (state->next_generation != GENERATION_NONE && !split_is_staged(state))
        return CHORE_REMOVE_NEXT;
    if (!facts->is_saved)
        return CHORE_NONE;
    if (state->has_previous)
        return facts->children_serve ? CHORE_REMOVE_PREVIOUS : CHORE_NONE;
    if (!split_is_open(state) || facts->has_failed)
        return CHORE_NONE;
    if (!split_is_staged(state))
        return CHORE_RECORD_NEXT;
    return facts->has_children ? CHORE_START : CHORE_NONE;
}

/* Only the retired directory tells the parents from the children, since both are called DIR/buckets
 * in their time. Children of another plan stay where they are, and are removed as leftovers. */
enum swap_step swap_next_step(const struct split_state *state, uint64_t generation,
                              struct swap_dirs dirs)
{
    if (!state->is_swapping)
        return SWAP_DONE;
    if (!dirs.has_retired)
        return dirs.has_buckets ? SWAP_RETIRE : SWAP_MAKE_BUCKETS;
    return dirs.has_children && state->next_generation == generation ? SWAP_PROMOTE : SWAP_DONE;
}

static bool is_of(const struct split_store *store, uint64_t generation)
{
    return store->generation == GENERATION_NONE || store->generation == generation;
}
