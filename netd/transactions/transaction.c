/* Runs one transaction over several partition keys, by two-phase commit. Each attempt ("try") has a
 * random id, and a deadline, which is a position about a second ahead. Its stages (job.h) are:
 *
 * 1. Prepare: one bucket after the other checks its keys, logs their parts, and holds them.
 * 2. Commit: the commit key's part is appended. This entry is the commit record, and its leader
 *    refuses it above the deadline. If a copy of it may be stored unseen, that leader is asked for
 *    the outcome, which also rules out a later commit.
 * 3. Settle: all prepared buckets append their parts at once.
 * 4. Collect: replies that are missing, because recovery has settled first, are looked up.
 *
 * Invariants:
 * 1. The commit record is sent only after all prepares have succeeded.
 * 2. An attempt is aborted only when its commit record can never be stored. While that is unknown,
 *    its holds stay for recovery.c, and the client is told "outcome unknown".
 * 3. Success is reported only when every part is stored.
 *
 * An attempt that was only late is followed by another, with twice the time. If the request may
 * repeat a stored transaction, that one's replies are collected. If a condition needs a read
 * (ERR_FAR), that is done between two attempts, while nothing is held.
 *
 * ERR_CLASS_NONE marks a final refusal, and ERR_CLASS_UNKNOWN an error that may have stored events.
 * A request can repeat only if its event ids follow from the client's input (APPEND_GIVEN_ID). */
#include <stdlib.h>

#include "common/assert.h"
#include "netd/routing/far.h"
#include "netd/transactions/start.h"

/* The *allowance* is how long an attempt may take before its holds count as overdue. */
#define ALLOWANCE_MS            1000U
#define ALLOWANCE_MS_PER_BUCKET 10U
#define ALLOWANCE_BYTES_PER_MS  ((8U << 20) / 1000)
/* An abort may move positions ahead by the allowance, so it doubles only up to this. */
#define ALLOWANCE_MS_MAX 30000U
#define TRIES_MAX        16U
/* A commit that is answered at the last moment still gets this time for its settlement. */
#define SETTLE_MS_MIN 1000U

struct tx {
    struct coordinator_job job;
    struct transaction_request request; /* a copy whose views are cleared */
    struct buf request_id;
    struct plan plan;
    struct start start;
    /* The next fields describe the current attempt. */
    struct uuid id;
    uint64_t deadline, allowance_ms;
    uint32_t tries;
    uint32_t prepared; /* the prepares that were sent, and may hold something */
    enum { OUTCOME_OPEN, OUTCOME_COMMITTED, OUTCOME_REPEATED, OUTCOME_UNKNOWN } outcome;
    struct uuid stored_by;         /* the transaction whose replies are collected */
    struct msg_fail_reply failure; /* `error` is ERR_OK while there is none */
    struct buf failure_text;
    /* Each submitted key's reply. `count` is 0 until it is known. `events` gets its pointer only at
     * the end, because `answers` may move. */
    struct msg_append_reply *parts;
    size_t *answers_at;
    struct buf answers;
    struct far_reader reader;
    uint32_t reading; /* the index of the plan's key that `reader` reads for */
};

static void begin_try(struct tx *tx);
static void on_start_refused(struct coordinator_job *job, const struct msg *reply);
static void begin_prepares(struct coordinator_job *job);
static void go_on(struct tx *tx);
static void send_prepare(struct tx *tx);
static void on_prepared(struct coordinator_job *job, uint32_t index, const struct msg *reply);
static void after_prepare(struct coordinator_job *job);
static void look_up(struct tx *tx);
static void on_committed(struct coordinator_job *job, uint32_t index, const struct msg *reply);
static void after_commit(struct coordinator_job *job);
static void on_outcome(struct coordinator_job *job, uint32_t index, const struct msg *reply);
static void conclude(struct coordinator_job *job);
static void abort_try(struct tx *tx);
static void read_conditions(struct tx *tx, uint32_t first);
static void on_conditions_read(struct far_reader *reader, const struct msg *failure);
static void settle(struct tx *tx);
static void on_settled(struct coordinator_job *job, uint32_t index, const struct msg *reply);
static void on_token(struct coordinator_job *job, uint32_t index, const struct msg *reply);
static void collect(struct coordinator_job *job);
static void on_collected(struct coordinator_job *job, uint32_t index, const struct msg *reply);
static void finish(struct coordinator_job *job);
static void count_outcome(const struct tx *tx);
static void begin_stage(struct tx *tx, struct job_stage stage);
static void send_part(struct tx *tx, const struct plan_key *key, bool looks_up);
static bool keep_part(struct tx *tx, const struct plan_key *key,
                      const struct msg_append_reply *reply);
