/* Turns the in-memory index of a sealed segment into its files.
 *
 * A job writes the files, while lookups go on using the index in memory. Only when the files are
 * written does the segment switch to them, and free the memory. After a failure it keeps the index
 * in memory, and the job is retried, so no lookup ever lacks an index.
 *
 * A newly sealed segment gets its job at once (seal_start). An index that was rebuilt may have to
 * wait for a running job (seal_soon). */
#include "bucketd/core/index/catalog.h"

#include <stdlib.h>

#include "common/assert.h"

/* A rebuilt index gets a job only while fewer are being written, since each takes up to 12 MiB. */
#define REBUILD_SEALING_MAX 1U

struct seal_job {
    struct job job;
    struct segments *segments;
    const struct index *index;
    struct format_salt salt;
    enum err err;
};

static struct segment *take_waiting(struct segments *segments);
static void run_seal(struct seal_job *job, struct segment *segment);
static void seal_work(struct job *base, struct disk *disk);
static void seal_done(struct job *base);
static void seal_resume(struct job *base);
static enum err sealed(struct segments *segments, struct segment *segment, enum err err);

void seal_start(struct segments *segments, struct segment *segment)
{
    struct seal_job *job = calloc(1, sizeof *job);
    ASSERT(job != NULL);
    *job = (struct seal_job){
        .job = {.work = seal_work,
                .done = seal_done,
                .resume = seal_resume,
                .discard = job_discard,
                .kind = JOB_BUILD,
                .segment = segment->number,
                .indexes = 1},
        .segments = segments,
        .salt = segments_salt(segments, segment->number),
    };
    run_seal(job, segment);
}

void seal_soon(struct segments *segments, struct segment *segment)
{
    if (segments->sealing < REBUILD_SEALING_MAX)
        seal_start(segments, segment);
    else
        segments->waiting = segment->number + 1;
}

void seal_waiting(struct segments *segments)
{
    struct segment *segment = take_waiting(segments);
    if (segment != NULL)
        seal_at_once(segments, segment);
}

void seal_at_once(struct segments *segments, struct segment *segment)
{
    char dir[32];
    struct format_salt salt = segments_salt(segments, segment->number);
    const enum err err = index_write(segment->index, segments->config.env->disk,
                                     wal_segment_dir(segment->number, dir), &salt);
    if (sealed(segments, segment, err) != ERR_OK)
        seal_start(segments, segment);
}

struct index *seal_attach_files(struct segments *segments, const struct segment *segment)
{
    char dir[32];
    const struct format_salt salt = segments_salt(segments, segment->number);
    struct index *index =
        index_attach(&segments->config.pager->disk, wal_segment_dir(segment->number, dir), &salt,
                     &segments->cache);
    if (segment->has_own_index)
        index_set_own(index);
    return index;
}

/* Returns NULL if no index waits. Its segment may have been replaced or sealed meanwhile. */
static struct segment *take_waiting(struct segments *segments)
{
    const uint64_t waiting = segments->waiting;
    uint32_t i;
    segments->waiting = 0;
    if (waiting == 0 || !segments_find_part(segments, waiting - 1, &i))
        return NULL;
    struct segment *segment = &segments->list[i];
    return segment_awaits_seal(segment) ? segment : NULL;
}

static void run_seal(struct seal_job *job, struct segment *segment)
{
    job->index = segment->index;
    job->segments->sealing++;
    segment->sealing = true;
    segment->is_unwritten = false;
    env_start_job(job->segments->config.env, &job->job);
}

static void seal_work(struct job *base, struct disk *disk)
{
    struct seal_job *job = (struct seal_job *)base;
    char dir[32];
    job->err = index_write(job->index, disk, wal_segment_dir(base->segment, dir), &job->salt);
}

static void seal_done(struct job *base)
{
    struct seal_job *job = (struct seal_job *)base;
    struct segments *segments = job->segments;
    segments->sealing--;
    uint32_t i = segments->count - 1;
    while (segments->list[i].index != job->index)
        ASSERT(i-- > 0);
    struct segment *segment = &segments->list[i];
    segment->sealing = false;
    const enum err err = sealed(segments, segment, job->err);
    segment->is_unwritten = err != ERR_OK;
    if (err == ERR_OK)
        free(job);
    else if (env_retry_job(segments->config.env, base, err))
        log_warn(segments->config.env->log, "index.not_written",
                 "segment=%lu error=%s effect=\"tried again\"", segment->number, err_name(err));
    struct segment *next = take_waiting(segments);
    if (next != NULL)
        seal_start(segments, next);
    segments->config.on_sealed(segments->config.ctx);
}

/* A segment that was replaced meanwhile has got a job of its own. */
static void seal_resume(struct job *base)
{
    struct seal_job *job = (struct seal_job *)base;
    uint32_t i;
    if (segments_find_part(job->segments, base->segment, &i) && job->segments->list[i].is_unwritten)
        run_seal(job, &job->segments->list[i]);
    else
        free(job);
}

/* Replaces the index in memory by its files, unless writing them has failed (err), or opening them
 * fails. During an attempt of the pager, opening would return ERR_AGAIN, so it is left to their
 * first use. */
static enum err sealed(struct segments *segments, struct segment *segment, enum err err)
{
    segments_forget_files(segments, segment->number);
    if (err != ERR_OK)
        return err;
    segment->has_own_index = true;
    struct index *written = seal_attach_files(segments, segment);
    if (segments->config.pager->attempt == NULL)
        err = index_open_files(written);
    if (err != ERR_OK) {
        index_free(written);
        return err;
    }
    segment->begun = index_begun(segment->index);
    segment->untagged = index_term_count(segment->index) == 0;
    index_free(segment->index);
    segment->index = written;
    segments->sealed++;
    summaries_update(segments, segment->number);
    building_want_all(segments, segment);
    log_debug(segments->config.env->log, "segment.sealed", "segment=%lu", segment->number);
    return ERR_OK;
}
