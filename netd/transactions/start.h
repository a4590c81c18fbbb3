/* What a try waits for before it holds anything: its turn at its keys (admission.h), and a sign of
 * life from each bucket that may not take appends. While it waited for such a bucket, it would hold
 * its keys in the others. */
#pragma once

#include "netd/transactions/job.h"

struct start {
    struct pass pass; /* first: its admission leads here */
    /* Set by the owner. */
    struct coordinator_job *job;
    const struct plan *plan;
    const struct transaction_request *request;
    void (*on_refusal)(struct coordinator_job *job, const struct msg *reply);
    /* The try may begin, unless there was a refusal. Perhaps from within start_try. */
    void (*on_end)(struct coordinator_job *job);

    uint64_t allowance_ms;
    bool probes, has_probed, is_refused;
};

/* A later try keeps the turn of the one before it. */
void start_try(struct start *start, uint64_t allowance_ms);
/* Leaves its turn, or its place in the queue, to others. */
void start_give_way(struct start *start);
/* While any transaction waits for its turn. */
void start_tick(struct start *start);
