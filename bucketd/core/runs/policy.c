/* Applies the rules of policy.h. Under rule 2, a single run is rebuilt.
 *
 * Every merge ends with the newest run, or with the new segments. `widen` then moves its start back
 * over older runs for as long as count_due finds them too narrow for their place. No merge reaches
 * into an unfinished one (first_free_run), so outputs never overlap.
 *
 * A choice is a range of segments, from..to - 1. */
#include "bucketd/core/runs/policy.h"

/* A merge starts at MERGE_SEGMENTS uncovered segments, and each run is RUN_RATIO times as wide as
 * the next. Then a stream is in about two runs at any size, and an event is written a few times. */
#define MERGE_SEGMENTS 2U
#define RUN_RATIO      3U
/* A run is narrow below this part of all runs' segments, and below this width. A merge takes at
 * least TIER_RUNS narrow runs. */
#define NARROW_PART      32U
#define NARROW_WIDTH_MAX 32U
#define TIER_RUNS        4U
/* A small merge can't be interrupted, so it stays within this width, and takes in no run that has
 * more files than this. */
#define SMALL_WIDTH_MAX 16U
#define SMALL_FILES_MAX 8U
/* While many segments wait, this many runs stay unmerged. That saves several rewrites of each. */
#define BEHIND_RUNS_MAX 12U
/* A merge should end before the log has grown by its width divided by SCHEDULE_PART. */
#define SCHEDULE_PART 4U
/* Later merges wait for it once they have covered its width divided by INTERRUPTED_PART. */
#define INTERRUPTED_PART 2U

static uint32_t first_free_run(const struct runs *runs);
static bool may_cover(const struct runs *runs, uint64_t to);
static struct merge_choice widen(const struct runs *runs, uint32_t first, uint64_t to,
                                 uint64_t narrow);
static uint32_t count_due(const struct runs *runs, uint32_t first, uint64_t width, uint64_t narrow);
static struct merge_choice restore_ratio(const struct runs *runs, uint64_t narrow);

static uint64_t width_of(const struct run *run)
{
    return run->to - run->from;
}

struct merge_choice merge_policy_choose(const struct runs *runs, struct merge_candidates log)
{
    const uint64_t end = runs_end(runs);
    const bool is_merging = runs->output_count > 0;
    const struct merge_choice otherwise = {.action = is_merging ? MERGE_CONTINUE : MERGE_NOTHING};
    if (runs_merged_segments(runs) > 0 || runs->output_count == RUN_MERGES_MAX)
        return otherwise;

    const bool is_bloated = log.are_runs_bloated && !is_merging;
    if (is_bloated && runs->count > 1)
        return (struct merge_choice){MERGE_BEGIN, 0, end};
    if (is_bloated && log.segments == 0)
        return (struct merge_choice){.action = MERGE_REBUILD};

    const uint64_t narrow = min_u64(end / NARROW_PART, NARROW_WIDTH_MAX);
    const bool is_behind = log.segments >= MERGE_POLICY_MANY_SEGMENTS;
    const uint64_t to = end + min_u64(log.segments, RUNS_MERGED_SEGMENTS_MAX);
    const bool is_crowded = runs->count - first_free_run(runs) >= BEHIND_RUNS_MAX;
    const bool is_due = is_bloated || log.segments >= MERGE_SEGMENTS;
    if (is_due && !is_crowded && may_cover(runs, to))
        return is_behind ? (struct merge_choice){MERGE_BEGIN, end, to}
                         : widen(runs, runs->count, to, narrow);
    if (is_behind && !is_crowded)
        return otherwise;

    struct merge_choice choice = restore_ratio(runs, narrow);
    if (is_crowded && choice.action != MERGE_BEGIN) /* New segments wait, so no tier would fill. */
        choice = restore_ratio(runs, 0);
    return choice.action == MERGE_BEGIN ? choice : otherwise;
}

/* The hash that a merge has reached tells which part of it is done. */
uint64_t merge_policy_overdue(const struct runs *runs, uint64_t sealed)
{
    uint64_t overdue = 0;
    for (const struct run *run = runs->outputs; run < runs->outputs + runs->output_count; run++) {
        const uint64_t done = width_of(run) * run_hash_end(run) / RUN_HASH_END;
        const uint64_t scheduled = run->to + done / SCHEDULE_PART;
        overdue = max_u64(overdue, sealed - min_u64(sealed, scheduled));
    }
    return overdue;
}

/* Returns the index of the first run that lies behind all unfinished merges. */
static uint32_t first_free_run(const struct runs *runs)
{
    return runs_find(runs, runs_merged_end(runs));
}

static bool may_cover(const struct runs *runs, uint64_t to)
{
    for (const struct run *run = runs->outputs; run < runs->outputs + runs->output_count; run++) {
        if (to - run->to > width_of(run) / INTERRUPTED_PART)
            return false;
    }
    return runs->count < RUNS_MAX - 1;
}

static struct merge_choice widen(const struct runs *runs, uint32_t first, uint64_t to,
                                 uint64_t narrow)
{
    const bool is_small = to > runs_end(runs);
    uint64_t from = first < runs->count ? runs->list[first].from : runs_end(runs);
    for (uint32_t due; (due = count_due(runs, first, to - from, narrow)) > 0; first -= due) {
        const struct run *oldest = &runs->list[first - due];
        if (is_small &&
            (to - oldest->from > SMALL_WIDTH_MAX || run_file_count(oldest) > SMALL_FILES_MAX))
            break;
        from = oldest->from;
    }
    return (struct merge_choice){MERGE_BEGIN, from, to};
}

/* Counts the runs before the `first` one that are due to be merged with a neighbour of this width.
 * Widths below `narrow` are merged in tiers. A tier also ends when it is no longer narrow. */
static uint32_t count_due(const struct runs *runs, uint32_t first, uint64_t width, uint64_t narrow)
{
    const uint32_t lowest = first_free_run(runs);
    if (width >= narrow)
        return first > lowest && width_of(&runs->list[first - 1]) < RUN_RATIO * width;
    uint32_t count = 0;
    uint64_t sum = width;
    for (; first > lowest && width_of(&runs->list[first - 1]) < 2 * width; first--, count++)
        sum += width_of(&runs->list[first - 1]);
    return count + 1 >= TIER_RUNS || sum >= narrow ? count : 0;
}

/* The merge begins at the newest runs that are due, and takes all runs behind them. */
static struct merge_choice restore_ratio(const struct runs *runs, uint64_t narrow)
{
    for (uint32_t i = runs->count; i-- > first_free_run(runs);) {
        const uint32_t due = count_due(runs, i, width_of(&runs->list[i]), narrow);
        if (due > 0)
            return widen(runs, i - due, runs_end(runs), narrow);
    }
    return (struct merge_choice){.action = MERGE_NOTHING};
}
