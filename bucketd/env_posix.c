/* struct env over libuv: jobs go to its thread pool and come back as events of the loop. Flushes go
 * to a thread of their own, and so do merges. */
#include "bucketd/env_posix.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>
#include <unistd.h>

#include "common/assert.h"
#include "common/clock.h"
#include "proto/child.h"

/* Exit status of a process that met a failed write or sync: the supervisor logs it and starts it
 * again. */
#define EXIT_FATAL 70

struct pool_job {
    uv_work_t work;
    struct env_posix *env;
    struct job *job;
};

static uint64_t posix_now_ns(struct env *env)
{
    (void)env;
    return uv_hrtime();
}

static uint64_t posix_cpu_ns(struct env *env)
{
    (void)env;
    return clock_used_ns(CLOCK_THREAD_CPUTIME_ID);
}

static uint64_t posix_clock_ms(struct env *env)
{
    (void)env;
    return clock_wall_ms();
}

/* A few bytes are wanted whenever a leader is heard: they are taken from the kernel many at a
 * time. */
static void posix_random(struct env *env, void *to, size_t len)
{
    struct env_posix *posix = (struct env_posix *)env;
    ASSERT(len <= sizeof posix->random);
    if (posix->random_left < len) {
        for (size_t done = 0; done < sizeof posix->random;) {
            ssize_t got = getrandom(posix->random + done, sizeof posix->random - done, 0);
            ASSERT(got > 0 || errno == EINTR);
            if (got > 0)
                done += (size_t)got;
        }
        posix->random_left = sizeof posix->random;
    }
    posix->random_left -= len;
    memcpy(to, posix->random + posix->random_left, len);
}

static void add(struct job_list *list, struct job *job)
{
    job->next = NULL;
    if (list->first == NULL)
        list->first = job;
    else
        list->last->next = job;
    list->last = job;
}

static struct job *take_first(struct job_list *list)
{
    struct job *job = list->first;
    if (job != NULL)
        list->first = job->next;
    return job;
}

static void posix_submit(struct env *env, struct job *job)
{
    struct env_posix *posix = (struct env_posix *)env;
    add(job->brief ? &posix->brief : &posix->lanes[job->kind].waiting, job);
}

static void run_job(uv_work_t *work);
static void job_ran(uv_work_t *work, int status);

/* The pool has a thread for each job that may run: none waits in libuv's own queue. */
static void start_waiting(struct env_posix *env, struct env_lane *lane)
{
    while (lane->running < lane->threads && lane->waiting.first != NULL) {
        struct pool_job *pool_job = malloc(sizeof *pool_job);
        ASSERT(pool_job != NULL);
        *pool_job = (struct pool_job){.env = env, .job = take_first(&lane->waiting)};
        pool_job->work.data = pool_job;
        lane->running++;
        ASSERT(uv_queue_work(env->loop, &pool_job->work, run_job, job_ran) == 0);
    }
}

static void run_job(uv_work_t *work)
{
    struct pool_job *pool_job = work->data;
    background_work(pool_job->job, env_job_disk(&pool_job->env->env, pool_job->job));
}

static void job_ran(uv_work_t *work, int status)
{
    ASSERT(status == 0);
    struct pool_job *pool_job = work->data;
    struct job *job = pool_job->job;
    pool_job->env->lanes[job->kind].running--; /* the next one starts at the end of the step */
    free(pool_job);
    job->done(job);
}

static bool end_flush(struct env_posix *env, bool awaited)
{
    struct job *job = flusher_take(&env->flusher, awaited);
    if (job != NULL)
        job->done(job);
    return job != NULL;
}

void env_posix_begin_step(struct env_posix *env)
{
    (void)end_flush(env, false);
}

bool env_posix_do_jobs(struct env_posix *env, bool flush_awaited)
{
    struct job_list *flushes = &env->lanes[JOB_FLUSH].waiting;
    if (env->flusher.job == NULL && flushes->first != NULL)
        flusher_start(&env->flusher, take_first(flushes));
    struct job_list *merges = &env->lanes[JOB_MERGE].waiting;
    if (merges->first != NULL && env->background.job == NULL)
        background_start(&env->background, take_first(merges));
    for (unsigned kind = 0; kind < JOB_KINDS; kind++)
        start_waiting(env, &env->lanes[kind]);
    struct job *job;
    struct job_list brief = env->brief; /* when they are done, others may be submitted */
    env->brief.first = NULL;
    bool any = brief.first != NULL;
    while ((job = take_first(&brief)) != NULL) {
        job->work(job, env->env.disk);
        job->done(job);
    }
    return any || end_flush(env, flush_awaited);
}

static struct buf *posix_outbox(struct env *env, uint32_t link)
{
    struct env_posix *posix = (struct env_posix *)env;
    return posix->links.outbox(posix->links.ctx, link);
}

static struct buf *posix_peer(struct env *env, uint32_t node)
{
    struct env_posix *posix = (struct env_posix *)env;
    return posix->links.peer != NULL ? posix->links.peer(posix->links.ctx, node) : NULL;
}

static void posix_fatal(struct env *env, enum err err, const char *what)
{
    if (err == ERR_OK) {
        log_info(env->log, "bucket.again", "reason=\"%s\"", what);
        _exit(CHILD_EXIT_AGAIN);
    }
    log_error(env->log, "bucket.fatal", "error=%s what=\"%s\"", err_name(err), what);
    const struct env_posix_links *links = &((struct env_posix *)env)->links;
    if (err == ERR_NOTFOUND && links->on_missing != NULL)
        links->on_missing(links->ctx);
    _exit(EXIT_FATAL);
}

static const struct env_ops posix_ops = {
    .now_ns = posix_now_ns,
    .cpu_ns = posix_cpu_ns,
    .clock_ms = posix_clock_ms,
    .random = posix_random,
    .submit = posix_submit,
    .outbox = posix_outbox,
    .peer = posix_peer,
    .fatal = posix_fatal,
};

void env_posix_init(struct env_posix *env, uv_loop_t *loop, struct disk *disk,
                    const struct log *log, const struct env_posix_links *links,
                    unsigned read_threads, unsigned build_threads)
{
    *env = (struct env_posix){
        .env = {.ops = &posix_ops, .disk = disk, .log = log},
        .loop = loop,
        .links = *links,
        .lanes = {[JOB_READ] = {.threads = read_threads},
                  [JOB_CHECK] = {.threads = 1},
                  [JOB_BUILD] = {.threads = build_threads},
                  [JOB_SPACE] = {.threads = 1},
                  [JOB_FLUSH] = {.threads = 0}, /* none of the pool */
                  [JOB_MERGE] = {.threads = 0}},
    };
    flusher_init(&env->flusher, loop, disk);
    background_init(&env->background, loop, disk);
    /* libuv reads it when the first job comes. One thread is for watch.h. */
    char threads[16];
    snprintf(threads, sizeof threads, "%u", read_threads + build_threads + 3);
    ASSERT(setenv("UV_THREADPOOL_SIZE", threads, 1) == 0);
}

void env_posix_release(struct env_posix *env)
{
    flusher_release(&env->flusher);
    background_release(&env->background);
}
