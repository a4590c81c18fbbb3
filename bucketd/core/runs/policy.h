/* Chooses which merge of a bucket's sorted runs writes the next file. The policy is pure, and looks
 * only at how many segments each run covers (its width).
 *
 * Each run should be three times as wide as the next one (leveling), because the load of a stream
 * pays for each wide run with a read or two. Narrow runs are an exception. They hold few of a large
 * store's events, and their directories stay cached, so they cost loads little. They wait until
 * four of a similar width can be merged (tiering), which saves a quarter of the bytes that merges
 * write.
 *
 * There are two kinds of merges. A small merge covers new segments, and takes in the newest runs
 * while the result stays narrow. A large merge has only runs as its inputs, so other merges can go
 * on behind it. The policy is asked before each file, and takes the first rule that applies:
 *
 *   1. A small merge that has begun is finished.
 *   2. Runs that are full of trimmed events are all merged, which drops those events.
 *   3. New segments are covered, unless the runs behind an unfinished merge would grow to more than
 *      half of its width. So a large merge ends even if appends outpace merges.
 *   4. Runs behind all unfinished merges are merged until their widths are as above. If there are
 *      a dozen such runs, this rule comes before rule 3. Until then it waits while many segments
 *      do, which saves several rewrites of each.
 *   5. The newest unfinished merge goes on.
 *
 * So unfinished merges form a stack, in which the narrowest one has priority. */
#pragma once

#include "bucketd/core/runs/runs.h"

#define MERGE_POLICY_MANY_SEGMENTS 16U

/* The state of the log, as far as the policy needs it. */
struct merge_candidates {
    /* The segments behind the runs that can be merged now. Counting may stop at
     * MERGE_POLICY_MANY_SEGMENTS. */
    uint64_t segments;
    bool are_runs_bloated; /* The runs hold clearly more than the log does. */
};

struct merge_choice {
    enum {
        MERGE_NOTHING,
        MERGE_BEGIN,    /* a merge of the segments from..to - 1 */
        MERGE_CONTINUE, /* the newest unfinished merge */
        MERGE_REBUILD,  /* The only run is bloated: drop it. */
    } action;
    uint64_t from, to;
};

struct merge_choice merge_policy_choose(const struct runs *runs, struct merge_candidates log);
/* A merge should end before the log has grown by a quarter of its width. Returns by how many
 * segments the latest merge is behind that schedule, when the log has `sealed` sealed segments. */
uint64_t merge_policy_overdue(const struct runs *runs, uint64_t sealed);
