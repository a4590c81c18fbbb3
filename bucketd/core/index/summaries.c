/* The summaries of a bucket's older segments: made in the pool when the last of their segments is
 * sealed, looked at before the segments themselves. All of it can be lost without harm. */
#include "bucketd/core/index/catalog.h"

#include <stdlib.h>

#include "common/assert.h"

struct summary_job {
    struct job job;
    struct segments *segments;
    uint32_t number; /* in segments.summaries */
    struct format_salt salt;
    uint64_t disk_id;
    enum err err;
};

static bool skip(enum err found, uint32_t *left, bool *waits);
static void attach(struct segments *segments, uint32_t number);
static struct summary *summary_at(struct segments *segments, uint32_t left);
static bool is_complete(const struct segments *segments, uint32_t number);
static struct format_salt summary_salt(const struct segments *segments, uint32_t number);
static void start_job(struct segments *segments, uint32_t number);
static void job_work(struct job *job, struct disk *disk);
static void job_done(struct job *job);
static void job_resume(struct job *base);

void summaries_open(struct segments *segments)
{
    for (uint32_t i = 0; i < segments->count; i++) {
        uint64_t number = segments->list[i].number;
        if (number % INDEX_SUMMARY_SEGMENTS == INDEX_SUMMARY_SEGMENTS - 1)
            summaries_update(segments, number);
    }
}

void summaries_update(struct segments *segments, uint64_t segment)
{
    uint32_t number = (uint32_t)(segment / INDEX_SUMMARY_SEGMENTS);
    if (!is_complete(segments, number))
        return;
    if (number >= segments->summaries_len) {
        segments->summaries =
            realloc(segments->summaries, (number + 1) * sizeof *segments->summaries);
        ASSERT(segments->summaries != NULL);
        memset(segments->summaries + segments->summaries_len, 0,
               (number + 1 - segments->summaries_len) * sizeof *segments->summaries);
        segments->summaries_len = number + 1;
    }
    struct summary *summary = &segments->summaries[number];
    if (summary->index != NULL || summary->building)
        return;
    const struct format_salt salt = summary_salt(segments, number);
    if (salt.segment < segments->unchecked ||
        index_summary_exists(segments->config.env->disk, &salt, wal_disk_id(segments->config.wal)))
        attach(segments, number);
    else
        start_job(segments, number);
}

void summaries_remake(struct segments *segments, uint64_t segment)
{
    const uint64_t number = segment / INDEX_SUMMARY_SEGMENTS;
    if (number < segments->summaries_len && segments->summaries[number].index != NULL) {
        index_summary_free(segments->summaries[number].index);
        segments->summaries[number].index = NULL;
    }
    summaries_update(segments, segment);
}

static void attach(struct segments *segments, uint32_t number)
{
    const struct format_salt salt = summary_salt(segments, number);
    segments->summaries[number].index = index_summary_attach(
        &segments->config.pager->disk, &salt, wal_disk_id(segments->config.wal), &segments->cache);
}

void summaries_release(struct segments *segments)
{
    for (uint32_t i = 0; i < segments->summaries_len; i++) {
        if (segments->summaries[i].index != NULL)
            index_summary_free(segments->summaries[i].index);
    }
    free(segments->summaries);
}

bool summaries_skip_stream(struct segments *segments, uint32_t partition, struct span stream,
                           uint32_t *left, bool *waits)
{
    struct summary *summary = summary_at(segments, *left);
    return summary != NULL &&
           skip(index_summary_find_stream(summary->index, partition, stream), left, waits);
}

bool summaries_skip_event(struct segments *segments, const struct uuid *event_id, uint32_t *left,
                          bool *waits)
{
    struct summary *summary = summary_at(segments, *left);
    return summary != NULL && skip(index_summary_find_event(summary->index, event_id), left, waits);
}

struct index_summary *summaries_of_part(struct segments *segments, uint32_t i, uint32_t *ret_first)
{
    const uint64_t number = segments->list[i].number;
    const uint32_t before = (uint32_t)(number % INDEX_SUMMARY_SEGMENTS);
    if (before > i || segments->count - (i - before) < INDEX_SUMMARY_SEGMENTS ||
        segments->list[i - before].number != number - before)
        return NULL;
    struct summary *summary = summary_at(segments, i - before + INDEX_SUMMARY_SEGMENTS);
    if (summary == NULL)
        return NULL;
    *ret_first = i - before;
    return summary->index;
}

static bool skip(enum err found, uint32_t *left, bool *waits)
{
    if (found == ERR_OK)
        return false;
    *waits |= found == ERR_AGAIN;
    *left -= INDEX_SUMMARY_SEGMENTS;
    return true;
}

