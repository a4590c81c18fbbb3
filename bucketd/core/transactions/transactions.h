/* A bucket leader's part in transactions over several partition keys: the participant of the
 * two-phase commit in proto/messages_transactions.def. The log has all that must outlive a leader
 * (../holds); what is here are requests that wait, and is dropped when it is deposed.
 *
 *   prepare.c       checks a transaction's keys, and holds them
 *   claims.c        what a request needs, and who holds that
 *   waiters.c       requests and the bucket's own writes that wait for a hold
 *   settle.c        stores the parts, and ends the hold
 *   outcome.c       whether a transaction is committed
 *   overdue.c       holds that last too long; the list of holds
 *   settlements.c   the queues of settlements and of questions for an outcome */
#pragma once

#include "bucketd/core/write/write.h"

/* Of prepared parts in a bucket, unless one prepare is larger; and the same for the line. */
#define HELD_BYTES_MAX (16ULL << 20)
#define LINE_BYTES_MAX (16ULL << 20)
/* Of the bucket's own writes in the line: many timers on one key leave room for clients. */
#define LINE_OWN_MAX 1024U
/* Requests fail instead of waiting for a hold that is overdue for so long. */
#define STUCK_AFTER_NS (5000 * NS_PER_MS)
/* A new leader may have known a hold for long, but nobody has tried to settle it there. */
#define NEW_LEADER_NS (1000 * NS_PER_MS)

enum claim_kind { CLAIM_KEY, CLAIM_STREAM, CLAIM_EVENT, CLAIM_PLACE };

/* Something that a request needs for itself. */
struct claim {
    enum claim_kind kind;
    uint32_t key_index; /* in a prepare */
    bool is_shared;     /* it waits for a hold of this, but not for other requests */
    struct uuid id;     /* CLAIM_KEY, CLAIM_EVENT */
    struct span name;   /* CLAIM_STREAM; CLAIM_PLACE: the group's key */
    struct span group;
    struct group_place place; /* CLAIM_STREAM has its partition only */
};

TAILQ_HEAD(waiter_list, waiter);

struct line {
    struct request_queue all;  /* struct waiter */
    struct waiter_list ready;  /* what they have waited for is gone */
    struct hash_index last;    /* of each claim: the last ticket in its queue */
    struct hash_index blocked; /* by a hold's idx: waiters with nobody before them */
    struct waiter *current;    /* the one that is being served */
    uint64_t deadline_min;     /* no waiter has an earlier one */
    uint32_t own_count;        /* of the waiters, the bucket's own writes */
    uint64_t waits;            /* requests that have ever joined */
};

/* A settle_req or an outcome_req that isn't answered yet. */
struct settle_request {
    struct queued_request queued;
    size_t done_bytes; /* of the hold's keys */
    struct buf parts;  /* settled_part: of these keys */
};

struct transactions {
    struct events *events;
    struct writer *writer;
    struct line line;
    struct request_queue settlements, questions; /* struct settle_request */
    bool stalled;      /* one of these waits for the log or the disk, and new appends behind it */
    uint64_t retry_ns; /* of a settlement that has met a full disk; 0: none has */
    /* Prepares from this idx on are this leader's, and only the settlement at work can have stored
     * a part of one. 0: there is none. */
    uint64_t own_from_idx;
    uint64_t led_ns, look_ns; /* since when it leads with holds, or 0; when it looks at their age */
    uint32_t netd_link;       /* of this node; PAGER_NO_LINK: none */
    uint64_t seed;            /* of the claims' hashes */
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

/* False: waiters_admit would admit any request. */
static inline bool waiters_are_possible(const struct transactions *transactions)
{
    const struct holds *holds = transactions->events->holds;
    return !holds_none(holds) || holds->lost || transactions->line.all.count > 0;
}

/* --- settlements.c --- */
/* Queues a settle_req or an outcome_req, or fails it. */
void settlements_add(struct transactions *transactions, uint32_t link, const struct msg *msg);
/* ERR_AGAIN: one waits for the log or the disk, and append_retry_waiting will follow. */
enum err settlements_go_on(struct transactions *transactions) MUST_CHECK;
/* This replica doesn't lead any more. answers: the requests are told to ask the new leader. */
void settlements_clear(struct transactions *transactions, bool answers);

/* --- prepare.c --- */
/* Between append_enter and append_leave. False: the request is answered, or waits. */
bool prepare_check(struct transactions *transactions, uint32_t link,
                   const struct msg_append_req *req);
/* Answers the request, or returns ERR_AGAIN. */
enum err prepare_store(struct transactions *transactions, uint32_t link,
                       const struct msg_append_req *req) MUST_CHECK;

/* --- claims.c --- */
/* Shows each claim of a valid request, some more than once, until `each` returns false. Returns
 * false in that case. */
bool claims_each(const struct events *events, const struct msg_append_req *req,
                 bool (*each)(void *ctx, const struct claim *claim), void *ctx);
uint64_t claims_hash(const struct transactions *transactions, const struct claim *claim);
/* NULL: nobody holds it. */
const struct hold *claims_holder(const struct events *events, const struct claim *claim);
/* What a transaction claims twice, in this request or with its own hold; NULL: nothing. */
const char *claims_problem(const struct transactions *transactions,
                           const struct msg_append_req *req);

/* --- waiters.c --- */
/* Answers a request, or returns ERR_AGAIN. */
typedef enum err waiter_server(void *ctx, uint32_t link, const struct msg_append_req *req);
void waiters_init(struct transactions *transactions);
/* False: the request has joined the line, or is failed. */
bool waiters_admit(struct transactions *transactions, uint32_t link,
                   const struct msg_append_req *req);
/* waiters_go_on has something to do. */
bool waiters_are_due(struct transactions *transactions);
/* Serves those that needn't wait any more. ERR_AGAIN: as of `serve`. */
enum err waiters_go_on(struct transactions *transactions, waiter_server *serve,
                       void *ctx) MUST_CHECK;
/* This hold has ended, or is stuck. */
void waiters_wake(struct line *line, const struct hold *hold);
/* Fails the prepares of a transaction that is aborted. */
void waiters_abort(struct transactions *transactions, const struct uuid *transaction_id);
/* Drops the requests of a link. False: it had none. */
bool waiters_link_lost(struct line *line, uint32_t link);
/* As settlements_clear. */
void waiters_clear(struct transactions *transactions, bool answers);

/* --- settle.c, outcome.c: ERR_OK: the request is answered; ERR_AGAIN --- */
/* Also ERR_FULL: it must be tried again later. */
enum err settle_step(struct transactions *transactions, struct settle_request *request) MUST_CHECK;
enum err outcome_step(struct events *events, const struct settle_request *request) MUST_CHECK;

/* --- overdue.c --- */
/* The leader has just written this hold's prepare. */
void overdue_note(struct transactions *transactions, const struct hold *hold);
/* Leading. Returns the next wanted time. */
uint64_t overdue_turn(struct transactions *transactions, uint64_t now_ns);
void overdue_list(struct events *events, uint32_t link, const struct msg_holds_req *req);
/* For how long this replica has known its oldest hold; 0: it has none. */
uint64_t overdue_oldest_ms(const struct events *events);
