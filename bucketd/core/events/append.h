/* Appends, and the requests that share their queue. Unlike the rest of this folder, it lies above
 * write/ and transactions/, and drives them.
 *
 *   append.c        the queue of appends, and their answers
 *   transactions.c  requests, time and lost links, for ../transactions */
#pragma once

#include "bucketd/core/transactions/transactions.h"
#include "bucketd/core/write/read_ahead.h"

/* Of requests that wait for room, at most; more get ERR_BUSY. */
#define WAITING_BYTES_MAX (256ULL << 20)

struct appends {
    struct events *events;
    struct writer *writer;
    struct transactions *transactions;
    uint64_t uncommitted_bytes_max;
    struct request_queue waiting; /* appends and promises that don't fit now */
    bool is_deferred;             /* a request was left to an intact replica (requests.h) */
};

/* --- append.c --- */
/* The fields above `waiting` are set before. */
void append_init(struct appends *appends);
void append_release(struct appends *appends);
void append_on_request(struct appends *appends, uint32_t link, const struct msg *msg);
/* A close_req: it waits for room in the log as appends do, but may overtake them. */
void append_on_close(struct appends *appends, uint32_t link, const struct msg *msg);
/* Takes requests that waited, as far as there is room now; those about consumer groups, too. */
void append_retry_waiting(struct appends *appends);
/* This replica doesn't lead any more: fails those that wait, and names the new leader. */
void append_fail_waiting(struct appends *appends);

/* --- transactions.c --- */
/* A settle_req or an outcome_req. */
void transactions_on_request(struct appends *appends, uint32_t link, const struct msg *msg);
/* Needed while there are holds, or work. Returns the next wanted time. */
uint64_t transactions_turn(struct appends *appends, uint64_t now_ns);
void transactions_link_lost(struct appends *appends, uint32_t link);