/* The summary whose segments are exactly the last ones of the `left` parts; NULL where there is
 * none that can be used. */
static struct summary *summary_at(struct segments *segments, uint32_t left)
{
    if (left < INDEX_SUMMARY_SEGMENTS)
        return NULL;
    uint64_t last = segments->list[left - 1].number;
    uint64_t number = last / INDEX_SUMMARY_SEGMENTS;
    if (last % INDEX_SUMMARY_SEGMENTS != INDEX_SUMMARY_SEGMENTS - 1 ||
        number >= segments->summaries_len)
        return NULL;
    struct summary *summary = &segments->summaries[number];
    if (summary->index != NULL && index_summary_fault(summary->index) != ERR_OK) {
        if (index_summary_fault(summary->index) != ERR_NOTFOUND)
            log_warn(segments->config.env->log, "summary.damaged", "summary=%lu", number);
        index_summary_free(summary->index);
        summary->index = NULL;
        if (!summary->building)
            start_job(segments, (uint32_t)number);
    }
    /* A damaged segment that had to be indexed anew may have come out as several parts, or stay in
     * memory: then this is no run of so many parts any more. */
    const struct segment *first = &segments->list[left - INDEX_SUMMARY_SEGMENTS];
    bool one_run = first->number == last - (INDEX_SUMMARY_SEGMENTS - 1) && !segments->holed;
    return summary->index != NULL && one_run ? summary : NULL;
}

/* All its segments are there, each in one part, whose index is in files. */
static bool is_complete(const struct segments *segments, uint32_t number)
{
    uint64_t first = (uint64_t)number * INDEX_SUMMARY_SEGMENTS;
    uint32_t i;
    if (!segments_find_part(segments, first, &i) || segments->count - i <= INDEX_SUMMARY_SEGMENTS)
        return false;
    for (uint32_t k = 0; k < INDEX_SUMMARY_SEGMENTS; k++) {
        const struct segment *segment = &segments->list[i + k];
        bool in_files = segment->index == NULL || index_in_files(segment->index);
        if (segment->number != first + k || !in_files || segment->hole_before)
            return false;
    }
    return true;
}

static struct format_salt summary_salt(const struct segments *segments, uint32_t number)
{
    struct format_salt salt = segments->salt;
    salt.segment = (uint64_t)number * INDEX_SUMMARY_SEGMENTS;
    return salt;
}

static void start_job(struct segments *segments, uint32_t number)
{
    struct summary_job *job = calloc(1, sizeof *job);
    ASSERT(job != NULL);
    *job = (struct summary_job){
        .job = {.work = job_work,
                .done = job_done,
                .resume = job_resume,
                .discard = job_discard,
                .kind = JOB_BUILD,
                .segment = (uint64_t)number * INDEX_SUMMARY_SEGMENTS,
                .indexes = INDEX_SUMMARY_SEGMENTS},
        .segments = segments,
        .number = number,
        .salt = summary_salt(segments, number),
        .disk_id = wal_disk_id(segments->config.wal),
    };
    segments->summaries[number].building = true;
    env_start_job(segments->config.env, &job->job);
}

static void job_work(struct job *base, struct disk *disk)
{
    struct summary_job *job = (struct summary_job *)base;
    job->err = index_summary_write(disk, &job->salt, job->disk_id);
}

/* A corrupt index is no reason for a retry: its rebuild asks for the summary again. */
static void job_done(struct job *base)
{
    const struct summary_job *job = (struct summary_job *)base;
    struct segments *segments = job->segments;
    const uint32_t number = job->number;
    const enum err err = job->err;
    bool warns = err != ERR_OK;
    segments->summaries[number].building = false;
    pager_forget(segments->config.pager, INDEX_SUMMARY_DIR);
    if (err == ERR_OK)
        attach(segments, number);
    if (retry_may_help(err))
        warns = env_retry_job(segments->config.env, base, err);
    else
        free(base);
    if (warns)
        log_warn(segments->config.env->log, "summary.not_written", "summary=%u error=%s", number,
                 err_name(err));
}

/* While one of its segments has no index files, the summary waits for summaries_update. */
static void job_resume(struct job *base)
{
    const struct summary_job *job = (struct summary_job *)base;
    struct summary *summary = &job->segments->summaries[job->number];
    if (summary->index != NULL || summary->building || !is_complete(job->segments, job->number)) {
        free(base);
        return;
    }
    summary->building = true;
    env_start_job(job->segments->config.env, base);
}
