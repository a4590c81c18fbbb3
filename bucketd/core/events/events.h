/* The events of a bucket: appends, reads, and what is committed.
 *
 *   append.c    transactions: their queue, and their answers
 *   store.c     room for them, and their encoding
 *   checks.c    what they must be, and the order of their conditions
 *   duplicates.c  those that are stored already
 *   transactions.h  those over several partition keys
 *   versions.c  what they demand of streams: watched ones unchanged, expected versions
 *   conditions.c  what they demand of their key: no match of a query since some position
 *   stamps.c    their positions, and promises that no event comes below one
 *   acks.c      what they acknowledge in consumer groups
 *   deletes.c   XDEL, DEL and XTRIM
 *   expiry.c    what goes by its age
 *   order.c     the order of a sender's appends across leader changes
 *   answers.c   answers to appends, which wait until their entries are committed
 *   commit.c    watermarks; new events for the links that follow a partition
 *   gate.c      which reads may be answered now; the others wait
 *   query.c     get, scans, versions, sequences: requests for the readers of ../scan
 *   streams.c   lists of streams
 *   groups.c    requests about consumer groups
 *   joint.c     the entry that their decisions share
 *   figures.c   how far groups are
 *   lag.c       counts the events that lie before groups of a category or an event type
 *   parked.c    parked events that are deleted count as acknowledged
 *   search.c    searches through all events, with sieve.c
 *   requests.c  answers that say why a request failed */
#pragma once

#include "bucketd/core/derived/derived.h"
#include "bucketd/core/events/answers.h"
#include "bucketd/core/events/commit.h"
#include "bucketd/core/events/gate.h"
#include "bucketd/core/events/order.h"
#include "bucketd/core/events/requests.h"
#include "bucketd/core/events/transactions.h"
#include "bucketd/core/groups/ledger.h"
#include "bucketd/core/groups/rules.h"
#include "bucketd/core/index/catalog.h"
#include "bucketd/core/scan/match.h"
#include "bucketd/core/scan/reader.h"
#include "common/limits.h"
#include "common/retention.h"
#include "proto/deletion.h"
#include "proto/filter.h"

enum query_kind { QUERY_GET, QUERY_SCAN, QUERY_VERSION };

/* Gets the answer of a scan in place of the link. NULL: the link was told that it has failed. */
typedef void query_receiver(void *ctx, const struct msg_events_reply *reply);

/* A chunk of the events of a partition, or of one of its streams, as in scan_partition_req. */
struct scan {
    uint64_t partition;
    const struct uuid *partition_key; /* of the stream; NULL: the whole partition is scanned */
    struct span stream;
    uint64_t from, to, count, bytes, omit;
    struct span filter;
    bool gentle;
};

/* A read that may have to wait for the disk. */
struct query {
    struct query *next, *prev; /* in events->queries, or the free list (next only) */
    struct events *events;
    enum query_kind kind;
    uint32_t link;
    uint64_t req_id;
    struct uuid event_id;
    uint8_t stream[STREAM_ID_LEN_MAX];
    uint64_t bytes;              /* that the chunk may hold */
    uint64_t omit;               /* enum event_part */
    struct filter *filter;       /* NULL: all events are wanted */
    uint64_t changes;            /* of the deletions, when it was asked */
    bool stale;                  /* as was the watermark when it was taken */
    uint64_t found, found_bytes; /* with the parts that are omitted */
    struct buf records;          /* packed stored_event */
    uint64_t shown;              /* on the shelf: place of the last event; 0: none */
    bool is_on_shelf;            /* what it reads is there already */
    query_receiver *receiver;    /* NULL: none, or it has had its answer */
    void *receiver_ctx;
    struct position_reached reached; /* of a scan by position */
    struct reader reader;
};

/* The versions from `first` on and below `next` can be read. */
struct stream_ends {
    uint64_t first, next;
};

/* A stream as a transaction leaves it so far. */
struct tx_stream {
    struct span stream; /* ptr NULL: empty slot */
    struct stream_ends ends;
    struct uuid owner; /* where it ever had an event */
};

