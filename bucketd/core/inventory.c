/* Takes the inventory of the older segments: which files they have, and what their headers say. It
 * is taken while the bucket serves, so that the time of a start doesn't grow with the store.
 *
 * 1. A start looks at the newest segments only. Those below `segments.unchecked` are assumed to
 *    have their files.
 * 2. Jobs take the inventory of those, one summary's segments at a time, from the newest on.
 * 3. The bucket counts their bytes and streams, rebuilds missing indexes and summaries, and notes
 *    missing data for repair.
 * 4. At the end, it drops the runs that may have content which their segments have lost.
 *
 * Nothing that is served meanwhile rests on the assumption:
 * - A lookup that meets a missing file treats it as a damaged one.
 * - Reads take no events from runs.
 * - Requests for the bucket's counts wait.
 * - No merge or compaction runs, and no repair replaces an unchecked segment. */
#include "bucketd/core/bucket_internal.h"

#include <inttypes.h>

#include "common/assert.h"

struct inventory_job {
    struct job job;
    struct bucket *bucket;
    struct format_salt salt; /* names the job's first segment */
    uint64_t disk_id;
    uint32_t node, count;
    struct segment_inventory found[INDEX_SUMMARY_SEGMENTS];
    bool has_summary;
};

static bool lacks_indexes(const struct bucket *bucket);
static struct inventory_job *job_new(struct bucket *bucket);
static void job_work(struct job *base, struct disk *disk);
static void job_done(struct job *base);
static void adopt(struct inventory_job *job);

void inventory_open(struct bucket *bucket)
{
    const bool is_urgent = bucket->segments.unchecked > 0 && lacks_indexes(bucket);
    while (is_urgent && bucket->segments.unchecked > 0) {
        struct inventory_job *job = job_new(bucket);
        job_work(&job->job, bucket->env->disk);
        adopt(job);
    }
    bucket->segments.is_serving = true;
    if (bucket->segments.unchecked > 0)
        env_start_job(bucket->env, &job_new(bucket)->job);
}

/* No segment has an index after a restore, and the first lookup would wait for them all. The start
 * then takes the whole inventory itself. If a start that builds the indexes was interrupted, the
 * one that it would have built last is missing, so only that one is tested. */
static bool lacks_indexes(const struct bucket *bucket)
{
    struct format_salt salt = bucket->salt;
    salt.segment = min_u64(bucket->segments.unchecked, INDEX_SUMMARY_SEGMENTS) - 1;
    return !segment_inventory_take(bucket->env->disk, &salt, bucket->wal_config.node).has_index;
}

static struct inventory_job *job_new(struct bucket *bucket)
{
    const uint32_t end = bucket->segments.unchecked;
    struct inventory_job *job = malloc(sizeof *job);
    ASSERT(job != NULL && end > 0);
    *job = (struct inventory_job){.job = {.work = job_work,
                                          .done = job_done,
                                          .discard = job_discard,
                                          .kind = JOB_READ,
                                          .indexes = end},
                                  .bucket = bucket,
                                  .salt = bucket->salt,
                                  .disk_id = wal_disk_id(bucket->wal),
                                  .node = bucket->wal_config.node,
                                  .count = (end - 1) % INDEX_SUMMARY_SEGMENTS + 1};
    job->salt.segment = end - job->count;
    return job;
}

static void job_work(struct job *base, struct disk *disk)
{
    struct inventory_job *job = (struct inventory_job *)base;
    struct format_salt salt = job->salt;
    for (uint32_t i = 0; i < job->count; i++, salt.segment++)
        job->found[i] = segment_inventory_take(disk, &salt, job->node);
    job->has_summary = index_summary_exists(disk, &job->salt, job->disk_id);
}

static void job_done(struct job *base)
{
    struct inventory_job *job = (struct inventory_job *)base;
    struct bucket *bucket = job->bucket;
    adopt(job);
    if (bucket->segments.unchecked > 0) {
        if (!bucket->stopping && bucket->copy == COPY_KEPT)
            env_start_job(bucket->env, &job_new(bucket)->job);
        return;
    }
    /* Step 4. The segments' headers tell which were rewritten without regard to the runs. */
    runs_check_families(&bucket->runs);
    REQUEST_QUEUE_EACH (queued_request, request, &bucket->waiting_infos)
        bucket_answer_info(bucket, request->link, &request->msg.u.info_req);
    request_queue_clear(&bucket->waiting_infos);
    log_debug(bucket->env->log, "segments.checked", "segments=%" PRIu32, bucket->segments.count);
}

/* Frees the job. */
static void adopt(struct inventory_job *job)
{
    struct bucket *bucket = job->bucket;
    for (uint32_t i = 0; i < job->count; i++) {
        const struct segment_inventory *found = &job->found[i];
        wal_count_segment(bucket->wal, job->salt.segment + i, found->data_err, found->data_bytes);
        segments_adopt(&bucket->segments, job->salt.segment + i, found);
    }
    bucket->segments.unchecked -= job->count;
    if (!job->has_summary)
        summaries_remake(&bucket->segments, job->salt.segment);
    free(job);
}
