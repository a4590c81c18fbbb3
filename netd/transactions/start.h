/* An attempt of a transaction waits for two things before it locks anything: admission at its keys
 * (admission.h), and a sign of life from each bucket that may not take appends. Otherwise it would
 * hold its keys in the other buckets while it waited for such a bucket. */
#pragma once

#include "netd/transactions/job.h"

struct start {
    struct pass pass; /* on_admitted casts this first member to the struct. */
    /* The owner sets these. */
    struct coordinator_job *job;
    const struct plan *plan;
    const struct transaction_request *request;
    void (*on_refusal)(struct coordinator_job *job, const struct msg *reply);
    /* Says that the attempt may begin, unless there was a refusal. It may be called from within
     * start_try. */
    void (*on_end)(struct coordinator_job *job);

    uint64_t allowance_ms; /* the time that the attempt may take */
    bool probes, has_probed, is_refused;
};

/* Starts the wait for one attempt. A later attempt keeps the admission of the one before it. */
void start_try(struct start *start, uint64_t allowance_ms);
/* Leaves the transaction's admission, or its place in the queue, to others. */
void start_give_way(struct start *start);
/* Call it at each tick while any transaction waits for admission. */
void start_tick(struct start *start);