/* Scratch memory of one append, kept from one to the next. */
struct append_scratch {
    struct wal_event *events;
    struct rec_new_event *records;
    uint32_t *positions;
    uint32_t cap;
    struct tx_stream *streams; /* open addressing, streams_cap a power of two */
    uint32_t streams_cap;
    uint64_t streams_seed;
    struct buf reply;
    struct reader reader;  /* of the checks; its wait is that of the first waiting append */
    bool waits;            /* a check needs bytes from the disk, and hasn't answered the request */
    bool deletes_or_trims; /* or is a placeholder, or carries where a stream begins */
    uint64_t deleted;      /* for append_reply */
    uint64_t bytes;        /* of its events, as append.max_transaction_bytes counts them */
    uint64_t key;          /* of a prepare: the one that is being checked */
    /* What its conditions may still take: those that netd hasn't read for, and the others. */
    struct match_budget budget, budget_after_read;
    struct buf deletes, versions, description, keys;
};

/* The leader's. */
struct stamps {
    struct lane lane;
    uint64_t term;
    uint64_t high; /* in that term: the next event comes above it; 0: it needs no position */
    uint64_t asked; /* the highest position that a reader has had closed; 0: none of late */
    struct last_bound {
        uint64_t position, ns, stored; /* when it was written for readers; ns 0: none was */
        uint64_t ahead;
    } bound;
};

struct expiry {
    uint64_t shortest_ms; /* of the ages */
    uint64_t started_ns, every_ns, next_ns, paused_until_ns;
    uint64_t looked_ns, looked_ms; /* when the clock was last looked at, and what it said */
    /* The leader's: */
    uint64_t term;
    uint64_t done_below[RETENTION_RULES_MAX]; /* for each rule: segments that it has trimmed */
    uint64_t held_in[RETENTION_RULES_MAX];    /* 1 + the first of them with a held key; 0: none */
    uint32_t rule;                            /* at hand; as many as there are: none */
    bool walks;                               /* the cursor is in a segment */
    struct stream_cursor cursor;
    struct pager_wait wait;           /* for the pages of its next step */
    uint64_t old_below;               /* these segments are old enough for the rule at hand */
    uint64_t sealed_below, sealed_ns; /* these were sealed by then */
    uint64_t doubted_below;           /* the log has said that the age of these is unknown */
    bool told_unproven;
};

struct stream_lists {
    struct stream_walk walk; /* the last one; its list serves the pages behind the first */
    struct buf waiting;      /* struct list_request */
    size_t asked;            /* those before this place came before the walk began */
    struct pager_wait wait;  /* for the pages that tell which streams are deleted */
};

/* One request's counting. Zeroed, it hasn't begun. */
struct lag_count {
    struct buf ends; /* uint64_t by slot: the watermarks when it began */
    uint64_t until_ns;
    size_t first, done; /* it began with this one of its groups, and so many are counted */
};

/* A scan that nobody has asked for. */
struct own_scan {
    bool runs, failed;
    uint32_t group, token; /* its number, and what tells it from a later group with that number */
    struct group_place from;
    uint64_t end;
};

struct group_requests {
    struct ledger *ledger;
    struct group_settings settings;
    struct wakeups wakeups;
    struct request_queue tasks; /* struct group_task: those that aren't answered */
    bool arrived;         /* some haven't had their first step: the next turn takes them together */
    struct changes joint; /* decided, and not yet in the log */
    uint64_t joint_room;  /* the log can take so many bytes of them */
    struct decision decision;           /* the last one */
    struct buf seen;                    /* of its answer */
    struct own_scan counting, checking; /* of lag.c, and of parked.c */
    uint64_t check_at_ns;               /* not before */
    uint64_t held_bytes;                /* by tasks with large events */
    uint64_t expected_bytes;            /* of the next read, while events are large; else 0 */
    bool crowded;                       /* a task waits until less is held */
    size_t counted_next;                /* the group whose turn it is where all are counted */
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
    uint64_t event_bytes_max; /* tags + metadata + payload of one event */
    uint64_t transaction_bytes_max;
    uint64_t uncommitted_bytes_max;
    struct match_budget condition_budget; /* of one request */
    struct lsn damage;  /* where raft_is_damaged */
    struct request_queue waiting; /* appends and promises that don't fit now */
    struct append_scratch append;
    struct stamps stamps;
    struct transactions transactions;
    const struct retention_rules *rules;
    bool rules_apply;  /* there are some, and all nodes can read what they store */
    bool told_of_time; /* the log has said that a MINID was ignored */
    struct expiry expiry;

