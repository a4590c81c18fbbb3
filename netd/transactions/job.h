/* The state of the coordinator, and its jobs. A *job* is a piece of work that goes through stages.
 * Each stage makes calls to buckets, and ends when all of them are answered. */
#pragma once

#include "netd/routing/impatience.h"
#include "netd/transactions/admission.h"

struct coordinator {
    struct coordinator_config config;
    struct coordinator_stats stats;
    struct coordinator_job *jobs;
    struct admission admission;
    struct impatience impatience; /* the limits of the wait for admission */
    uint64_t bytes;               /* the memory that all jobs take */
    struct hash_index recoveries; /* jobs for overdue holds */
    bool room_made;
};

/* The first member of each kind of job. Jobs are allocated on the heap. */
struct coordinator_job {
    struct coordinator_job *prev, *next;
    struct coordinator *coordinator;
    void (*release)(struct coordinator_job *job); /* Frees the other members; may be NULL. */
    struct start *start;                          /* a transaction's; else NULL */
    uint64_t bytes;
    bool forgotten; /* Nobody waits for its result. */
    struct job_stage {
        /* Gets each reply, with the index that was passed to job_call. May be NULL. */
        void (*on_answer)(struct coordinator_job *job, uint32_t index, const struct msg *reply);
        /* Is called after the last reply. It must begin the next stage, or free the job. */
        void (*on_end)(struct coordinator_job *job);
        uint64_t deadline_ms;
        uint32_t calls_max;
    } stage;
    struct job_call *calls;
    uint32_t call_count, pending;
    bool maybe; /* An earlier copy of one of this stage's calls had no reply. */
};

/* Allocates a zeroed struct of `size` bytes that begins with the job. */
void *job_new(struct coordinator *coordinator, size_t size,
              void (*release)(struct coordinator_job *job));
void job_free(struct coordinator_job *job);
/* Counts further memory that the job takes until it is freed. */
void job_charge(struct coordinator_job *job, uint64_t bytes);
bool jobs_have_room(const struct coordinator *coordinator);

/* The previous stage must have ended. At least one job_call must follow. */
void job_begin_stage(struct coordinator_job *job, const struct job_stage *stage);
/* The message's views must stay valid until it is answered. */
void job_call(struct coordinator_job *job, uint32_t bucket, uint32_t index, const struct msg *msg);
/* Returns the bucket of a partition key, or of an event's id. */
uint32_t job_bucket_of(const struct coordinator_job *job, const struct uuid *key);

/* Returns the error of a reply that isn't the expected one. */
static inline enum err job_error_of(const struct msg *reply)
{
    const bool fails = reply->tag == TAG_fail_reply && reply->u.fail_reply.error != ERR_OK;
    return fails ? (enum err)reply->u.fail_reply.error : ERR_READ;
}

/* --- recovery.c --- */
/* Ends one bucket's hold for an attempt that can't commit any more, in a job of its own. */
void recovery_abort(struct coordinator *coordinator, const struct uuid *transaction_id,
                    uint32_t bucket);
