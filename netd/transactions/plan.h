/* The plan of a transaction: what it sends to which bucket, and in which order. The plan is the
 * same for all attempts, except that reads may shorten its conditions. */
#pragma once

#include "netd/transactions/coordinator.h"

struct plan_key {
    struct rec_prepared_key record; /* complete, even for the commit key */
    uint32_t submitted;             /* the key's index in the request */
    uint32_t bucket;
    struct buf revised; /* the key's conditions, after they were read */
};

/* The prepare for one bucket: all that this bucket locks. */
struct plan_prepare {
    uint32_t bucket;
    uint32_t first, count; /* a range of the plan's keys */
    struct buf keys;       /* prepared_key records; the commit key's has no events */
    struct buf acks;       /* group_acks records */
    uint64_t drawn_after;  /* a position below all of its events, or 0; see append_req */
};

struct plan {
    struct plan_key *keys; /* sorted by bucket, and then by value */
    uint32_t key_count;
    /* the last key with events; its append is the commit record */
    const struct plan_key *commit_key;
    struct buf commit_record;
    struct uuid commit_event;      /* the id of that key's first event */
    uint64_t commit_drawn_after;   /* the same as a prepare's drawn_after, for the commit */
    struct plan_prepare *prepares; /* sorted by bucket, which is the order of sending */
    uint32_t prepare_count;
    uint64_t events_in_all;
    uint64_t bytes; /* the size of all records */
};

/* Copies what it needs of the request. */
void plan_init(struct plan *plan, const struct coordinator_config *config,
               const struct transaction_request *request);
/* Takes `conditions` as this key's new conditions. The prepares have them after plan_repack. */
void plan_revise(struct plan_key *key, struct buf *conditions);
void plan_repack(struct plan *plan);
void plan_release(struct plan *plan);