    struct query *queries; /* waiting for the disk */
    struct query *queries_free;
    uint32_t queries_len, queries_free_len;
    struct stream_lists lists;
    struct group_requests groups;
    struct searches *searches; /* NULL: there was none yet */
};

/* Sent requests that wait for room, or reads that wait for the disk, at most; more get ERR_BUSY. */
#define WAITING_BYTES_MAX (256ull << 20)
#define QUERIES_MAX       8192u
/* A reply is larger only if it has a large event. */
#define QUERY_USUAL_BYTES_MAX (2ULL * SCAN_CHUNK_BYTES)
/* Ended queries whose memory is kept for the next ones. */
#define QUERIES_KEPT_MAX 16u
/* Sealed segments whose index is still being written, at most; then appends wait. */
#define SEALING_MAX 1u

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

/* NULL: the group is gone, or this replica doesn't lead any more. */
static inline struct group *own_scan_group(const struct events *events, const struct own_scan *scan)
{
    struct group *group = groups_by_number(&events->groups.ledger->newest, scan->group);
    return group != NULL && group->token == scan->token ? group : NULL;
}

/* A new leader waits until it has committed an entry: then it can read all that was committed. */
static inline bool groups_may_decide(struct events *events)
{
    uint64_t term, chain;
    return raft_leads(events->raft) && !events->groups.ledger->lost &&
           (raft_is_alone(events->raft) ||
            (wal_point(events->wal, wal_commit_idx(events->wal), &term, &chain) &&
             term == wal_term(events->wal)));
}

/* --- append.c --- */
void append_init(struct events *events);
void append_release(struct events *events);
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
void append_on_request(struct events *events, uint32_t link, const struct msg *msg);
/* A close_req: it waits for room in the log as appends do, but may overtake them. */
void append_on_close(struct events *events, uint32_t link, const struct msg *msg);
/* Takes requests that waited, as far as there is room now; those about consumer groups, too. */
void append_retry_waiting(struct events *events);
/* This replica doesn't lead any more: fails those that wait, and names the new leader. */
void append_fail_waiting(struct events *events);

/* --- store.c --- */
/* Room for the request's entry. With any error but ERR_AGAIN the request is failed. */
/* later: what must be left for its own settlement. */
enum err store_find_room(struct events *events, uint32_t link, const struct msg_append_req *req,
                          uint64_t bound, uint64_t later) MUST_CHECK;
/* False: no segment takes such an entry, and the request is failed. */
bool store_fits_segment(struct events *events, uint32_t link, uint64_t req_id, uint64_t bound);
void store_fail_damaged(struct events *events, uint32_t link, uint64_t req_id);
/* Writes the events in the scratch, for which there is room. Returns the first one's sequence. */
uint64_t store_events(struct events *events, const struct msg_append_req *req);
/* Those events as appended_event records; valid until the next call. */
struct span store_pack_events(struct events *events, uint32_t count);
/* False: the holds can't be read, and the request is failed. */
bool store_knows_holds(struct events *events, uint32_t link, uint64_t req_id);
/* Leading, after events_may_write: stores an event that nobody has asked for, with the next version
 * of its stream. ERR_AGAIN: not now. */
enum err store_own(struct events *events, uint32_t partition, const struct uuid *key,
                    struct wal_event *event) MUST_CHECK;

/* --- checks.c: with false the request is failed, or waits for the disk --- */
/* Unpacks the events into the scratch, and checks all that doesn't depend on what is stored. */
bool checks_validate(struct events *events, uint32_t link, const struct msg_append_req *req);
/* The same without an answer or a limit for all events. Returns what is wrong; NULL: nothing. */
const char *checks_unpack(struct events *events, const struct msg_append_req *req,
                          uint64_t event_bytes_max);
bool checks_size(struct events *events, uint32_t link, uint64_t req_id, uint64_t bytes);
/* All that one key demands of what is stored, also one without events. Gives versions. */
bool checks_conditions(struct events *events, uint32_t link, const struct msg_append_req *req);
bool checks_deadline(struct events *events, uint32_t link, const struct msg_append_req *req);
/* Takes the next key off a prepare's list, and makes *part an append of that key alone. Its other
 * fields stay. False: there is none, or it is malformed. */
