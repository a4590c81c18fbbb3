/* Plans a merge of `count` tables from the index `first` on, or a new table from segments if
 * `count` is 0. The first rule that applies wins:
 *
 * 1. A gap is wider than TABLE_GAP_MAX, and TABLE_TIER adjacent tables have similar widths: merge
 *    that tier. This keeps the number of tables logarithmic while a long backlog is worked off, as
 *    after an upgrade, where rule 3 would write the same entries again and again.
 * 2. There is a gap: build a table from the first few segments of the newest one.
 * 3. A table is less than TABLE_RATIO times as wide as its newer neighbour: merge them.
 *
 * A plan always covers adjacent segments, and stays within planning->within and width_max. */
#include "bucketd/core/tables/plan.h"

/* The tables of a tier are together at least this many times as wide as the widest of them. */
#define TIER_GROWTH 6U

static bool find_gap(const struct table_planning *planning, struct table_range *ret_gap);
static bool trim_gap(const struct table_planning *planning, struct table_range *gap);
static uint32_t count_indexed(const struct table_planning *planning, struct table_range range);
static bool find_tier(const struct table_planning *planning, struct table_plan *plan);
static bool find_narrow(const struct table_planning *planning, struct table_plan *plan);

static uint32_t width_of(struct table_range range)
{
    return range.to - range.from;
}

static bool is_allowed(const struct table_planning *planning, struct table_range range)
{
    return range.from >= planning->within.from && range.to <= planning->within.to &&
           width_of(range) <= planning->width_max;
}

/* Adds the table before those of the plan. Returns false if there is no adjacent one. */
static bool extend(const struct table_planning *planning, struct table_plan *plan)
{
    if (plan->first == 0 || planning->tables[plan->first - 1].to != plan->range.from)
        return false;
    plan->range.from = planning->tables[--plan->first].from;
    plan->count++;
    return true;
}

bool table_plan_next(const struct table_planning *planning, struct table_plan *ret_plan)
{
    struct table_plan plan = {0};
    struct table_range gap = {0};
    const bool has_gap = find_gap(planning, &gap);
    if (has_gap && (width_of(gap) <= TABLE_GAP_MAX || !find_tier(planning, &plan)))
        plan.range = (struct table_range){gap.from, gap.from + count_indexed(planning, gap)};
    /* A tier that is too wide for now holds further builds back, so that tables don't pile up. */
    if (has_gap ? !is_allowed(planning, plan.range) : !find_narrow(planning, &plan))
        return false;
    *ret_plan = plan;
    return true;
}

/* Finds the newest gap at whose start a table can be built. */
static bool find_gap(const struct table_planning *planning, struct table_range *ret_gap)
{
    uint32_t to = planning->within.to;
    for (uint32_t i = planning->count; to > planning->within.from; i--) {
        const struct table_range before = i > 0 ? planning->tables[i - 1] : (struct table_range){0};
        struct table_range gap = {(uint32_t)max_u64(before.to, planning->within.from), to};
        if (trim_gap(planning, &gap)) {
            *ret_gap = gap;
            return true;
        }
        to = before.from;
    }
    return false;
}

/* Moves the gap's start past segments whose index is only in memory, where it may stay for good. A
 * new table needs TABLE_BUILD_MIN segments, unless it closes a gap before another table. Returns
 * false if no table can be built in the gap. */
static bool trim_gap(const struct table_planning *planning, struct table_range *gap)
{
    const bool is_inner = gap->to < planning->within.to;
    while (gap->from < gap->to) {
        const uint32_t count = count_indexed(planning, *gap);
        if (count >= TABLE_BUILD_MIN || (is_inner && count == width_of(*gap)))
            return true;
        gap->from += count + 1;
    }
    return false;
}

/* Returns how many segments at the start of the range one new table can take. */
static uint32_t count_indexed(const struct table_planning *planning, struct table_range range)
{
    uint32_t count = 0;
    while (count < min_u64(width_of(range), TABLE_BUILD_MAX) &&
           planning->is_indexed(planning->ctx, range.from + count))
        count++;
    return count;
}

/* Rule 1. */
static bool find_tier(const struct table_planning *planning, struct table_plan *plan)
{
    for (uint32_t end = planning->count; end >= TABLE_TIER; end--) {
        const uint32_t to = planning->tables[end - 1].to;
        struct table_plan tier = {.range = {to, to}, .first = end};
        uint64_t widest = 0;
        while (tier.count < TABLE_TIER && extend(planning, &tier))
            widest = max_u64(widest, width_of(planning->tables[tier.first]));
        if (tier.count == TABLE_TIER && tier.range.from >= planning->within.from &&
            width_of(tier.range) >= TIER_GROWTH * widest &&
            width_of(tier.range) <= TABLE_SEGMENTS_MAX) {
            *plan = tier;
            return true;
        }
    }
    return false;
}

/* Rule 3. Finds the newest table whose predecessor is too narrow, and adds further predecessors
 * while they are too narrow for the sum. */
static bool find_narrow(const struct table_planning *planning, struct table_plan *plan)
{
    for (uint32_t i = planning->count; i-- > 1;) {
        *plan = (struct table_plan){.range = planning->tables[i], .first = i, .count = 1};
        struct table_plan wider = *plan;
        while (wider.count < TABLE_INPUTS_MAX && extend(planning, &wider) &&
               width_of(planning->tables[wider.first]) < TABLE_RATIO * width_of(plan->range) &&
               is_allowed(planning, wider.range))
            *plan = wider;
        if (plan->count > 1)
            return true;
    }
    return false;
}
