/* Runs the stages of jobs. The router resends each job_call as needed, and answers it exactly once,
 * at the latest with an error at the stage's deadline. job->maybe says that an earlier copy of one
 * of the stage's calls had no reply, and so may have taken effect.
 *
 * Invariants:
 * 1. A job has one stage at a time, so its array of calls moves only while none is pending.
 * 2. The router never replies from within job_call, so a stage can't end while calls are added.
 * 3. Freeing a job cancels its pending calls, and no callback follows.
 * 4. coordinator->bytes is the sum of all jobs' bytes. New transactions wait while it is too
 *    high. */
#include "netd/transactions/job.h"

#include <stdlib.h>

#include "common/assert.h"
#include "common/partition_map.h"

/* Jobs outlive their clients, so the limits of clients don't bound them. */
#define JOBS_BYTES_MAX (128U << 20)

struct job_call {
    struct call call; /* on_done casts this first member to the struct. */
    struct coordinator_job *job;
    uint32_t index;
};

static void on_done(struct call *call, const struct msg *reply);

void *job_new(struct coordinator *coordinator, size_t size,
              void (*release)(struct coordinator_job *job))
{
    struct coordinator_job *job = calloc(1, size);
    ASSERT(job != NULL);
    job->coordinator = coordinator;
    job->release = release;
    job->next = coordinator->jobs;
    if (job->next != NULL)
        job->next->prev = job;
    coordinator->jobs = job;
    job_charge(job, size + sizeof(struct job_call));
    return job;
}

void job_free(struct coordinator_job *job)
{
    struct coordinator *coordinator = job->coordinator;
    const bool had_room = jobs_have_room(coordinator);
    for (uint32_t i = 0; i < job->call_count; i++)
        router_cancel(coordinator->config.router, &job->calls[i].call);
    if (job->prev != NULL)
        job->prev->next = job->next;
    else
        coordinator->jobs = job->next;
    if (job->next != NULL)
        job->next->prev = job->prev;
    coordinator->bytes -= job->bytes;
    coordinator->room_made |= !had_room && jobs_have_room(coordinator);
    if (job->release != NULL)
        job->release(job);
    free(job->calls);
    free(job);
}

void job_charge(struct coordinator_job *job, uint64_t bytes)
{
    job->bytes += bytes;
    job->coordinator->bytes += bytes;
}

bool jobs_have_room(const struct coordinator *coordinator)
{
    return coordinator->bytes < JOBS_BYTES_MAX;
}

void job_begin_stage(struct coordinator_job *job, const struct job_stage *stage)
{
    ASSERT(job->pending == 0 && stage->calls_max > 0);
    struct job_call *calls = realloc(job->calls, stage->calls_max * sizeof *calls);
    ASSERT(calls != NULL);
    job->calls = calls;
    job->stage = *stage;
    job->call_count = 0;
    job->maybe = false;
}

void job_call(struct coordinator_job *job, uint32_t bucket, uint32_t index, const struct msg *msg)
{
    ASSERT(job->call_count < job->stage.calls_max);
    struct job_call *own = &job->calls[job->call_count++];
    *own = (struct job_call){
        .call = {.done = on_done, .deadline_ms = job->stage.deadline_ms, .msg = *msg},
        .job = job,
        .index = index};
    if (msg->tag == TAG_append_req) {
        const struct msg_append_req *req = &msg->u.append_req;
        own->call.bytes =
            (uint32_t)(req->events.len + req->keys.len + req->acks.len + req->conditions.len);
    }
    job->pending++;
    router_submit(job->coordinator->config.router, bucket, &own->call);
}

uint32_t job_bucket_of(const struct coordinator_job *job, const struct uuid *key)
{
    const struct config *config = job->coordinator->config.config;
    return bucket_of(uuid_hash(key) % config->partition.count, config->bucket.count);
}

static void on_done(struct call *call, const struct msg *reply)
{
    const struct job_call *own = (const struct job_call *)call;
    struct coordinator_job *job = own->job;
    job->maybe |= call->maybe;
    if (job->stage.on_answer != NULL)
        job->stage.on_answer(job, own->index, reply);
    if (--job->pending == 0)
        job->stage.on_end(job);
}