bool checks_next_key(const struct events *events, struct span *keys, struct msg_append_req *part);
/* As answers_refuse, and names the key of a prepare. */
static inline void checks_refuse(struct events *events, uint32_t link, struct msg_fail_reply *reply,
                                 bool refusal)
{
    reply->key = events->append.key;
    answers_refuse(&events->answers, link, reply, refusal);
}

/* --- duplicates.c --- */
struct duplicate {
    const struct uuid *event_id; /* the first one that is stored */
    struct uuid transaction_id;
    uint64_t first_seq;
};
/* With other replicas, a request may arrive after its own retry. */
static inline bool duplicates_are_possible(const struct events *events,
                                           const struct msg_append_req *req)
{
    return (req->flags & (APPEND_RETRY | APPEND_GIVEN_ID | APPEND_LOOKS_UP)) != 0 ||
           !raft_is_alone(events->raft);
}
/* ERR_OK: the events in the scratch are stored, as one entry of the same content, and now have its
 * versions and positions. ERR_EXISTS: an id is something else's. ERR_NOTFOUND, ERR_READ, ERR_AGAIN.
 */
enum err duplicates_find(struct events *events, const struct msg_append_req *req,
                         struct duplicate *found) MUST_CHECK;
/* Fails the request after ERR_EXISTS or ERR_READ. */
void duplicates_refuse(struct events *events, uint32_t link, const struct msg_append_req *req,
                       enum err err, const struct duplicate *found);

/* False: line_admits would admit any request. */
static inline bool line_is_needed(const struct events *events)
{
    return !holds_none(events->holds) || events->holds->lost || events->transactions.line.all.count > 0;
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
                      const struct msg_close_req *req) MUST_CHECK;
/* Nothing is stored at or below this position any more, by any leader once the log is committed.
 * ERR_AGAIN, ERR_FULL. */
enum err stamps_promise(struct events *events, uint64_t position) MUST_CHECK;
/* Before a flush, if stamps.asked isn't 0. */
void stamps_renew(struct events *events);
uint64_t stamps_high(struct events *events);
/* Its position would lie above its deadline. */
bool stamps_is_late(struct events *events, const struct msg_append_req *req);

/* --- versions.c: both fail the request and return false where a demand isn't met --- */
/* The streams that it names must be as long as it says. */
bool versions_check_guards(struct events *events, uint32_t link, const struct msg_append_req *req);
/* Checks each event's expectation against the state after the events before it, and gives versions.
 */
bool versions_check(struct events *events, uint32_t link, const struct msg_append_req *req);
/* The same without the checks, for a part that was prepared. */
bool versions_give(struct events *events, uint32_t link, const struct msg_append_req *req);

/* Those of a stream, committed or not; 0, too, where it has another partition key. */
enum err versions_ends(struct events *events, uint32_t partition, const struct uuid *key,
                       struct span name, struct stream_ends *ret_ends) MUST_CHECK;
/* False: the request is failed, because this MINID is a time. */
bool versions_check_ask(struct events *events, uint32_t link, const struct msg_append_req *req,
                        const struct rec_deletion_ask *ask, uint64_t next);
/* Where a stream with this next version is to begin, at least. */
uint64_t versions_first_asked(const struct rec_deletion_ask *ask, uint64_t next);

/* --- conditions.c --- */
/* False: the request is failed, or waits for the disk. */
bool conditions_check(struct events *events, uint32_t link, const struct msg_append_req *req);
/* A prepare's keys as the log keeps them, perhaps in `scratch`. The hold protects what the
 * conditions have found, and no erasure would reach the tags that they name. */
struct span conditions_strip(struct span keys, struct buf *scratch);

/* --- deletes.c --- */
/* What is wrong with what a request asks to delete; NULL: nothing. events: its own. */
const char *deletes_problem(const struct msg_append_req *req, const struct rec_new_event *events);
/* APPEND_DELETES: completes the request's event. False: the request is answered. */
bool deletes_check(struct events *events, uint32_t link, const struct msg_append_req *req);
/* Gives these deletions to the event that is stored next, and its metadata, which tells of them. */
void deletes_describe(struct events *events, struct span deletes, struct wal_event *event);
/* Reads the committed deletions that aren't carried out yet. */
void deletes_load(struct events *events);

