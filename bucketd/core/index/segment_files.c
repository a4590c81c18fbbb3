/* Lists the files that a sealed segment has beside its data and its main indexes, and writes those
 * that are snapshots (log/snapshot.h).
 *
 * A snapshot's job replaces the file atomically, syncs the directory, and only then prunes older
 * snapshots. After an error of the disk, it keeps the bytes and is retried, until a newer snapshot
 * of its kind makes a large one needless. */
#include "bucketd/core/index/segment_files.h"

#include <inttypes.h>
#include <stdlib.h>

#include "bucketd/core/log/segment.h"
#include "bucketd/core/log/snapshot.h"
#include "common/assert.h"

const struct segment_file segment_files[SEGMENT_FILES] = {
    [SEGMENT_FILE_NAMES] = {INDEX_NAMES_FILE, "names.not_written", index_names_write,
                            index_renew_names},
    [SEGMENT_FILE_GROUPS] = {"groups", "groups.not_written", NULL, NULL},
    [SEGMENT_FILE_HOLDS] = {"holds", "holds.not_written", NULL, NULL},
};

struct snapshot_job {
    struct job job;
    struct env *env;
    enum segment_file_kind kind;
    struct buf bytes;
    bool prunes;
    enum err err;
};

static struct job *job_new(struct env *env, enum segment_file_kind kind, uint64_t segment,
                           struct buf *bytes);
static void job_work(struct job *base, struct disk *disk);
static void job_done(struct job *base);
static bool is_superseded(const struct job *base, const struct job *newer);
static void job_resume(struct job *base);
static void job_free(struct job *base);

void segment_file_submit(struct env *env, enum segment_file_kind kind, uint64_t segment,
                         struct buf *bytes)
{
    env_start_job(env, job_new(env, kind, segment, bytes));
}

void segment_file_supersede(struct env *env, enum segment_file_kind kind, uint64_t segment,
                            struct buf *bytes)
{
    struct job *job = job_new(env, kind, segment, bytes);
    ((struct snapshot_job *)job)->prunes = true;
    env_start_job(env, job);
}

void segment_file_write(struct env *env, enum segment_file_kind kind, uint64_t segment,
                        struct buf *bytes)
{
    struct job *job = job_new(env, kind, segment, bytes);
    job_work(job, env->disk);
    job_done(job);
}

void segment_file_warn(const struct env *env, enum segment_file_kind kind, uint64_t segment,
                       enum err err)
{
    log_warn(env->log, segment_files[kind].failure, "segment=%" PRIu64 " error=%s", segment,
             err_name(err));
}

void segment_file_retry(struct env *env, enum segment_file_kind kind, struct job *job, enum err err)
{
    const uint64_t segment = job->segment;
    if (env_retry_job(env, job, err))
        segment_file_warn(env, kind, segment, err);
}

static struct job *job_new(struct env *env, enum segment_file_kind kind, uint64_t segment,
                           struct buf *bytes)
{
    struct snapshot_job *job = calloc(1, sizeof *job);
    ASSERT(job != NULL && segment_files[kind].build == NULL);
    *job = (struct snapshot_job){.job = {.work = job_work,
                                         .done = job_done,
                                         .resume = job_resume,
                                         .discard = job_free,
                                         .kind = JOB_BUILD,
                                         .segment = segment},
                                 .env = env,
                                 .kind = kind,
                                 .bytes = *bytes};
    *bytes = (struct buf){0};
    return &job->job;
}

static void job_work(struct job *base, struct disk *disk)
{
    struct snapshot_job *job = (struct snapshot_job *)base;
    const char *name = segment_files[job->kind].name;
    char dir[32];
    wal_segment_dir(base->segment, dir);
    job->err = ERR_OK;
    if (job->bytes.len > 0)
        job->err = wal_file_write(disk, dir, name, buf_span(&job->bytes));
    if (job->err == ERR_OK)
        job->err = disk->ops->sync_dir(disk, dir);
    if (job->err == ERR_OK && job->prunes)
        snapshot_prune(disk, name, base->segment + 1);
}

static void job_done(struct job *base)
{
    const struct snapshot_job *job = (struct snapshot_job *)base;
    if (job->bytes.len > 0)
        env_discard_failed_jobs(job->env, base, is_superseded);
    if (retry_may_help(job->err)) {
        segment_file_retry(job->env, job->kind, base, job->err);
        return;
    }
    if (job->err != ERR_OK)
        segment_file_warn(job->env, job->kind, base->segment, job->err);
    job_free(base);
}

/* A start needs only the newest snapshot, so no older large one waits in memory beside it. */
static bool is_superseded(const struct job *base, const struct job *newer)
{
    const struct snapshot_job *job = (const struct snapshot_job *)base;
    return base->work == job_work && job->kind == ((const struct snapshot_job *)newer)->kind &&
           base->segment < newer->segment && snapshot_is_large(job->bytes.len);
}

static void job_resume(struct job *base)
{
    env_start_job(((struct snapshot_job *)base)->env, base);
}

static void job_free(struct job *base)
{
    struct snapshot_job *job = (struct snapshot_job *)base;
    buf_release(&job->bytes);
    free(job);
}