static void keep_failure(struct tx *tx, const struct plan_key *key, const struct msg *reply);
static void fail(struct tx *tx, enum err err, const char *text);
static uint32_t partition_of(const struct tx *tx, const struct plan_key *key);
static void learn(const struct tx *tx, uint64_t position);
static void release(struct coordinator_job *job);

struct coordinator_job *coordinator_submit(struct coordinator *coordinator,
                                           const struct transaction_request *request)
{
    const struct coordinator_config *config = &coordinator->config;
    struct tx *tx = job_new(coordinator, sizeof *tx, release);
    plan_init(&tx->plan, config, request);
    tx->request = *request;
    tx->request.keys = NULL;
    tx->request.acks = tx->request.request_id = span_of(NULL, 0);
    buf_append_span(&tx->request_id, request->request_id);
    tx->parts = calloc(request->key_count, sizeof *tx->parts);
    tx->answers_at = calloc(request->key_count, sizeof *tx->answers_at);
    ASSERT(tx->parts != NULL && tx->answers_at != NULL);
    job_charge(&tx->job,
               tx->plan.bytes + request->key_count * (sizeof *tx->parts + sizeof *tx->plan.keys));
    tx->allowance_ms = config->allowance_ms;
    if (tx->allowance_ms == 0)
        tx->allowance_ms = ALLOWANCE_MS + ALLOWANCE_MS_PER_BUCKET * (tx->plan.prepare_count + 1) +
                           tx->plan.bytes / ALLOWANCE_BYTES_PER_MS;
    tx->start = (struct start){.job = &tx->job,
                               .plan = &tx->plan,
                               .request = &tx->request,
                               .on_refusal = on_start_refused,
                               .on_end = begin_prepares};
    coordinator->stats.active++;
    if (request->only_looks_up) {
        fail(tx, ERR_NOTFOUND, "these events aren't stored");
        look_up(tx);
    } else {
        begin_try(tx);
    }
    return &tx->job;
}

static void begin_try(struct tx *tx)
{
    const struct coordinator_config *config = &tx->job.coordinator->config;
    uint8_t random[16];
    config->random(config->ctx, random);
    tx->stored_by = tx->id = uuid_random(random);
    tx->tries++;
    tx->prepared = 0;
    tx->failure.error = ERR_OK;
    start_try(&tx->start, tx->allowance_ms);
}

static void on_start_refused(struct coordinator_job *job, const struct msg *reply)
{
    struct tx *tx = (struct tx *)job;
    keep_failure(tx, tx->plan.commit_key, reply);
}

static void begin_prepares(struct coordinator_job *job)
{
    struct tx *tx = (struct tx *)job;
    if (tx->failure.error != ERR_OK) {
        conclude(job);
        return;
    }
    tx->deadline =
        router_next_position(job->coordinator->config.router) + tx->allowance_ms * POSITIONS_PER_MS;
    go_on(tx);
}

static void go_on(struct tx *tx)
{
    if (tx->prepared < tx->plan.prepare_count) {
        send_prepare(tx);
        return;
    }
    begin_stage(tx, (struct job_stage){.on_answer = on_committed, .on_end = after_commit});
    send_part(tx, tx->plan.commit_key, false);
}

/* --- prepare --- */

static void send_prepare(struct tx *tx)
{
    const struct plan_prepare *prepare = &tx->plan.prepares[tx->prepared];
    begin_stage(tx, (struct job_stage){.on_answer = on_prepared, .on_end = after_prepare});
    job_call(&tx->job, prepare->bucket, tx->prepared++,
             &(struct msg){.tag = TAG_append_req,
                           .u.append_req = {.flags = APPEND_PREPARES,
                                            /* the bucket's first partition */
                                            .partition = prepare->bucket,
                                            .transaction_id = tx->id,
                                            .acks = buf_span(&prepare->acks),
                                            .connection = tx->request.connection,
                                            .deadline = tx->deadline,
                                            .events_in_all = tx->plan.events_in_all,
                                            .keys = buf_span(&prepare->keys),
                                            .commit_event = tx->plan.commit_event,
                                            .allowance_ms = tx->allowance_ms,
                                            .drawn_after = prepare->drawn_after,
                                            .request_id = buf_span(&tx->request_id)}});
}

