/* What the coordinator's files share: its state, and jobs. A job is a piece of work that goes
 * through stages. Each stage is a round of calls to buckets, and ends when all are answered. */
#pragma once

#include "netd/routing/impatience.h"
#include "netd/transactions/admission.h"

struct coordinator {
    struct coordinator_config config;
    struct coordinator_stats stats;
    struct coordinator_job *jobs;
    struct admission admission;
    struct impatience impatience; /* of those that wait for it */
    uint64_t bytes;               /* that the jobs take */
    struct hash_index recoveries; /* jobs for overdue holds */
    bool room_made;
};

/* The first member of each kind of job, which is on the heap. */
struct coordinator_job {
    struct coordinator_job *prev, *next;
    struct coordinator *coordinator;
    void (*release)(struct coordinator_job *job); /* of its other members; may be NULL */
    struct start *start;                          /* of a transaction; else NULL */
    uint64_t bytes;
    bool forgotten; /* nobody waits for it */
    struct job_round {
        /* index: as passed to job_call. May be NULL. */
        void (*on_answer)(struct coordinator_job *job, uint32_t index, const struct msg *reply);
        /* After the last answer. It begins the next round, or frees the job. */
        void (*on_end)(struct coordinator_job *job);
        uint64_t deadline_ms;
        uint32_t calls_max;
    } round;
    struct job_call *calls;
    uint32_t call_count, pending;
    bool maybe; /* an earlier copy of one of this round's calls is unanswered */
};

/* size: of the struct that begins with the job; it is zeroed. */
void *job_new(struct coordinator *coordinator, size_t size,
              void (*release)(struct coordinator_job *job));
void job_free(struct coordinator_job *job);
/* Further memory that it takes until it is freed. */
void job_charge(struct coordinator_job *job, uint64_t bytes);
bool jobs_have_room(const struct coordinator *coordinator);

/* The last round must have ended. At least one job_call follows. */
void job_begin_round(struct coordinator_job *job, const struct job_round *round);
/* The message's views must stay valid until it is answered. */
void job_call(struct coordinator_job *job, uint32_t bucket, uint32_t index, const struct msg *msg);
/* The bucket of a partition key, or of an event's id. */
uint32_t job_bucket_of(const struct coordinator_job *job, const struct uuid *key);

/* Of a reply that isn't the expected one. */
static inline enum err job_error_of(const struct msg *reply)
{
    const bool fails = reply->tag == TAG_fail_reply && reply->u.fail_reply.error != ERR_OK;
    return fails ? (enum err)reply->u.fail_reply.error : ERR_READ;
}

/* --- recovery.c --- */
/* Frees the holds of a try that can't commit any more. Nobody waits for it. */
void recovery_abort(struct coordinator *coordinator, const struct uuid *transaction_id,
                    uint32_t bucket);
