/* Connects a bucket's background work with the supervisor, which divides the node's I/O for merges
 * and its budget of CPU time among the buckets that need them. The bucket also reports its lag: the
 * most urgent class of merges that has fallen behind (merges/pace.h), or MERGE_LAG_ROOM if one has
 * while the merges of runs wait for disk space. */
#include "bucketd/core/bucket_internal.h"

bool bucket_update_working(const struct bucket *bucket, struct msg_working *working)
{
    const struct budget *budget = &bucket->env->core.budget;
    const struct msg_working was = *working;
    *working = (struct msg_working){.is_merging = merge_pace_is_active(&bucket->merge_pace),
                                    .workers = budget_workers(budget),
                                    .has_appends = budget_has_appends(budget)};
    return working->is_merging != was.is_merging || working->workers != was.workers ||
           working->has_appends != was.has_appends;
}

void bucket_set_shares(struct bucket *bucket, const struct msg_shares *shares)
{
    merge_pace_set_share(&bucket->merge_pace,
                         (struct merge_share){shares->bytes_per_s, shares->is_limit});
    bucket->env->core.budget.share_ppm = shares->cpu_ppm;
}

enum merge_lag bucket_merge_lag(const struct bucket *bucket)
{
    /* The last item, for "no class is behind", is 0, which is MERGE_LAG_NONE. */
    static const enum merge_lag lags[MERGE_CLASSES + 1] = {[MERGE_IDS] = MERGE_LAG_IDS,
                                                           [MERGE_TERMS] = MERGE_LAG_TERMS,
                                                           [MERGE_RUNS] = MERGE_LAG_RUNS};
    const enum merge_lag lag = lags[merge_pace_first_behind(&bucket->merge_pace)];
    return lag != MERGE_LAG_NONE && bucket->run_jobs.scheduler.lacks_room ? MERGE_LAG_ROOM : lag;
}