static void on_prepared(struct coordinator_job *job, uint32_t index, const struct msg *reply)
{
    struct tx *tx = (struct tx *)job;
    const struct plan_prepare *prepare = &tx->plan.prepares[index];
    if (reply->tag != TAG_prepare_reply) {
        const uint64_t key = reply->tag == TAG_fail_reply ? reply->u.fail_reply.key : 0;
        keep_failure(
            tx, key < prepare->count ? &tx->plan.keys[prepare->first + key] : tx->plan.commit_key,
            reply);
        /* A clear refusal of the only copy has left no hold to abort. */
        if (!job->maybe && err_class(job_error_of(reply)) == ERR_CLASS_NONE)
            tx->prepared--;
    } else if (reply->u.prepare_reply.stored) {
        fail(tx, ERR_EXISTS, "an event of this transaction is already stored by another one");
    } else {
        learn(tx, reply->u.prepare_reply.position);
    }
}

static void after_prepare(struct coordinator_job *job)
{
    struct tx *tx = (struct tx *)job;
    if (tx->failure.error == ERR_OK) {
        go_on(tx);
        return;
    }
    /* A repeated transaction gets its first reply, whatever has changed since. So before a refusal
     * is reported, the commit key's part is looked up by its ids. */
    const enum err err = (enum err)tx->failure.error;
    const bool lasts = err_class(err) == ERR_CLASS_NONE || err == ERR_FULL || err == ERR_READONLY;
    const bool may_repeat = (tx->plan.commit_key->record.flags & APPEND_GIVEN_ID) != 0 && lasts;
    if (!may_repeat) {
        conclude(job);
        return;
    }
    abort_try(tx);
    look_up(tx);
}

static void look_up(struct tx *tx)
{
    begin_stage(tx, (struct job_stage){.on_answer = on_token, .on_end = conclude});
    send_part(tx, tx->plan.commit_key, true);
}

/* Takes the reply to that lookup. If the part isn't stored, the refusal stands. */
static void on_token(struct coordinator_job *job, uint32_t index, const struct msg *reply)
{
    if (job_error_of(reply) != ERR_NOTFOUND)
        on_committed(job, index, reply);
}

/* --- commit --- */

static void on_committed(struct coordinator_job *job, uint32_t index, const struct msg *reply)
{
    struct tx *tx = (struct tx *)job;
    const struct plan_key *key = &tx->plan.keys[index];
    const struct msg_append_reply *stored = &reply->u.append_reply;
    if (reply->tag != TAG_append_reply) {
        keep_failure(tx, key, reply);
        return;
    }
    tx->failure.error = ERR_OK;
    if (stored->duplicate)
        tx->stored_by = stored->transaction_id;
    tx->outcome = uuid_equal(&tx->stored_by, &tx->id) ? OUTCOME_COMMITTED : OUTCOME_REPEATED;
    if (!keep_part(tx, key, stored))
        tx->outcome = OUTCOME_UNKNOWN;
}

/* A refusal speaks only of the last copy of the commit. An earlier copy may be stored, or still
 * arrive. */
static void after_commit(struct coordinator_job *job)
{
    struct tx *tx = (struct tx *)job;
    const bool unsure = job->maybe || err_class((enum err)tx->failure.error) == ERR_CLASS_UNKNOWN;
    if (tx->outcome != OUTCOME_OPEN || !unsure) {
        conclude(job);
        return;
    }
    begin_stage(tx, (struct job_stage){.on_answer = on_outcome, .on_end = conclude});
    job_call(job, tx->plan.commit_key->bucket, 0,
             &(struct msg){.tag = TAG_outcome_req,
                           .u.outcome_req = {.transaction_id = tx->id,
                                             .commit_event = tx->plan.commit_event,
                                             .deadline = tx->deadline}});
}

