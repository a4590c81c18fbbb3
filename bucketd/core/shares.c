/* Connects a bucket's background merges with the supervisor, which divides the node's I/O budget
 * for merges among the buckets that are merging, and tells each its share. The bucket reports its
 * lag: the most urgent class of merges that has fallen behind (merges/pace.h), or MERGE_LAG_ROOM if
 * one has while the merges of runs wait for disk space. */
#include "bucketd/core/bucket_internal.h"

bool bucket_is_merging(const struct bucket *bucket)
{
    return merge_pace_is_active(&bucket->merge_pace);
}

void bucket_set_merge_share(struct bucket *bucket, const struct msg_merge_share *share)
{
    merge_pace_set_share(&bucket->merge_pace,
                         (struct merge_share){share->bytes_per_s, share->is_limit});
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
