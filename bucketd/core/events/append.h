/* The bucket's queue of appends, and the requests that share it. Unlike the rest of this folder,
 * this module lies above write/ and transactions/, and drives them. Appends enter the checks in the
 * order of their arrival: while one waits for the disk or the log, later ones queue behind it.
 *
 *   append.c        the queue of appends, and their replies
 *   transactions.c  passes requests, time and lost links to ../transactions */
#pragma once

#include "bucketd/core/transactions/transactions.h"
#include "bucketd/core/write/read_ahead.h"

/* The queue holds at most this many bytes of requests. Further ones fail with ERR_BUSY. */
#define WAITING_BYTES_MAX (256ULL << 20)

struct appends {
    struct events *events;
    struct writer *writer;
    struct transactions *transactions;
    uint64_t uncommitted_bytes_max;
    struct request_queue waiting; /* appends and close_reqs that can't be served yet */
    bool is_deferred;             /* A request was left to an intact replica (requests.h). */
};

/* --- append.c --- */
/* The caller sets the fields above `waiting` first. */
void append_init(struct appends *appends);
void append_release(struct appends *appends);
void append_on_request(struct appends *appends, uint32_t link, const struct msg *msg);
/* Serves a close_req. If it needs an entry, it waits for the log as appends do. Otherwise it
 * overtakes the queued appends. */
void append_on_close(struct appends *appends, uint32_t link, const struct msg *msg);
/* Serves the queued requests as far as the log takes them now, including those about consumer
 * groups and transactions. */
void append_retry_waiting(struct appends *appends);
/* Fails all queued requests because this replica has lost its leadership, and names the new
 * leader. */
void append_fail_waiting(struct appends *appends);

/* --- transactions.c --- */
/* Serves a settle_req or an outcome_req. */
void transactions_on_request(struct appends *appends, uint32_t link, const struct msg *msg);
/* Must run in each turn while keys are locked or transactions have work. Returns the time at which
 * it must run again. */
uint64_t transactions_turn(struct appends *appends, uint64_t now_ns);
void transactions_link_lost(struct appends *appends, uint32_t link);