static void on_outcome(struct coordinator_job *job, uint32_t index, const struct msg *reply)
{
    struct tx *tx = (struct tx *)job;
    (void)index;
    if (reply->tag != TAG_outcome_reply) {
        tx->outcome = OUTCOME_UNKNOWN;
    } else if (reply->u.outcome_reply.committed) {
        tx->outcome = OUTCOME_COMMITTED;
        tx->failure.error = ERR_OK;
        learn(tx, reply->u.outcome_reply.position);
    } else {
        learn(tx, tx->deadline); /* The leader stores nothing up to the deadline any more. */
    }
}

/* Settles, aborts, retries or replies. OUTCOME_OPEN here means that the commit record is surely not
 * stored, so an error that would leave the outcome unknown becomes a definite one. */
static void conclude(struct coordinator_job *job)
{
    struct tx *tx = (struct tx *)job;
    if (tx->outcome == OUTCOME_COMMITTED) {
        settle(tx);
        return;
    }
    if (tx->outcome == OUTCOME_UNKNOWN) {
        finish(job);
        return;
    }
    abort_try(tx);
    if (tx->outcome == OUTCOME_REPEATED) {
        collect(job);
        return;
    }
    if (tx->failure.error == ERR_FAR) {
        start_give_way(&tx->start);
        read_conditions(tx, 0);
        return;
    }
    if (tx->failure.error == ERR_TIMEOUT)
        fail(tx, ERR_LATE, "");
    else if (err_class((enum err)tx->failure.error) == ERR_CLASS_UNKNOWN)
        fail(tx, ERR_WRITE, "input/output error, nothing was stored");
    if (tx->failure.error != ERR_LATE) {
        finish(job);
        return;
    }
    job->coordinator->stats.late++;
    if (tx->tries == TRIES_MAX ||
        router_now_ms(job->coordinator->config.router) >= tx->request.deadline_ms) {
        fail(tx, ERR_LATE, "the transaction missed its deadline, and nothing was stored");
        finish(job);
        return;
    }
    tx->allowance_ms = max_u64(tx->allowance_ms, min_u64(2 * tx->allowance_ms, ALLOWANCE_MS_MAX));
    begin_try(tx);
}

static void abort_try(struct tx *tx)
{
    for (uint32_t i = 0; i < tx->prepared; i++)
        recovery_abort(tx->job.coordinator, &tx->id, tx->plan.prepares[i].bucket);
    tx->prepared = 0;
}

/* --- conditions that need a read --- */

/* Reads for the conditions of all keys from this one on, so that one further attempt is enough. */
static void read_conditions(struct tx *tx, uint32_t first)
{
    const struct plan_key *key = &tx->plan.keys[first], *end = &tx->plan.keys[tx->plan.key_count];
    while (key < end && key->record.conditions.len == 0)
        key++;
    if (key == end) {
        plan_repack(&tx->plan);
        tx->tries--; /* The attempt wasn't late, so it doesn't count. */
        begin_try(tx);
        return;
    }
    tx->reading = (uint32_t)(key - tx->plan.keys);
    far_read(&tx->reader, tx->job.coordinator->config.router,
             &(struct far_request){.conditions = key->record.conditions,
                                   .partition = partition_of(tx, key),
                                   .deadline_ms = tx->request.deadline_ms,
                                   .done = on_conditions_read});
}

static void on_conditions_read(struct far_reader *reader, const struct msg *failure)
{
    struct tx *tx = (struct tx *)((char *)reader - offsetof(struct tx, reader));
    struct plan_key *key = &tx->plan.keys[tx->reading];
    if (failure != NULL) {
        keep_failure(tx, key, failure);
        finish(&tx->job);
        return;
    }
    plan_revise(key, &reader->revised);
    read_conditions(tx, reader->has_match ? tx->plan.key_count : tx->reading + 1);
}

/* --- settle --- */

static void settle(struct tx *tx)
{
    const struct coordinator_config *config = &tx->job.coordinator->config;
    const uint64_t proposal = router_next_position(config->router);
    if (tx->prepared == 0) {
        collect(&tx->job);
        return;
    }
    tx->request.deadline_ms =
        max_u64(tx->request.deadline_ms, router_now_ms(config->router) + SETTLE_MS_MIN);
    begin_stage(tx, (struct job_stage){
                        .on_answer = on_settled, .on_end = collect, .calls_max = tx->prepared});
    for (uint32_t i = 0; i < tx->prepared; i++)
        job_call(
            &tx->job, tx->plan.prepares[i].bucket, i,
            &(struct msg){
                .tag = TAG_settle_req,
                .u.settle_req = {.transaction_id = tx->id, .commit = true, .proposal = proposal}});
}

