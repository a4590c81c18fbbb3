/* Coordinates transactions over several partition keys, by two-phase commit
 * (docs/guides/transactions.md). The module is pure. A *part* is one key's events, and a hold is a
 * prepared bucket's lock on its keys.
 *
 * The coordinator prepares one bucket after the other, in ascending order, so that transactions
 * can't deadlock. Then it appends the part of the *commit key*, which is the last key with events:
 * that entry is the commit record. Last it settles all prepared buckets at once.
 *
 * If many transactions want one key, most of them wait in netd for their turn (admission.h).
 *
 * The coordinator keeps nothing durable. A leader reports a hold that is overdue, and any
 * coordinator resolves it by asking the commit key's leader for the outcome.
 *
 * The router must propose positions (router_begin_positions).
 * No callback comes from within the function that it was passed to. */
#pragma once

#include "netd/routing/router.h"

/* The limit of one transaction's keys, written or watched. */
#define TRANSACTION_KEYS_MAX 10000U

struct coordinator;
/* A piece of work under way. It is valid until its callback is called, or until
 * coordinator_forget. */
struct coordinator_job;

struct coordinator_config {
    const struct config *config;
    const struct log *log;
    struct router *router;
    void *ctx;
    void (*random)(void *ctx, uint8_t bytes[static 16]);
    uint64_t hash_seed;
    uint64_t allowance_ms; /* the time that a first attempt may take; 0: the default */
};

struct coordinator_stats {
    /* Transactions by outcome. `repeated` were stored before, and `changed` have failed a check. */
    uint64_t committed, repeated, changed, refused, unknown;
    uint64_t late;      /* attempts that missed their deadline */
    uint64_t recovered; /* overdue holds that were resolved */
    uint64_t active;    /* transactions under way */
    uint64_t wait_ms;   /* the longest wait for admission, as of the last tick */
};

/* Views are valid during the callback. */
struct transaction_outcome {
    /* NULL means that all parts are stored. With ERR_TIMEOUT either all are or none, and with any
     * other error none. ERR_CHANGED: a guard, a condition or an acknowledgement failed. `key` is an
     * index into the submitted keys, and `event`, `condition` and `watermark` refer to that key. */
    const struct msg_fail_reply *failure;
    /* Each submitted key's reply, on success. `count` is 0 for a key without events. */
    const struct msg_append_reply *parts;
    bool duplicate;             /* `parts` has the replies of an earlier transaction. */
    struct uuid transaction_id; /* the last attempt's */
};

/* coordinator_submit copies all of it. */
struct transaction_request {
    /* The keys may come in any order, but none twice, and at most TRANSACTION_KEYS_MAX. At least
     * one has events. */
    const struct rec_prepared_key *keys;
    uint32_t key_count;
    struct span acks;       /* group_acks records, with places in any partitions */
    struct span request_id; /* the idempotency key, as in append_req */
    uint64_t connection;    /* the client's connection, as in append_req */
    uint64_t deadline_ms;   /* loop time */
    bool only_looks_up;     /* The request only gets its first reply or ERR_NOTFOUND. */
    void *ctx;
    void (*done)(void *ctx, const struct transaction_outcome *outcome);
    /* Returns true if the client has given up. The transaction then fails if it still waits for
     * admission. May be NULL. */
    bool (*is_unwanted)(void *ctx);
};

/* One bucket's reply to the operator's request. */
struct bucket_holds {
    enum err error; /* ERR_OK: the bucket has replied */
    /* the bucket's number of holds; after coordinator_settle, those that were ended */
    uint64_t total;
    struct span holds; /* hold_info records, the oldest first; none after coordinator_settle */
};

struct holds_request {
    uint64_t deadline_ms; /* loop time */
    void *ctx;
    /* `buckets` has config->bucket.count items, valid during the callback. */
    void (*done)(void *ctx, const struct bucket_holds *buckets);
};

struct coordinator *coordinator_new(const struct coordinator_config *config);
/* Call it before router_free. No callback is called. */
void coordinator_free(struct coordinator *coordinator);

/* Returns false if the transactions under way take too much memory. The caller must then submit no
 * more until coordinator_take_room_made returns true. */
bool coordinator_has_room(const struct coordinator *coordinator);
bool coordinator_take_room_made(struct coordinator *coordinator);

struct coordinator_job *coordinator_submit(struct coordinator *coordinator,
                                           const struct transaction_request *request);
/* Asks each bucket's leader for its `count` oldest holds. */
struct coordinator_job *coordinator_list_holds(struct coordinator *coordinator, uint64_t count,
                                               const struct holds_request *request);
/* Sends the operator's decision on a transaction whose commit record is lost to all buckets. */
struct coordinator_job *coordinator_settle(struct coordinator *coordinator,
                                           const struct uuid *transaction_id, bool commit,
                                           const struct holds_request *request);
/* Reports that the job's client has left. The job goes on, but its callback isn't called. */
void coordinator_forget(struct coordinator_job *job);

/* Call it at least every 100 ms, after router_tick. */
void coordinator_tick(struct coordinator *coordinator);
/* Starts the recovery of an overdue hold. It is meant for router_callbacks.on_overdue. */
void coordinator_on_overdue(struct coordinator *coordinator, uint32_t bucket,
                            const struct msg_overdue *overdue);
void coordinator_get_stats(const struct coordinator *coordinator,
                           struct coordinator_stats *ret_stats);
