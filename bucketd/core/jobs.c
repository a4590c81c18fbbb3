/* Lists each job from `submit` until it is done. All else is passed on. */
#include "bucketd/core/jobs.h"

static struct env *inner_of(struct env *env)
{
    return ((struct jobs *)env)->inner;
}

static uint64_t now_ns(struct env *env)
{
    return inner_of(env)->ops->now_ns(inner_of(env));
}

static uint64_t clock_ms(struct env *env)
{
    return inner_of(env)->ops->clock_ms(inner_of(env));
}

static void fill_random(struct env *env, void *to, size_t len)
{
    inner_of(env)->ops->random(inner_of(env), to, len);
}

static struct buf *outbox(struct env *env, uint32_t link)
{
    return inner_of(env)->ops->outbox(inner_of(env), link);
}

static struct buf *peer(struct env *env, uint32_t node)
{
    return inner_of(env)->ops->peer(inner_of(env), node);
}

static void fatal(struct env *env, enum err err, const char *what)
{
    inner_of(env)->ops->fatal(inner_of(env), err, what);
}

/* Its owner may free it, or submit it again. */
static void on_done(struct job *job)
{
    LIST_REMOVE(job, listed);
    job->done = job->owners_done;
    job->done(job);
}

static void submit(struct env *env, struct job *job)
{
    struct jobs *jobs = (struct jobs *)env;
    job->owners_done = job->done;
    job->done = on_done;
    job->awaited_ns = job->kind == JOB_FLUSH || job->kind == JOB_CHECK ? now_ns(env) : 0;
    LIST_INSERT_HEAD(&jobs->running, job, listed);
    jobs->inner->ops->submit(jobs->inner, job);
}

void jobs_init(struct jobs *jobs, struct env *inner)
{
    static const struct env_ops ops = {
        .now_ns = now_ns,
        .clock_ms = clock_ms,
        .random = fill_random,
        .submit = submit,
        .outbox = outbox,
        .peer = peer,
        .fatal = fatal,
    };
    *jobs =
        (struct jobs){.env = {.ops = &ops, .disk = inner->disk, .log = inner->log}, .inner = inner};
}

uint64_t jobs_awaited_ns(const struct jobs *jobs)
{
    uint64_t since_ns = 0;
    for (const struct job *job = LIST_FIRST(&jobs->running); job != NULL;
         job = LIST_NEXT(job, listed)) {
        if (job->awaited_ns != 0 && (since_ns == 0 || job->awaited_ns < since_ns))
            since_ns = job->awaited_ns;
    }
    return since_ns;
}

void jobs_release(struct jobs *jobs)
{
    for (struct job *job = LIST_FIRST(&jobs->running), *next; job != NULL; job = next) {
        next = LIST_NEXT(job, listed);
        if (job->discard != NULL)
            job->discard(job);
    }
    LIST_INIT(&jobs->running);
}

bool jobs_use_index(const struct jobs *jobs, uint64_t segment)
{
    for (const struct job *job = LIST_FIRST(&jobs->running); job != NULL;
         job = LIST_NEXT(job, listed)) {
        if (segment >= job->segment && segment - job->segment < job->indexes)
            return true;
    }
    return false;
}
