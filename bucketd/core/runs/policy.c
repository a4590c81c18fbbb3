/* Chooses the next merge by the rules in policy.h. */
#include "bucketd/core/runs/policy.h"

/* This many uncovered segments start a merge, and each run is RUN_RATIO times as wide as the next.
 * Then a stream is in about two runs at any size, and an event is written a few times. */
#define MERGE_SEGMENTS 2U
#define RUN_RATIO      3U
/* A small merge can't be interrupted, so it stays within this width, and takes in no run that has
 * more files than this. */
#define SMALL_WIDTH_MAX 16U
#define SMALL_FILES_MAX 8U
/* While many segments wait, this many runs stay unmerged. That saves several rewrites of each. */
#define BEHIND_RUNS_MAX 12U
/* The log should grow by at most this part of a merge's width until the merge ends, */
#define SCHEDULE_PART 4U
/* and other merges wait for it once they have covered this part. */
#define INTERRUPTED_PART 2U

static uint32_t first_free_run(const struct runs *runs);
static bool may_cover(const struct runs *runs, uint64_t to);
static struct merge_choice widen(const struct runs *runs, uint32_t first, uint64_t to);
static struct merge_choice restore_ratio(const struct runs *runs);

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

    const bool is_behind = log.segments >= MERGE_POLICY_MANY_SEGMENTS;
    const uint64_t to = end + min_u64(log.segments, RUNS_MERGED_SEGMENTS_MAX);
    const bool is_crowded = runs->count - first_free_run(runs) >= BEHIND_RUNS_MAX;
    const bool is_due = is_bloated || log.segments >= MERGE_SEGMENTS;
    if (is_due && !is_crowded && may_cover(runs, to))
        return is_behind ? (struct merge_choice){MERGE_BEGIN, end, to}
                         : widen(runs, runs->count, to);
    if (is_behind && !is_crowded)
        return otherwise;

    const struct merge_choice choice = restore_ratio(runs);
    return choice.action == MERGE_BEGIN ? choice : otherwise;
}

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

/* The merge has the runs from `first` on. It takes in each older one that would be too narrow. */
static struct merge_choice widen(const struct runs *runs, uint32_t first, uint64_t to)
{
    const bool is_small = to > runs_end(runs);
    const uint32_t lowest = first_free_run(runs);
    uint64_t from = first < runs->count ? runs->list[first].from : runs_end(runs);
    for (; first > lowest; first--) {
        const struct run *older = &runs->list[first - 1];
        const bool is_large =
            to - older->from > SMALL_WIDTH_MAX || run_file_count(older) > SMALL_FILES_MAX;
        if (width_of(older) >= RUN_RATIO * (to - from) || (is_small && is_large))
            break;
        from = older->from;
    }
    return (struct merge_choice){MERGE_BEGIN, from, to};
}

/* The merge begins at the newest run that is too narrow, and takes all runs behind it. */
static struct merge_choice restore_ratio(const struct runs *runs)
{
    const uint32_t lowest = first_free_run(runs);
    for (uint32_t end = runs->count; end > lowest + 1; end--) {
        if (width_of(&runs->list[end - 2]) < RUN_RATIO * width_of(&runs->list[end - 1]))
            return widen(runs, end - 2, runs_end(runs));
    }
    return (struct merge_choice){.action = MERGE_NOTHING};
}
