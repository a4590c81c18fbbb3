/* The participant in a two-phase commit over several partition keys
 * (proto/messages_transactions.def). It runs on a bucket's leader.
 *
 * The log has all that must outlive a leader (../holds). This folder has only requests that wait,
 * and drops them when the leader is deposed.
 *
 *   prepare.c       checks a transaction's keys, and locks them
 *   claims.c        what a request needs, and which hold has that
 *   waiters.c       the line: requests and the bucket's own writes that wait for a hold
 *   settle.c        stores the parts, and ends the hold
 *   outcome.c       decides whether a transaction is committed
 *   overdue.c       reports holds that last too long, and lists holds
 *   settlements.c   the queues of settlements and of questions for an outcome */
#pragma once

#include "bucketd/core/write/write.h"

/* The limits of a bucket's prepared bytes, and of those in the line. A single request may exceed
 * them. */
#define HELD_BYTES_MAX (16ULL << 20)
#define LINE_BYTES_MAX (16ULL << 20)
/* The limit of the bucket's own writes in the line, so that many timers on one key leave space for
 * clients. */
#define LINE_OWN_MAX 1024U
/* Requests fail instead of waiting for a hold that has been overdue for this long: it is
 * *stuck*. */
#define STUCK_AFTER_NS (5000 * NS_PER_MS)
/* No hold is stuck for this long after an election. A new leader may have known it for long, but
 * nobody has tried to settle it there. */
#define NEW_LEADER_NS (1000 * NS_PER_MS)

TAILQ_HEAD(waiter_list, waiter);

struct line {
    struct request_queue all;  /* struct waiter */
    struct waiter_list ready;  /* the waiters whose obstacle is gone */
    struct hash_index last;    /* the last ticket in each claim's queue */
    struct hash_index blocked; /* the waiters with nobody before them, by their hold's idx */
    struct waiter *current;    /* the one that is being served */
    uint64_t deadline_min;     /* No waiter has an earlier deadline. */
    uint32_t own_count;        /* the waiters that are the bucket's own writes */
    uint64_t waits;            /* requests that have ever joined */
};

/* A settle_req or an outcome_req that isn't answered yet. */
struct settle_request {
    struct queued_request queued;
    size_t done_bytes; /* the bytes of the hold's keys that are done */
    struct buf parts;  /* a settled_part for each of those keys */
};

struct transactions {
    struct events *events;
    struct writer *writer;
    struct line line;
    struct request_queue settlements, questions; /* struct settle_request */
    bool stalled;      /* A request waits for the log or the disk, and new appends behind it. */
    uint64_t retry_ns; /* when a settlement that has met a full disk is retried; 0: none has */
    /* Prepares from this idx on are this leader's, so only the current settlement can have stored a
     * part of one. 0 means that there is none. */
    uint64_t own_from_idx;
    /* when it began to lead with holds, or 0; when it next checks their ages */
    uint64_t led_ns, look_ns;
    uint32_t netd_link; /* the link to this node's netd; PAGER_NO_LINK: none */
    uint64_t seed;      /* the seed of the claims' hashes */
};

static inline uint64_t hold_due_ns(const struct hold *hold)
{
    return hold->known_ns + hold->prepare.allowance_ms * NS_PER_MS;
}

static inline uint64_t hold_stuck_ns(const struct transactions *transactions,
                                     const struct hold *hold)
{
    return max_u64(hold_due_ns(hold) + STUCK_AFTER_NS, transactions->led_ns + NEW_LEADER_NS);
}

static inline uint64_t settle_request_count(const struct transactions *transactions)
{
    return transactions->settlements.count + transactions->questions.count;
}

static inline bool transactions_have_work(const struct transactions *transactions)
{
    return settle_request_count(transactions) > 0 || transactions->line.all.count > 0 ||
           transactions->stalled;
}

/* Returns false if waiters_admit would admit any request. */
static inline bool waiters_are_possible(const struct transactions *transactions)
{
    const struct holds *holds = transactions->events->holds;
    return !holds_none(holds) || holds->lost || transactions->line.all.count > 0;
}

/* --- settlements.c --- */
/* Queues a settle_req or an outcome_req, or fails it. */
void settlements_add(struct transactions *transactions, uint32_t link, const struct msg *msg);
/* Serves the queued requests. ERR_AGAIN: one waits for the log or the disk, and
 * append_retry_waiting will follow. */
enum err settlements_go_on(struct transactions *transactions);
/* Drops all requests, because this replica doesn't lead any more. With `answers`, they are told to
 * ask the new leader. */
void settlements_clear(struct transactions *transactions, bool answers);

/* --- prepare.c --- */
/* Runs between append_enter and append_leave. Returns false if the request has had its reply, or
 * waits. */
bool prepare_check(struct transactions *transactions, uint32_t link,
                   const struct msg_append_req *req);
/* Answers the request, or returns ERR_AGAIN. */
enum err prepare_store(struct transactions *transactions, uint32_t link,
                       const struct msg_append_req *req);

/* --- claims.c --- */
/* Calls `each` for every claim of a valid request, for some more than once. Stops, and returns
 * false, as soon as `each` does. */
bool claims_each(const struct events *events, const struct msg_append_req *req,
                 bool (*each)(void *ctx, const struct claim *claim), void *ctx);
/* Returns the hold that has the claim, or NULL. */
const struct hold *claims_holder(const struct events *events, const struct claim *claim);
/* Describes what a transaction claims twice, within this request or with its own hold. Returns NULL
 * if it claims nothing twice. */
const char *claims_problem(const struct transactions *transactions,
                           const struct msg_append_req *req);

/* --- waiters.c --- */
/* Answers a request, or returns ERR_AGAIN. */
typedef enum err waiter_server(void *ctx, uint32_t link, const struct msg_append_req *req);
void waiters_init(struct transactions *transactions);
/* Returns false if the request has joined the line, or has failed. */
bool waiters_admit(struct transactions *transactions, uint32_t link,
                   const struct msg_append_req *req);
/* Returns true if waiters_go_on has something to do. */
bool waiters_are_due(struct transactions *transactions);
/* Serves the requests that needn't wait any more. Returns ERR_AGAIN if `serve` does. */
enum err waiters_go_on(struct transactions *transactions, waiter_server *serve, void *ctx);
/* Wakes the waiters of a hold that has ended, or is stuck. */
void waiters_wake(struct line *line, const struct hold *hold);
/* Fails the prepares of a transaction that is aborted. */
void waiters_abort(struct transactions *transactions, const struct uuid *transaction_id);
/* Drops the requests of a link. Returns false if it had none. */
bool waiters_link_lost(struct line *line, uint32_t link);
/* Works as settlements_clear does. */
void waiters_clear(struct transactions *transactions, bool answers);

/* --- settle.c, outcome.c: ERR_OK means that the request has had its reply --- */
/* ERR_AGAIN: it waits for the log or the disk. ERR_FULL: it must be tried again later. */
enum err settle_step(struct transactions *transactions, struct settle_request *request);
enum err outcome_step(struct events *events, const struct settle_request *request);

/* --- overdue.c --- */
/* Reports that the leader has just written this hold's prepare. */
void overdue_note(struct transactions *transactions, const struct hold *hold);
/* Runs on a leader, and returns the next wanted time. */
uint64_t overdue_turn(struct transactions *transactions, uint64_t now_ns);
void overdue_list(struct events *events, uint32_t link, const struct msg_holds_req *req);
/* Returns how long this replica has known its oldest hold, or 0 if it has none. */
uint64_t overdue_oldest_ms(const struct events *events);
