/* Three services that a bucket's core builds on `struct env`, its interface to clocks, threads and
 * links. They are the same in the real process and in the simulator.
 *
 * - Jobs, which are blocking work in other threads. Running jobs are listed, so that the bucket can
 *   tell how long it has waited for the disk, and can free them when it ends. Failed jobs wait in a
 *   second list for their retries.
 * - Replies to a netd. They are preceded by `reached`, the last committed event's position. netd
 *   raises its logical clock to that before it passes a reply on, so the client's next event is
 *   ordered after what it has seen.
 * - The cluster's time, which the clocks of a majority of the nodes have reached. It replaces this
 *   machine's clock if the two differ by more than CLOCK_ERROR_MS_MAX.
 *
 * `core.reached` is NULL exactly while no bucket is attached, and jobs then aren't listed. */
#include "bucketd/core/env.h"

#include "bucketd/core/timed_disk.h"

/* The limit exceeds any message's delay, so a delay isn't taken for a wrong clock. */
#define CLOCK_ERROR_MS_MAX 10000U

static void on_done(struct job *job);
static void tell(struct env *env, uint32_t link, struct buf *out);

static bool is_any(const struct job *, const struct job *)
{
    return true;
}

void env_attach(struct env *env, const uint64_t *reached)
{
    env->core = (struct env_core){.reached = reached};
    TAILQ_INIT(&env->core.awaited);
    timed_disk_init(&env->timed, env);
}

void env_detach(struct env *env)
{
    for (struct job *job = LIST_FIRST(&env->core.running), *next; job != NULL; job = next) {
        next = LIST_NEXT(job, listed);
        if (job->discard != NULL)
            job->discard(job);
    }
    env_discard_failed_jobs(env, NULL, is_any);
    env->core = (struct env_core){0};
}

/* --- jobs --- */

/* Appends wait for two kinds of jobs: the log's flush, and the reads that their checks need
 * (JOB_CHECK). */
void env_start_job(struct env *env, struct job *job)
{
    if (env->core.reached != NULL) {
        job->owners_done = job->done;
        job->done = on_done;
        job->awaited_ns = 0;
        job->awaited_by = NULL;
        LIST_INSERT_HEAD(&env->core.running, job, listed);
        if (job->kind == JOB_FLUSH || job->kind == JOB_CHECK)
            env_await_job(env, job);
    }
    env->ops->submit(env, job);
}

/* Awaited jobs have a list of their own, because every turn asks for the oldest of them, while
 * thousands of reads may be running. The clock never goes back, so the list stays sorted. */
void env_await_job(struct env *env, struct job *job)
{
    if (job->awaited_ns != 0)
        return;
    job->awaited_ns = env->ops->now_ns(env);
    if (job->awaited_ns != 0 && env->core.reached != NULL) {
        job->awaited_by = &env->core;
        TAILQ_INSERT_TAIL(&env->core.awaited, job, awaited);
    }
}

/* The job is unlisted first, because its owner may free it or submit it again. */
static void on_done(struct job *job)
{
    LIST_REMOVE(job, listed);
    if (job->awaited_by != NULL)
        TAILQ_REMOVE(&job->awaited_by->awaited, job, awaited);
    job->done = job->owners_done;
    job->done(job);
}

/* The job is discarded if no bucket is attached, because nothing would call env_resume_jobs. */
bool env_retry_job(struct env *env, struct job *job, enum err err)
{
    if (env->core.reached == NULL) {
        job->discard(job);
        return true;
    }
    LIST_INSERT_HEAD(&env->core.failed, job, listed);
    return retry_on_failure(&job->retry, env->ops->now_ns(env), err);
}

uint64_t env_resume_jobs(struct env *env, uint64_t now_ns)
{
    uint64_t next_ns = UINT64_MAX;
    for (struct job *job = LIST_FIRST(&env->core.failed), *next; job != NULL; job = next) {
        next = LIST_NEXT(job, listed);
        if (now_ns < job->retry.due_ns) {
            next_ns = min_u64(next_ns, job->retry.due_ns);
        } else {
            LIST_REMOVE(job, listed);
            job->resume(job);
        }
    }
    return next_ns;
}

void env_discard_failed_jobs(struct env *env, const struct job *newer,
                             bool (*is_needless)(const struct job *job, const struct job *newer))
{
    for (struct job *job = LIST_FIRST(&env->core.failed), *next; job != NULL; job = next) {
        next = LIST_NEXT(job, listed);
        if (is_needless(job, newer)) {
            LIST_REMOVE(job, listed);
            job->discard(job);
        }
    }
}

uint64_t env_jobs_awaited_ns(const struct env *env)
{
    const struct job *oldest = TAILQ_FIRST(&env->core.awaited);
    return oldest != NULL ? oldest->awaited_ns : 0;
}

/* Tells whether the job's reads count towards detecting a hung disk. A merge's don't: it has a low
 * priority, so a busy machine may keep its reads waiting. */
static bool is_timed(const struct job *job)
{
    return job->kind == JOB_READ || job->kind == JOB_CHECK || job->kind == JOB_BUILD;
}

struct disk *env_job_disk(struct env *env, const struct job *job)
{
    return env->timed.env != NULL && is_timed(job) ? &env->timed.disk : env->disk;
}

uint64_t env_jobs_reading_ns(struct env *env)
{
    for (const struct job *job = LIST_FIRST(&env->core.running); job != NULL;
         job = LIST_NEXT(job, listed)) {
        if (is_timed(job))
            return timed_disk_reading_ns(&env->timed, env->ops->now_ns(env));
    }
    return 0;
}

bool env_jobs_use_index(const struct env *env, uint64_t segment)
{
    for (const struct job *job = LIST_FIRST(&env->core.running); job != NULL;
         job = LIST_NEXT(job, listed)) {
        if (segment >= job->segment && segment - job->segment < job->indexes)
            return true;
    }
    return false;
}

/* --- replies --- */

/* A frame may be lost on its way to another node, so each one repeats `reached`. While that is 0,
 * the netd may be of a version that doesn't know the message. */
struct buf *env_reply_to(struct env *env, uint32_t link)
{
    const struct env_core *core = &env->core;
    struct buf *out = env->ops->outbox(env, link);
    if (out != NULL && core->reached != NULL && *core->reached != 0 &&
        (out->len == 0 || core->told != *core->reached || core->told_link != link))
        tell(env, link, out);
    return out;
}

void env_tell_reached(struct env *env, uint32_t link)
{
    struct buf *out = env->ops->outbox(env, link);
    if (out != NULL)
        tell(env, link, out);
}

static void tell(struct env *env, uint32_t link, struct buf *out)
{
    env->core.told_link = link;
    env->core.told = *env->core.reached;
    msg_pack_reached(out, &(struct msg_reached){.position = env->core.told});
}

uint64_t env_cluster_time_ms(const struct env *env, uint64_t now_ns)
{
    const struct cluster_time *told = &env->core.cluster_time;
    return told->time_ms != 0 ? told->time_ms + ((now_ns - told->at_ns) / NS_PER_MS) : 0;
}

uint64_t env_time_ms(struct env *env)
{
    const uint64_t clock_ms = env->ops->clock_ms(env);
    if (env->core.cluster_time.time_ms == 0)
        return clock_ms;
    const uint64_t time_ms = env_cluster_time_ms(env, env->ops->now_ns(env));
    return max_u64(clock_ms, time_ms) - min_u64(clock_ms, time_ms) > CLOCK_ERROR_MS_MAX ? time_ms
                                                                                        : clock_ms;
}