static void on_settled(struct coordinator_job *job, uint32_t index, const struct msg *reply)
{
    struct tx *tx = (struct tx *)job;
    const struct plan_prepare *prepare = &tx->plan.prepares[index];
    if (reply->tag != TAG_settle_reply) {
        tx->outcome = OUTCOME_UNKNOWN;
        return;
    }
    struct span list = reply->u.settle_reply.parts;
    const struct plan_key *key = &tx->plan.keys[prepare->first], *end = key + prepare->count;
    for (struct rec_settled_part part; rec_next_settled_part(&list, &part) == ERR_OK;) {
        while (key < end && !uuid_equal(&key->record.partition_key, &part.partition_key))
            key++;
        if (key < end)
            (void)keep_part(tx, key,
                            &(struct msg_append_reply){.first_sequence = part.first_sequence,
                                                       .count = part.count,
                                                       .events = part.events,
                                                       .deleted = part.deleted});
    }
}

/* --- the reply --- */

static bool is_missing(const struct tx *tx, const struct plan_key *key)
{
    return key->record.count > 0 && tx->parts[key->submitted].count == 0;
}

/* Step 4. The commit record is stored, so each part is stored or held. A lookup waits for a
 * hold. */
static void collect(struct coordinator_job *job)
{
    struct tx *tx = (struct tx *)job;
    uint32_t missing = 0;
    for (uint32_t i = 0; i < tx->plan.key_count; i++)
        missing += is_missing(tx, &tx->plan.keys[i]);
    if (missing == 0 || tx->outcome == OUTCOME_UNKNOWN) {
        finish(job);
        return;
    }
    begin_stage(
        tx, (struct job_stage){.on_answer = on_collected, .on_end = finish, .calls_max = missing});
    for (uint32_t i = 0; i < tx->plan.key_count; i++) {
        if (is_missing(tx, &tx->plan.keys[i]))
            send_part(tx, &tx->plan.keys[i], true);
    }
}

static void on_collected(struct coordinator_job *job, uint32_t index, const struct msg *reply)
{
    struct tx *tx = (struct tx *)job;
    const struct plan_key *key = &tx->plan.keys[index];
    const bool found = reply->tag == TAG_append_reply;
    if (found && uuid_equal(&reply->u.append_reply.transaction_id, &tx->stored_by) &&
        keep_part(tx, key, &reply->u.append_reply))
        return;
    const enum err err = job_error_of(reply);
    /* An invalid part can never have been stored. */
    const bool differs = found || err == ERR_NOTFOUND || err == ERR_EXISTS || err == ERR_REPEAT ||
                         err == ERR_INVALID;
    if (tx->outcome == OUTCOME_REPEATED && differs)
        fail(tx, ERR_EXISTS, "an event of this transaction is already stored by another one");
    else
        tx->outcome = OUTCOME_UNKNOWN;
}

static void finish(struct coordinator_job *job)
{
    struct tx *tx = (struct tx *)job;
    if (tx->outcome == OUTCOME_UNKNOWN)
        fail(tx, ERR_TIMEOUT, "outcome unknown");
    const bool stored = tx->failure.error == ERR_OK;
    for (uint32_t i = 0; stored && i < tx->plan.key_count; i++) {
        if (tx->parts[i].count > 0)
            tx->parts[i].events.ptr = tx->answers.ptr + tx->answers_at[i];
    }
    tx->failure.text = buf_span(&tx->failure_text);
    count_outcome(tx);
    if (!job->forgotten)
        tx->request.done(tx->request.ctx,
                         &(struct transaction_outcome){
                             .failure = stored ? NULL : &tx->failure,
                             .parts = stored ? tx->parts : NULL,
                             .duplicate = stored && tx->outcome == OUTCOME_REPEATED,
                             .transaction_id = tx->id,
                         });
    job_free(job);
}

