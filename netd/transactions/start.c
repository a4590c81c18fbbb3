/* Runs the wait before each attempt (start.h).
 *
 * 1. The transaction waits for admission at the keys that it will prepare.
 * 2. Each of its buckets that may be unable to take appends is *probed*, with a request that only a
 *    confirmed leader answers. If it lost its admission meanwhile, it returns to step 1.
 * 3. on_end lets the attempt begin. If a probe has failed, or the wait was too long, on_refusal is
 *    called first, and nothing was stored.
 *
 * While others wait, a transaction that probes, or outlasts the time allowed for its attempt, gives
 * up its admission. So a bucket without a leader doesn't block the keys of the other buckets. */
#include "netd/transactions/start.h"

static void seek_admission(struct coordinator_job *job);
static void on_admitted(struct pass *pass);
static void on_probed(struct coordinator_job *job, uint32_t index, const struct msg *reply);

static uint64_t now_ms_of(const struct start *start)
{
    return router_now_ms(start->job->coordinator->config.router);
}

void start_try(struct start *start, uint64_t allowance_ms)
{
    struct pass *pass = &start->pass;
    pass->keys = start->plan->keys;
    pass->key_count = 0;
    for (uint32_t i = 0; i < start->plan->prepare_count; i++)
        pass->key_count += start->plan->prepares[i].count;
    pass->quick_ms = allowance_ms / 4;
    pass->on_admitted = on_admitted;
    start->allowance_ms = allowance_ms;
    start->has_probed = start->is_refused = false;
    start->job->start = start;
    seek_admission(start->job);
}

static void seek_admission(struct coordinator_job *job)
{
    struct start *start = job->start;
    if (start->is_refused)
        start->on_end(job);
    else if (start->pass.state == PASS_ADMITTED ||
             admission_enter(&job->coordinator->admission, &start->pass, now_ms_of(start)))
        on_admitted(&start->pass);
}

/* Step 2, once for each attempt. A probe is answered when the bucket's log is committed. */
static void on_admitted(struct pass *pass)
{
    struct start *start = (struct start *)pass;
    struct coordinator_job *job = start->job;
    const struct plan *plan = start->plan;
    for (uint32_t i = 0; !start->has_probed && i <= plan->prepare_count; i++) {
        const uint32_t bucket = i == 0 ? plan->commit_key->bucket : plan->prepares[i - 1].bucket;
        if (!router_is_unsure(job->coordinator->config.router, bucket))
            continue;
        if (job->pending == 0)
            job_begin_stage(job, &(struct job_stage){.on_answer = on_probed,
                                                     .on_end = seek_admission,
                                                     .deadline_ms = start->request->deadline_ms,
                                                     .calls_max = plan->prepare_count + 1});
        job_call(job, bucket, 0, &(struct msg){.tag = TAG_close_req, .u.close_req.strong = true});
    }
    start->has_probed = true;
    start->probes = job->pending > 0;
    if (!start->probes)
        start->on_end(job);
}

/* A bucket with a corrupt log isn't refused here, because it says so again when it gets its share
 * of the transaction. */
static void on_probed(struct coordinator_job *job, uint32_t, const struct msg *reply)
{
    if (reply->tag == TAG_close_reply || job_error_of(reply) == ERR_READONLY)
        return;
    job->start->is_refused = true;
    job->start->on_refusal(job, reply);
}

void start_give_way(struct start *start)
{
    struct coordinator *coordinator = start->job->coordinator;
    if (start->pass.state == PASS_ADMITTED)
        impatience_on_answer(&coordinator->impatience, 0);
    admission_leave(&coordinator->admission, &start->pass, now_ms_of(start));
}

/* Returns the time left for judging the wait. An attempt takes at most its allowance, so a deadline
 * beyond that doesn't count yet. */
static uint64_t left_ms_of(const struct start *start)
{
    const uint64_t deadline_ms = start->request->deadline_ms;
    const uint64_t left_ms = deadline_ms - min_u64(now_ms_of(start), deadline_ms);
    return left_ms > start->allowance_ms ? WAIT_NO_DEADLINE : left_ms;
}

/* An admitted transaction that makes no progress gives way to others. One that waits for admission
 * fails when its client has given up, or when an attempt would come too late. */
void start_tick(struct start *start)
{
    struct coordinator_job *job = start->job;
    struct coordinator *coordinator = job->coordinator;
    const struct transaction_request *request = start->request;
    const uint64_t now_ms = now_ms_of(start);
    const uint64_t waited_ms = now_ms - start->pass.since_ms;
    if (start->pass.state == PASS_ADMITTED && (start->probes || waited_ms > start->allowance_ms))
        start_give_way(start);
    if (start->pass.state != PASS_WAITS)
        return;
    coordinator->stats.wait_ms = max_u64(coordinator->stats.wait_ms, waited_ms);
    if (waited_ms >= start->pass.quick_ms && request->is_unwanted != NULL && !job->forgotten &&
        request->is_unwanted(request->ctx))
        impatience_on_given_up(&coordinator->impatience, waited_ms);
    else if (impatience_judge(&coordinator->impatience, waited_ms, left_ms_of(start)) ==
             WAIT_GOES_ON)
        return;
    const struct span text =
        span_str("a key is busy: too many transactions wait for it, and nothing was stored");
    start->on_refusal(job, &(struct msg){.tag = TAG_fail_reply,
                                         .u.fail_reply = {.error = ERR_HELD, .text = text}});
    start->on_end(job);
}
