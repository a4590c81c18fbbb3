/* The mailboxes between the rounds and the buckets' shippers, and the order in which workers take
 * the buckets. Pure: where there are threads, the caller holds one lock around each call. */
#pragma once

#include "archived/core/shipper.h"

#define DISPATCH_WORKERS 4U

struct dispatch_slot {
    bool leads;
    bool has_news; /* `news` or `leads` has changed since a worker last took the bucket */
    struct bucket_news news;
    int64_t news_ms;
    bool is_busy;     /* a worker has the bucket */
    bool is_urgent;   /* its last step was urgent, so the next one may be */
    int64_t ready_ms; /* for its next step */
    struct shipper_report report;
};

struct dispatch {
    struct dispatch_slot *slots; /* by bucket */
    uint32_t count;
    uint32_t last;      /* the bucket that was taken last */
    unsigned upkeeping; /* workers with a task that isn't urgent */
};

/* One step of one bucket. The worker owns that bucket's shipper until dispatch_finish. */
struct dispatch_task {
    uint32_t bucket;
    bool leads; /* false: the worker releases the shipper */
    bool has_news;
    struct bucket_news news;
    bool is_upkeep;
};

void dispatch_init(struct dispatch *dispatch, uint32_t bucket_count);
void dispatch_release(struct dispatch *dispatch);

/* news: NULL if the node doesn't lead the bucket. */
void dispatch_tell(struct dispatch *dispatch, uint32_t bucket, const struct bucket_news *news,
                   int64_t now_ms);
/* The archive has this entry of the bucket, and this cut. */
bool dispatch_has_cut(const struct dispatch *dispatch, uint32_t bucket, uint64_t idx,
                      uint64_t position);
/* Entries are on their way, without a failure. */
bool dispatch_is_shipping(const struct dispatch *dispatch);

/* False: there is no task before *ret_until_ms, unless there is news. */
bool dispatch_take(struct dispatch *dispatch, int64_t now_ms, struct dispatch_task *ret_task,
                   int64_t *ret_until_ms);
/* A worker asks before each upload: a former leader must not send what it has read long ago. */
bool dispatch_leads(const struct dispatch *dispatch, uint32_t bucket, uint64_t term,
                    int64_t now_ms);
/* step and report: zeroed after a release. True: the report has changed. */
bool dispatch_finish(struct dispatch *dispatch, const struct dispatch_task *task,
                     const struct step *step, const struct shipper_report *report);

void dispatch_check_invariants(const struct dispatch *dispatch);