/* --- expiry.c --- */
void expiry_init(struct events *events, uint64_t now);
/* Returns the next wanted time. */
uint64_t expiry_turn(struct events *events, uint64_t now);

/* --- acks.c --- */
/* The events that an append names must be pending. False: the request is failed. Otherwise its
 * first event has the changes, which are valid until the next decision; a prepare makes none. */
bool acks_check(struct events *events, uint32_t link, const struct msg_append_req *req);
/* The changes for what is still pending of a prepare's acks. ERR_READ: the groups are lost. */
enum err acks_settle(struct events *events, struct span list, struct span *ret_changes) MUST_CHECK;

/* --- groups.c --- */
void groups_on_request(struct events *events, uint32_t link, const struct msg_group_req *req);
/* GROUP_COUNT, which is a read like others. */
void groups_answer_count(struct events *events, uint32_t link, const struct msg_group_req *req);
/* Requests have arrived, there may be room in the log, or this replica doesn't lead any more. */
void groups_retry_waiting(struct events *events);
/* Goes on with what nobody waits for. Returns the next wanted time. */
uint64_t groups_turn(struct events *events);
void groups_on_pass(struct events *events, const struct msg_group_pass *pass);
void groups_link_lost(struct events *events, uint32_t link);
void groups_release(struct events *events);

/* --- joint.c --- */
/* These changes go into the log with joint_write. ERR_AGAIN: they must wait for room; ERR_FULL. */
enum err joint_add(struct events *events, struct span changes) MUST_CHECK;
void joint_write(struct events *events);

/* --- figures.c --- */
/* Both add group_info records. count: the lag is that of when it began, if it has. */
void figures_describe(struct events *events, const struct group *group,
                      const struct lag_count *count, struct buf *out);
/* Leading: of so many groups at most, full ones and those with the oldest pending events. */
void figures_of_oldest(struct events *events, size_t count, struct buf *out);
/* Tells the log, now and then, that a group has too many pending events to get new ones. */
void figures_warn(struct events *events, const struct groups *groups, struct group *group);

/* --- lag.c --- */
/* Counts for the groups of a key; for all, where it is empty. False: it must be called again, when
 * groups.arrived is set. True: they are counted, or the time for it is over. */
bool lag_count(struct events *events, const struct groups *groups, struct span key,
               struct lag_count *count);
/* Counts a little, for metrics. */
void lag_count_some(struct events *events, const struct groups *groups);
/* Events of the key that the group hasn't looked at, below `end`. Others are among them as far as
 * nobody has counted. */
uint64_t lag_of(const struct part *part, uint64_t end);
/* The group begins elsewhere. */
void lag_forget(struct group *group);

/* --- parked.c --- */
/* The leader has stored these events, some of which trim or erase. */
void parked_on_stored(struct events *events, uint32_t partition, const struct uuid *key,
                      const struct wal_event *stored, uint32_t count);
/* Returns the next wanted time. */
uint64_t parked_turn(struct events *events);

/* --- streams.c --- */
void streams_on_request(struct events *events, uint32_t link, const struct msg_streams_req *req);
void streams_release(struct events *events);

/* --- search.c --- */
void search_on_request(struct events *events, uint32_t link, const struct msg_find_req *req);
/* Goes on with those that wait, if there was one. Returns the next wanted time. */
uint64_t search_turn(struct events *events);
void search_release(struct events *events);

/* --- query.c --- */
void query_on_message(struct events *events, uint32_t link, const struct msg *msg);
/* Reads committed events forwards for the bucket itself, without erased ones. The answer goes to
 * `receiver`, perhaps from within; a failure is told to the link, too. */
void query_scan(struct events *events, uint32_t link, uint64_t req_id, const struct scan *scan,
                query_receiver *receiver, void *ctx);
/* One event, also if it isn't committed or is trimmed. The view lives until the next one, or the
 * next append. With an empty stream, `number` is a sequence. */
enum err query_read(struct events *events, uint32_t partition, const struct uuid *key,
                    struct span stream, uint64_t number, struct event_view *ret_event) MUST_CHECK;
void query_release(struct events *events);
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
