/* Schedules archived's worker threads over the buckets that the node leads. Each bucket has a
 * shipper (shipper.h), and a mailbox for *news*: what the main thread's last poll of the node
 * (cycles.h) has found about the bucket.
 *
 * Urgent work and maintenance (plan.h) each have their own share of the workers. A shipper changes
 * its term only while none of its steps runs.
 *
 * The module is pure. Where there are threads, the caller holds one lock around each call. */
#pragma once

#include "archived/core/shipper.h"

#define URGENT_WORKERS      4U
#define MAINTENANCE_WORKERS 3U
#define DISPATCH_WORKERS    (URGENT_WORKERS + MAINTENANCE_WORKERS)

enum slot_use { SLOT_FREE, SLOT_URGENT, SLOT_MAINTENANCE };

/* A slot holds one running step of a bucket. */
struct step_slot {
    enum slot_use use;
    int64_t taken_ms;
};

struct dispatch_bucket {
    bool leads;
    bool has_news; /* `news` or `leads` has changed since a worker last read them */
    struct bucket_news news;
    int64_t news_ms;
    /* the shipper's term and generation; UINT64_MAX if it has no term */
    uint64_t read_term, read_generation;
    struct step_slot slots[PLAN_SLOTS];
    int64_t ready_ms[2]; /* when the next step of maintenance, and the next urgent one, may begin */
    struct shipper_report report;
};

struct dispatch {
    struct dispatch_bucket *buckets; /* indexed by bucket */
    uint32_t count;
    int64_t slow_ms; /* A step that takes this long lets a further one of its bucket begin. */
    /* Each array has an element for maintenance, and one for urgent work. */
    uint32_t last[2]; /* the bucket that was taken last */
    unsigned busy[2]; /* how many workers are busy */
};

/* One step of one bucket. The worker calls dispatch_read, plan_next and dispatch_finish. Only one
 * worker at a time may use a bucket's shipper; another may take over while the first waits within
 * its step. */
struct dispatch_task {
    uint32_t bucket;
    unsigned slot;
    bool is_urgent;
};

enum dispatch_mail {
    MAIL_NONE,
    MAIL_NEWS,    /* Give the news to the shipper, which is made first if there is none. */
    MAIL_RELEASE, /* The node no longer leads: release the shipper, and take no step. */
    MAIL_PASS,    /* Take no step: the term ends when the other steps have ended. */
};

void dispatch_init(struct dispatch *dispatch, uint32_t bucket_count, uint64_t interval_ms);
void dispatch_release(struct dispatch *dispatch);

/* Posts a bucket's news. `news` is NULL if the node doesn't lead the bucket. */
void dispatch_tell(struct dispatch *dispatch, uint32_t bucket, const struct bucket_news *news,
                   int64_t now_ms);
/* Whether the bucket's last report says that the archive has this entry and this cut. */
bool dispatch_has_cut(const struct dispatch *dispatch, uint32_t bucket, uint64_t idx,
                      uint64_t position);

/* Takes the next task. Returns false if there is none before *ret_until_ms, unless news arrives or
 * a task ends. */
bool dispatch_take(struct dispatch *dispatch, int64_t now_ms, struct dispatch_task *ret_task,
                   int64_t *ret_until_ms);
enum dispatch_mail dispatch_read(struct dispatch *dispatch, const struct dispatch_task *task,
                                 struct bucket_news *ret_news);
/* Whether the node still leads in this term. A worker asks before each upload, because a former
 * leader must not send what it has read long ago. */
bool dispatch_leads(const struct dispatch *dispatch, uint32_t bucket, uint64_t term,
                    int64_t now_ms);
/* Ends a task, and returns whether the bucket's report has changed. `step` is zeroed if none was
 * taken, and `report` is zeroed if there is no shipper. */
bool dispatch_finish(struct dispatch *dispatch, const struct dispatch_task *task,
                     const struct step *step, const struct shipper_report *report);

void dispatch_check_invariants(const struct dispatch *dispatch);
