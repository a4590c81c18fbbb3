/* The events of a bucket: what is committed, reads, and what all that write have in common. The
 * folders search, consumers, write and transactions build on this one, and append.h drives them.
 *
 *   versions.c       what appends demand of streams: watched ones unchanged, expected versions
 *   trims.c          where streams are to begin; ack_floor.c: what groups still need
 *   stamps.c         their positions, and promises that no event comes below one
 *   order.c          the order of a sender's appends across leader changes
 *   answers.c        answers to appends, which wait until their entries are committed
 *   commit.c         watermarks; new events for the links that follow a partition
 *   gate.c           which reads may be answered now; the others wait
 *   query.c          get, scans, versions, sequences: requests for the readers of ../scan
 *   streams.c        lists of streams
 *   request_queue.c  requests that wait
 *   requests.c       answers that say why a request failed */
#pragma once

#include "bucketd/core/derived/derived.h"
#include "bucketd/core/events/answers.h"
#include "bucketd/core/events/commit.h"
#include "bucketd/core/events/gate.h"
#include "bucketd/core/events/order.h"
#include "bucketd/core/events/query.h"
#include "bucketd/core/events/requests.h"
#include "bucketd/core/events/scratch.h"
#include "bucketd/core/index/catalog.h"
#include "common/limits.h"
#include "common/retention.h"
#include "proto/deletion.h"
#include "proto/filter.h"

/* The leader's. */
struct stamps {
    struct lane lane;
    uint64_t term;
    uint64_t high; /* in that term: the next event comes above it; 0: it needs no position */
    /* The log's last position when that term began, and the first one that was given in it;
     * UINT64_MAX: none yet. */
    uint64_t last_before_term, first_in_term;
    uint64_t resume_ns; /* until then, a bound of an earlier term lies ahead of the time */
    uint64_t asked; /* the highest position that a reader has had closed; 0: none of late */
    struct last_bound {
        uint64_t position, ns, stored; /* when it was written for readers; ns 0: none was */
        uint64_t ahead;
    } bound;
};

struct stream_lists {
    struct stream_walk walk; /* the last one; its list serves the pages behind the first */
    struct buf waiting;      /* struct list_request */
    size_t asked;            /* those before this place came before the walk began */
    struct pager_wait wait;  /* for the pages that tell which streams are deleted */
};

struct events_counts {
    uint64_t stored, appends, duplicates, conflicts, reads;
};

struct events {
    struct env *env;
    struct wal *wal;
    const struct wal_config *config; /* the log's: which bucket, how many partitions */
    struct raft *raft;
    struct segments *segments;
    struct deletions *deletions;
    struct holds *holds;
    struct derived *derived;
    struct scans scans;
    struct partitions partitions;
    struct gate gate;
    struct order order;
    struct answers answers;
    struct events_counts counts;

    /* Appends. */
    struct match_budget condition_budget; /* of one request */
    struct lsn damage;  /* where raft_is_damaged */
    struct append_scratch append;
    struct stamps stamps;
    const struct retention_rules *rules;
    bool told_of_time; /* the log has said that a MINID was ignored */

    struct query *queries; /* waiting for the disk */
    struct query *queries_free;
    uint32_t queries_len, queries_free_len;
    struct stream_lists lists;
};

/* Sealed segments whose index is still being written, at most; then appends wait. */
#define SEALING_MAX 1u

static inline struct timer_table *events_timers(const struct events *events)
{
    return &events->derived->ledger->timers;
}

/* Leading: the log takes new entries. Otherwise they wait. */
static inline bool events_may_write(const struct events *events)
{
    return events->segments->sealing <= SEALING_MAX && raft_takes_appends(events->raft);
}

/* Room for an entry of so many bytes. ERR_AGAIN: it must wait; ERR_FULL. `spare`: so many are left
 * for the settlements of holds, and only those pass without. */
static inline enum err events_find_room_but(struct events *events, uint64_t bound, uint64_t spare)
{
    bool begun = !raft_is_alone(events->raft) || raft_begin_alone(events->raft);
    enum err err = wal_fits_with_spare(events->wal, bound, spare);
    if (err == ERR_OK && (spare > 0 || events->holds->count == 0) && raft_lacks_room(events->raft))
        err = ERR_FULL;
    if (err == ERR_FULL && raft_yield(events->raft))
        return ERR_AGAIN; /* the next leader is asked */
    return err == ERR_OK && !begun ? ERR_AGAIN : err;
}

static inline enum err events_find_room(struct events *events, uint64_t bound)
{
    return events_find_room_but(events, bound, events->holds->room);
}

/* A position that the request's events lie above if they are stored; 0: they may be anywhere. */
static inline uint64_t append_ids_after(const struct msg_append_req *req)
{
    return (req->flags & (APPEND_GIVEN_ID | APPEND_LOOKS_UP)) == 0 ? req->drawn_after : 0;
}
/* For a check that has met an error. True: it is ERR_AGAIN, so the check leaves the request
 * unanswered, and is repeated when the disk has delivered. */
