/* The operator's requests: one call to each bucket's leader. */
#include "netd/transactions/job.h"

#include <stdlib.h>

#include "common/assert.h"

struct survey {
    struct coordinator_job job;
    struct holds_request request;
    struct bucket_holds *buckets;
    struct buf *lists; /* by bucket */
};

static struct coordinator_job *ask_all(struct coordinator *coordinator,
                                       const struct holds_request *request, const struct msg *msg);
static void on_answer(struct coordinator_job *job, uint32_t bucket, const struct msg *reply);
static void on_end(struct coordinator_job *job);
static void release(struct coordinator_job *job);

struct coordinator_job *coordinator_list_holds(struct coordinator *coordinator, uint64_t count,
                                               const struct holds_request *request)
{
    return ask_all(coordinator, request,
                   &(struct msg){.tag = TAG_holds_req, .u.holds_req.count = count});
}

struct coordinator_job *coordinator_settle(struct coordinator *coordinator,
                                           const struct uuid *transaction_id, bool commit,
                                           const struct holds_request *request)
{
    char id[UUID_TEXT_LEN];
    uuid_format(transaction_id, id);
    log_warn(coordinator->config.log, "transaction.forced", "transaction=%.*s outcome=%s",
             UUID_TEXT_LEN, id, commit ? "committed" : "aborted");
    const uint64_t proposal = router_next_position(coordinator->config.router);
    return ask_all(coordinator, request,
                   &(struct msg){.tag = TAG_settle_req,
                                 .u.settle_req = {.transaction_id = *transaction_id,
                                                  .commit = commit,
                                                  .proposal = proposal}});
}

static struct coordinator_job *ask_all(struct coordinator *coordinator,
                                       const struct holds_request *request, const struct msg *msg)
{
    const uint32_t count = coordinator->config.config->bucket.count;
    struct survey *survey = job_new(coordinator, sizeof *survey, release);
    survey->request = *request;
    survey->buckets = calloc(count, sizeof *survey->buckets);
    survey->lists = calloc(count, sizeof *survey->lists);
    ASSERT(survey->buckets != NULL && survey->lists != NULL);
    job_begin_round(&survey->job, &(struct job_round){.on_answer = on_answer,
                                                      .on_end = on_end,
                                                      .deadline_ms = request->deadline_ms,
                                                      .calls_max = count});
    for (uint32_t bucket = 0; bucket < count; bucket++)
        job_call(&survey->job, bucket, bucket, msg);
    return &survey->job;
}

static void on_answer(struct coordinator_job *job, uint32_t bucket, const struct msg *reply)
{
    struct survey *survey = (struct survey *)job;
    struct bucket_holds *own = &survey->buckets[bucket];
    if (reply->tag == TAG_holds_reply) {
        buf_append_span(&survey->lists[bucket], reply->u.holds_reply.holds);
        own->holds = buf_span(&survey->lists[bucket]);
        own->total = reply->u.holds_reply.total;
        job_charge(job, own->holds.len);
    } else if (reply->tag == TAG_settle_reply) {
        own->total = reply->u.settle_reply.held;
    } else {
        own->error = job_error_of(reply);
    }
}

static void on_end(struct coordinator_job *job)
{
    const struct survey *survey = (const struct survey *)job;
    if (!job->forgotten)
        survey->request.done(survey->request.ctx, survey->buckets);
    job_free(job);
}

static void release(struct coordinator_job *job)
{
    struct survey *survey = (struct survey *)job;
    for (uint32_t i = 0; i < job->coordinator->config.config->bucket.count; i++)
        buf_release(&survey->lists[i]);
    free(survey->lists);
    free(survey->buckets);
}
