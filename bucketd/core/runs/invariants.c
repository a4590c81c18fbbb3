/* Asserts the invariants that runs.h lists, for the simulators.
 *
 * The cost is a few comparisons for each run, because run_add_file has already asserted that a
 * run's files have no gaps. */
#include "bucketd/core/runs/runs.h"

#include "common/assert.h"

static void check_output(const struct runs *runs, uint32_t i);
static uint64_t merged_hashes(const struct runs *runs, const struct run *run);
static void check_files(const struct run *run, uint64_t hash);

void runs_check_invariants(const struct runs *runs)
{
    ASSERT(runs->count <= RUNS_MAX && runs->output_count <= RUN_MERGES_MAX);
    ASSERT(runs_have_files(runs) == (runs->bytes > 0));
    for (uint32_t i = 0; i < runs->count; i++) {
        const struct run *run = &runs->list[i];
        ASSERT(run->from == (i > 0 ? runs->list[i - 1].to : 0) && run->from < run->to);
        ASSERT(run_hash_end(run) == RUN_HASH_END);
        check_files(run, merged_hashes(runs, run));
    }
    for (uint32_t i = 0; i < runs->output_count; i++)
        check_output(runs, i);
}

static bool is_boundary(const struct runs *runs, uint64_t segment)
{
    const uint32_t i = runs_find(runs, segment);
    return segment == (i < runs->count ? runs->list[i].from : runs_end(runs));
}

static void check_output(const struct runs *runs, uint32_t i)
{
    const struct run *output = &runs->outputs[i];
    const bool is_newest = i + 1 == runs->output_count;
    ASSERT(output->from < output->to && (is_newest || output->to <= output[1].from));
    ASSERT(is_boundary(runs, output->from));
    ASSERT(is_boundary(runs, output->to) || (is_newest && output->to > runs_end(runs)));
    ASSERT(runs_merged_segments(runs) <= RUNS_MERGED_SEGMENTS_MAX);
    ASSERT(run_hash_end(output) < RUN_HASH_END && (is_newest || output->files.len > 0));
    if (output->files.len > 0)
        check_files(output, 0);
}

/* Returns the hash below which an output has taken the place of this run. */
static uint64_t merged_hashes(const struct runs *runs, const struct run *run)
{
    for (const struct run *at = runs->outputs; at < runs->outputs + runs->output_count; at++) {
        if (at->from <= run->from && run->to <= at->to)
            return run_hash_end(at);
    }
    return 0;
}

/* The run's first file must be the one that has this hash. */
static void check_files(const struct run *run, uint64_t hash)
{
    const struct run_header *first = &run_file_at(run, 0)->header;
    ASSERT(first->hash_from <= hash && hash < first->hash_end);
    ASSERT(first->id.from == run->from && first->id.to == run->to);
}