static inline bool append_must_wait(struct events *events, enum err err)
{
    events->append.waits |= err == ERR_AGAIN;
    return err == ERR_AGAIN;
}
/* Checks run between these two. False: they must be repeated when the disk has delivered. */
static inline void append_enter(struct events *events)
{
    events->append.waits = false;
    events->append.key = 0;
    events->append.budget = events->condition_budget;
    events->append.budget_after_read = MATCH_BUDGET_LARGE;
    pager_enter(events->scans.pager, &events->append.reader.wait);
}
static inline bool append_leave(struct events *events)
{
    pager_leave(events->scans.pager, events->append.waits);
    return !events->append.waits;
}
/* As answers_refuse, and names the key of a prepare. */
static inline void checks_refuse(struct events *events, uint32_t link, struct msg_fail_reply *reply,
                                 bool refusal)
{
    reply->key = events->append.key;
    answers_refuse(&events->answers, link, reply, refusal);
}

/* --- stamps.c: all need a leader --- */
/* The highest proposal or promise, in the year 2225: above it, positions could run out. */
#define STAMPS_ASKED_MAX (UINT64_C(7) << 60)
void stamps_init(struct events *events);
/* Gives positions to the events that are stored next, unless the log has none and none is proposed.
 */
void stamps_give(struct events *events, uint64_t proposal, struct wal_event *list, uint32_t count);
/* Answers the request, or returns ERR_AGAIN where the log can't take a bound yet. */
enum err stamps_close(struct events *events, uint32_t link,
                      const struct msg_close_req *req);
/* Nothing is stored at or below this position any more, by any leader once the log is committed.
 * ERR_AGAIN, ERR_FULL. */
enum err stamps_promise(struct events *events, uint64_t position);
/* Before a flush, if stamps.asked isn't 0. */
void stamps_renew(struct events *events);
uint64_t stamps_high(struct events *events);
/* For up to a second in a new term: the next position would lie ahead of the time. */
bool stamps_are_ahead(struct events *events);
/* The time of what the leader writes by itself; 0: not known yet. */
uint64_t stamps_time_ms(const struct events *events, uint64_t now_ns);
/* Its position would lie above its deadline. */
bool stamps_is_late(struct events *events, const struct msg_append_req *req);

/* --- versions.c: these fail the request and return false where a demand isn't met --- */
/* Checks each event's expectation against the state after the events before it, and gives versions.
 */
bool versions_check(struct events *events, uint32_t link, const struct msg_append_req *req);
/* The same without the checks, for a part that was prepared. */
bool versions_give(struct events *events, uint32_t link, const struct msg_append_req *req);

/* Those of a stream, committed or not; 0, too, where it has another partition key. */
enum err versions_ends(struct events *events, uint32_t partition, const struct uuid *key,
                       struct span name, struct stream_ends *ret_ends);

/* --- trims.c --- */
/* The i-th event tells where its stream begins: by what was trimmed before, by the asks about it,
 * which are taken off the list, and by retention. False: the request is failed, or waits. */
bool trims_apply(struct events *events, uint32_t link, const struct msg_append_req *req, uint32_t i,
                 struct span *asks, struct tx_stream *stream);
/* False: the request is failed, because this MINID is a time. */
bool trims_check_ask(struct events *events, uint32_t link, const struct msg_append_req *req,
                     const struct rec_deletion_ask *ask, uint64_t next);
/* Below which version it deletes a stream whose next version is this; 0: it is no such ask. */
uint64_t trims_erased_below(const struct rec_deletion_ask *ask, uint64_t next);
/* Raises where the stream begins, as far as the ask goes. Errors as in ack_floor.h. */
enum err trims_find_first(struct events *events, uint32_t partition, const struct uuid *key,
                          const struct rec_deletion_ask *ask, struct tx_stream *stream);

/* --- streams.c --- */
void streams_on_request(struct events *events, uint32_t link, const struct msg_streams_req *req);
void streams_release(struct events *events);
/* A part of the log is lost with its index: no list or search of all streams can be complete. */
bool streams_may_lack(const struct events *events);

/* --- for query.h, and other reads --- */
/* Without a quorum in sight for long: answers are marked as stale. */
static inline bool query_is_stale(const struct events *events)
{
    return !raft_is_alone(events->raft) &&
           raft_freshness(events->raft, events->env->ops->now_ns(events->env)) == FRESH_STALE;
}
/* The partition of a request; NULL: it isn't one of this bucket's, and the request is failed. */
static inline struct partition *query_partition(struct events *events, uint32_t link,
                                                uint64_t req_id, uint64_t partition)
{
    struct partition *p = commit_partition(&events->partitions, partition);
    if (p == NULL)
        request_fail(events->env, link, req_id, ERR_INVALID, "partition %lu isn't in bucket %u",
                     partition, events->config->bucket);
    return p;
}
/* The same, and failed too if its newest events are damaged. */
struct partition *query_whole_partition(struct events *events, uint32_t link, uint64_t req_id,
                                        uint64_t partition);
/* False: some deletions couldn't be read, so the request is failed, and another replica is asked. A
 * single node may never read them again, and shows what it has. */
bool query_knows_erasures(struct events *events, uint32_t link, uint64_t req_id);
