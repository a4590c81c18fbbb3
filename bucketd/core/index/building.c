/* Builds a sealed segment's optional indexes in the background: the kinds in `segment_files` that
 * have a `build` function, such as the index of event types.
 *
 * A file is wanted when its segment's index files are written, and when a read finds it missing.
 * The wanted files form a stack, from which one job at a time is started. A failure of the disk
 * puts the file back after a pause. These indexes only spare work, so nothing waits for them. */
#include <stdlib.h>

#include "bucketd/core/index/catalog.h"
#include "common/assert.h"

struct wanted_file {
    uint64_t segment;
    enum segment_file_kind kind;
    struct retry retry; /* the backoff after earlier tries */
};

struct building_job {
    struct job job;
    struct segments *segments;
    enum segment_file_kind kind;
    struct format_salt salt; /* names the segment */
    enum err err;
};

static bool take_wanted(struct segments *segments, struct wanted_file *ret_wanted);
static void job_work(struct job *base, struct disk *disk);
static void job_done(struct job *base);
static void job_resume(struct job *base);

void building_want(struct segments *segments, struct segment *segment, enum segment_file_kind kind)
{
    if (segment->wanted[kind])
        return;
    segment->wanted[kind] = true;
    const struct wanted_file wanted = {.segment = segment->number, .kind = kind};
    buf_append(&segments->wanted, &wanted, sizeof wanted);
}

void building_want_all(struct segments *segments, struct segment *segment)
{
    for (enum segment_file_kind kind = 0; kind < SEGMENT_FILES; kind++) {
        segment->wanted[kind] = false;
        if (segment_files[kind].build != NULL)
            building_want(segments, segment, kind);
    }
}

/* Starts the file that was wanted last, because the newest segments are read most. */
void building_turn(struct segments *segments)
{
    struct wanted_file wanted;
    if (segments->building || !take_wanted(segments, &wanted))
        return;
    struct building_job *job = calloc(1, sizeof *job);
    ASSERT(job != NULL);
    *job = (struct building_job){
        .job = {.work = job_work,
                .done = job_done,
                .resume = job_resume,
                .retry = wanted.retry,
                .discard = job_discard,
                .kind = JOB_BUILD,
                .segment = wanted.segment,
                .indexes = 1},
        .segments = segments,
        .kind = wanted.kind,
        .salt = segments->salt,
    };
    job->salt.segment = wanted.segment;
    segments->building = true;
    env_start_job(segments->config.env, &job->job);
}

/* A segment that was replaced meanwhile has no index files yet. It asks again when it has them. */
static bool take_wanted(struct segments *segments, struct wanted_file *ret_wanted)
{
    while (segments->wanted.len > 0) {
        uint32_t i;
        segments->wanted.len -= sizeof *ret_wanted;
        memcpy(ret_wanted, segments->wanted.ptr + segments->wanted.len, sizeof *ret_wanted);
        if (segments_find_part(segments, ret_wanted->segment, &i) &&
            segments->list[i].wanted[ret_wanted->kind])
            return true;
    }
    return false;
}

static void job_work(struct job *base, struct disk *disk)
{
    struct building_job *job = (struct building_job *)base;
    job->err = segment_files[job->kind].build(disk, &job->salt);
}

/* A corrupt segment isn't read again until it is replaced, which asks for the file anew. */
static void job_done(struct job *base)
{
    struct building_job *job = (struct building_job *)base;
    struct segments *segments = job->segments;
    segments->building = false;
    uint32_t i;
    if (retry_may_help(job->err)) {
        segment_file_retry(segments->config.env, job->kind, base, job->err);
        return;
    }
    if (job->err != ERR_OK) {
        segment_file_warn(segments->config.env, job->kind, base->segment, job->err);
    } else if (segments_find_part(segments, base->segment, &i)) {
        struct segment *segment = &segments->list[i];
        segment->wanted[job->kind] = false;
        segments_forget_files(segments, segment->number);
        if (segment->index != NULL)
            segment_files[job->kind].open(segment->index);
    }
    free(job);
}

/* The file joins the queue again, so that only one is made at a time. */
static void job_resume(struct job *base)
{
    struct building_job *job = (struct building_job *)base;
    const struct wanted_file wanted = {base->segment, job->kind, base->retry};
    buf_append(&job->segments->wanted, &wanted, sizeof wanted);
    free(job);
}
