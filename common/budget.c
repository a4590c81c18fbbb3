/* A step moves its kind's due time on by its cost, divided by the share. So there are no tokens to
 * save up, and work that has rested earns no burst. */
#include "common/budget.h"

#include "common/bytes.h"

#define PPM 1000000U
/* The budget is this part of the node's CPUs. */
#define CPUS_PART 4U
#define RARE_NS   1000000000U
/* Appends and workers count for one to two windows. */
#define WINDOW_NS 200000000U
/* Timers fire up to this late, which mustn't cost the work its share. */
#define LATE_NS 1000000U
/* One costly step stops its work for no longer than this. */
#define REST_NS_MAX 250000000U
#define LEAD_TIMES  4U
/* A copy is a degree behind for each so many steps that it owes. Far behind, it saves the overhead
 * of small steps. */
#define DEGREE_STEPS       16U
#define LARGE_STEPS_BEHIND 4U

uint64_t budget_turn(struct budget *budget, uint64_t now_ns)
{
    if (now_ns >= budget->window_end_ns) {
        budget->seen_before = budget->seen;
        budget->seen = 0;
        budget->window_end_ns = now_ns + WINDOW_NS;
    }
    return (budget->seen | budget->seen_before) != 0 ? budget->window_end_ns : UINT64_MAX;
}

uint64_t budget_charge(struct budget *budget, struct budget_step step)
{
    uint64_t *due_ns = &budget->due_ns[step.kind];
    if (step.own_due_ns < step.began_ns + RARE_NS)
        budget->seen |= 1U << step.kind;
    const uint64_t given_ppm = budget->share_ppm != 0 ? budget->share_ppm : budget_divide(1, 1);
    const uint64_t share_ppm = min_u64(given_ppm, PPM) << min_u64(step.behind, BUDGET_URGENT);
    if (!budget_is_tight(budget) || share_ppm >= PPM || step.behind >= BUDGET_URGENT)
        return step.own_due_ns;
    const uint64_t from_ns = max_u64(*due_ns, step.began_ns - min_u64(step.began_ns, LATE_NS));
    *due_ns = min_u64(from_ns + (step.cpu_ns * PPM / share_ppm), step.began_ns + REST_NS_MAX);
    return max_u64(*due_ns, step.own_due_ns);
}

uint64_t budget_divide(uint32_t cpus, uint64_t workers)
{
    return max_u64((uint64_t)cpus * PPM / CPUS_PART / max_u64(workers, 1), 1);
}

void chase_on_step(struct chase *chase, uint64_t copied, uint64_t end_idx)
{
    if (chase->end_idx != 0 && end_idx > chase->end_idx)
        chase->owed += LEAD_TIMES * (end_idx - chase->end_idx);
    chase->end_idx = end_idx;
    chase->owed -= min_u64(chase->owed, copied);
    chase->behind = chase->owed / DEGREE_STEPS / max_u64(copied, 1);
}

bool chase_takes_small_steps(const struct chase *chase, const struct budget *budget)
{
    return budget_is_tight(budget) && chase->behind < LARGE_STEPS_BEHIND;
}
