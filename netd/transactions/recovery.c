/* Ends the holds that no client waits for. A transaction is committed exactly if its commit record
 * is stored. There are two cases:
 *
 * 1. An attempt has failed, and can't commit any more. Its coordinator aborts each prepare.
 * 2. A leader reports a hold as overdue, perhaps because its coordinator has crashed. The commit
 *    key's leader is asked for the outcome. It either has the commit record, or makes sure that
 *    none can be stored any more. The hold is then settled accordingly.
 *
 * A hold is settled only by a known outcome: an error is never taken for an abort. The events of a
 * commit get a position above the commit record's.
 *
 * Nothing here is repeated after a failure. The hold's leader reports it again each second, which
 * begins a new job only if the last one has ended. */
#include "netd/transactions/job.h"

/* The time limit of each call. It leaves a slow disk time to answer. */
#define RECOVERY_MS_MAX 5000U
#define RECOVERIES_MAX  16384U

struct recovery {
    struct coordinator_job job;
    struct hash_entry entry; /* the link in coordinator->recoveries, if is_overdue */
    struct uuid transaction_id;
    uint32_t bucket; /* the hold's */
    bool is_overdue, is_known, committed;
};

static struct recovery *recovery_new(struct coordinator *coordinator,
                                     const struct uuid *transaction_id, uint32_t bucket);
static void release(struct coordinator_job *job);
static void begin_stage(struct recovery *recovery, struct job_stage stage);
static void on_outcome(struct coordinator_job *job, uint32_t index, const struct msg *reply);
static void settle(struct coordinator_job *job);
static void on_settled(struct coordinator_job *job, uint32_t index, const struct msg *reply);

void recovery_abort(struct coordinator *coordinator, const struct uuid *transaction_id,
                    uint32_t bucket)
{
    struct recovery *recovery = recovery_new(coordinator, transaction_id, bucket);
    recovery->is_known = true;
    settle(&recovery->job);
}

void coordinator_on_overdue(struct coordinator *coordinator, uint32_t bucket,
                            const struct msg_overdue *overdue)
{
    /* Ids are random. If two holds have the same hash, one waits for its next report. */
    const uint64_t hash = load_u64(overdue->transaction_id.bytes) + bucket;
    if (coordinator->recoveries.count >= RECOVERIES_MAX ||
        hash_index_first(&coordinator->recoveries, hash) != NULL)
        return;
    struct recovery *recovery = recovery_new(coordinator, &overdue->transaction_id, bucket);
    recovery->is_overdue = true;
    hash_index_add(&coordinator->recoveries, &recovery->entry, hash);
    begin_stage(recovery, (struct job_stage){.on_answer = on_outcome, .on_end = settle});
    job_call(&recovery->job, job_bucket_of(&recovery->job, &overdue->commit_event), 0,
             &(struct msg){.tag = TAG_outcome_req,
                           .u.outcome_req = {.transaction_id = overdue->transaction_id,
                                             .commit_event = overdue->commit_event,
                                             .deadline = overdue->deadline}});
}

static struct recovery *recovery_new(struct coordinator *coordinator,
                                     const struct uuid *transaction_id, uint32_t bucket)
{
    struct recovery *recovery = job_new(coordinator, sizeof *recovery, release);
    recovery->transaction_id = *transaction_id;
    recovery->bucket = bucket;
    return recovery;
}

static void release(struct coordinator_job *job)
{
    struct recovery *recovery = (struct recovery *)job;
    if (recovery->is_overdue)
        hash_index_remove(&job->coordinator->recoveries, &recovery->entry);
}

static void begin_stage(struct recovery *recovery, struct job_stage stage)
{
    stage.deadline_ms = router_now_ms(recovery->job.coordinator->config.router) + RECOVERY_MS_MAX;
    stage.calls_max = 1;
    job_begin_stage(&recovery->job, &stage);
}

static void on_outcome(struct coordinator_job *job, uint32_t index, const struct msg *reply)
{
    struct recovery *recovery = (struct recovery *)job;
    (void)index;
    recovery->is_known = reply->tag == TAG_outcome_reply;
    recovery->committed = recovery->is_known && reply->u.outcome_reply.committed;
    if (recovery->committed)
        node_clock_learn(router_clock(job->coordinator->config.router),
                         reply->u.outcome_reply.position);
}

static void settle(struct coordinator_job *job)
{
    struct recovery *recovery = (struct recovery *)job;
    if (!recovery->is_known ||
        (recovery->committed && !router_knows_time(job->coordinator->config.router))) {
        job_free(job);
        return;
    }
    const uint64_t proposal = router_next_position(job->coordinator->config.router);
    begin_stage(recovery, (struct job_stage){.on_answer = on_settled, .on_end = job_free});
    job_call(job, recovery->bucket, 0,
             &(struct msg){.tag = TAG_settle_req,
                           .u.settle_req = {.transaction_id = recovery->transaction_id,
                                            .commit = recovery->committed,
                                            .proposal = proposal}});
}

static void on_settled(struct coordinator_job *job, uint32_t index, const struct msg *reply)
{
    const struct recovery *recovery = (const struct recovery *)job;
    (void)index;
    if (!recovery->is_overdue || reply->tag != TAG_settle_reply || !reply->u.settle_reply.held)
        return;
    char id[UUID_TEXT_LEN];
    uuid_format(&recovery->transaction_id, id);
    job->coordinator->stats.recovered++;
    log_info(job->coordinator->config.log, "transaction.recovered",
             "bucket=%u transaction=%.*s outcome=%s", recovery->bucket, UUID_TEXT_LEN, id,
             recovery->committed ? "committed" : "aborted");
}