static void count_outcome(const struct tx *tx)
{
    struct coordinator_stats *stats = &tx->job.coordinator->stats;
    if (tx->failure.error == ERR_OK && tx->outcome == OUTCOME_COMMITTED)
        stats->committed++;
    else if (tx->failure.error == ERR_OK || tx->failure.error == ERR_REPEAT)
        stats->repeated++;
    else if (tx->failure.error == ERR_CHANGED)
        stats->changed++;
    else if (tx->outcome == OUTCOME_UNKNOWN)
        stats->unknown++;
    else
        stats->refused++;
}

/* --- what the stages share --- */

static void begin_stage(struct tx *tx, struct job_stage stage)
{
    stage.deadline_ms = tx->request.deadline_ms;
    stage.calls_max = (uint32_t)max_u64(stage.calls_max, 1);
    job_begin_stage(&tx->job, &stage);
}

/* Sends a key's part as the commit record, or with looks_up only asks for its first reply. */
static void send_part(struct tx *tx, const struct plan_key *key, bool looks_up)
{
    const struct rec_prepared_key *record = &key->record;
    struct msg_append_req req = {.flags = record->flags,
                                 .partition = partition_of(tx, key),
                                 .partition_key = record->partition_key,
                                 .transaction_id = tx->id,
                                 .count = record->count,
                                 .events = record->events,
                                 .deletes = record->deletes,
                                 .events_in_all = tx->plan.events_in_all,
                                 .request_id = buf_span(&tx->request_id)};
    if (looks_up) {
        req.flags |= APPEND_LOOKS_UP | APPEND_GIVEN_ID;
    } else {
        req.guards = record->guards;
        req.conditions = record->conditions;
        req.connection = tx->request.connection;
        req.deadline = tx->deadline;
        req.drawn_after = tx->plan.commit_drawn_after;
    }
    job_call(&tx->job, key->bucket, (uint32_t)(key - tx->plan.keys),
             &(struct msg){.tag = TAG_append_req, .u.append_req = req});
}

/* Keeps a key's reply. Returns false if it doesn't fit this key's events. */
static bool keep_part(struct tx *tx, const struct plan_key *key,
                      const struct msg_append_reply *reply)
{
    struct span list = reply->events;
    uint64_t count = 0;
    for (struct rec_appended_event event; rec_next_appended_event(&list, &event) == ERR_OK; count++)
        learn(tx, event.position);
    if (count != key->record.count || count != reply->count)
        return false;
    tx->parts[key->submitted] = *reply;
    tx->parts[key->submitted].events.ptr = NULL;
    tx->answers_at[key->submitted] = tx->answers.len;
    buf_append_span(&tx->answers, reply->events);
    return true;
}

static void keep_failure(struct tx *tx, const struct plan_key *key, const struct msg *reply)
{
    fail(tx, job_error_of(reply), "");
    if (reply->tag != TAG_fail_reply)
        return;
    tx->failure.event = reply->u.fail_reply.event;
    tx->failure.length = reply->u.fail_reply.length;
    tx->failure.watermark = reply->u.fail_reply.watermark;
    tx->failure.condition = reply->u.fail_reply.condition;
    tx->failure.label = reply->u.fail_reply.label;
    tx->failure.position = reply->u.fail_reply.position;
    tx->failure.key = key->submitted;
    buf_append_span(&tx->failure_text, reply->u.fail_reply.text);
    learn(tx, reply->u.fail_reply.high);
}

static void fail(struct tx *tx, enum err err, const char *text)
{
    tx->failure = (struct msg_fail_reply){.error = err, .key = tx->plan.commit_key->submitted};
    tx->failure_text.len = 0;
    buf_append_span(&tx->failure_text, span_str(text));
}

static uint32_t partition_of(const struct tx *tx, const struct plan_key *key)
{
    return uuid_hash(&key->record.partition_key) %
           tx->job.coordinator->config.config->partition.count;
}

/* Raises the node's clock, so that later proposals lie above this position. */
static void learn(const struct tx *tx, uint64_t position)
{
    node_clock_learn(router_clock(tx->job.coordinator->config.router), position);
}

static void release(struct coordinator_job *job)
{
    struct tx *tx = (struct tx *)job;
    job->coordinator->stats.active--;
    start_give_way(&tx->start);
    far_reader_release(&tx->reader);
    plan_release(&tx->plan);
    buf_release(&tx->request_id);
    buf_release(&tx->failure_text);
    buf_release(&tx->answers);
    free(tx->answers_at);
    free(tx->parts);
}
