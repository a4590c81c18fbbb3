/* The operator's two requests about two-phase commits. Each is one stage with a call to every
 * bucket's leader, and reports each bucket's result by itself, so one that is down hides nothing of
 * the others.
 *
 * - coordinator_list_holds lists the open prepares, which lock keys.
 * - coordinator_settle commits or aborts a transaction by decree, without looking for its commit
 *   record. It is for a record that is lost. A bucket without that prepare does nothing, so the
 *   request may be repeated. A wrong decree breaks atomicity, which is why each one is logged. */
#include "netd/transactions/job.h"

#include <stdlib.h>

#include "common/assert.h"

struct holds_query {
    struct coordinator_job job;
    struct holds_request request;
    struct bucket_holds *buckets;
    struct buf *lists; /* each bucket's hold_info records */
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
    struct holds_query *query = job_new(coordinator, sizeof *query, release);
    query->request = *request;
    query->buckets = calloc(count, sizeof *query->buckets);
    query->lists = calloc(count, sizeof *query->lists);
    ASSERT(query->buckets != NULL && query->lists != NULL);
    job_begin_stage(&query->job, &(struct job_stage){.on_answer = on_answer,
                                                     .on_end = on_end,
                                                     .deadline_ms = request->deadline_ms,
                                                     .calls_max = count});
    for (uint32_t bucket = 0; bucket < count; bucket++)
        job_call(&query->job, bucket, bucket, msg);
    return &query->job;
}

static void on_answer(struct coordinator_job *job, uint32_t bucket, const struct msg *reply)
{
    struct holds_query *query = (struct holds_query *)job;
    struct bucket_holds *own = &query->buckets[bucket];
    if (reply->tag == TAG_holds_reply) {
        buf_append_span(&query->lists[bucket], reply->u.holds_reply.holds);
        own->holds = buf_span(&query->lists[bucket]);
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
    const struct holds_query *query = (const struct holds_query *)job;
    if (!job->forgotten)
        query->request.done(query->request.ctx, query->buckets);
    job_free(job);
}

static void release(struct coordinator_job *job)
{
    struct holds_query *query = (struct holds_query *)job;
    for (uint32_t i = 0; i < job->coordinator->config.config->bucket.count; i++)
        buf_release(&query->lists[i]);
    free(query->lists);
    free(query->buckets);
}
