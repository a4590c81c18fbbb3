/* Events on their way into the log: those of appends, of committed parts, and the bucket's own.
 *
 *   checks.c      what they must be, and the order of their conditions
 *   duplicates.c  those that are stored already
 *   conditions.c  what they demand of their key: no match of a query since some position
 *   store.c       room for them, and their encoding; the turn of the bucket's own
 *   deletes.c     XDEL, DEL and XTRIM
 *   erase_ids.c   which of the events that a deletion names are erased
 *   aging.c       how old events are
 *   expiry.c      what goes by the ages in deletion.rules
 *   firing.c      when timers are served
 *   retention.c   XCFGSET
 *   max_age.c     what goes by the age that it sets
 *   evictions.c   which settings of empty streams leave memory
 *   schedules.c   the copies of scheduled events */
#pragma once

#include "bucketd/core/consumers/consumers.h"
#include "bucketd/core/events/evicted.h"
#include "bucketd/core/timers/ages.h"

struct expiry {
    uint64_t shortest_ms; /* of the ages */
    uint64_t every_ns, next_ns;
    uint64_t looked_ns;  /* when the last look at the segments began */
    bool is_outdated;    /* Events have turned out to be older than that look knew. */
    uint64_t left_below; /* The last look has asked the log to leave the segments below this one. */
    /* The leader's: */
    uint64_t term;
    uint64_t done_below[RETENTION_RULES_MAX]; /* for each rule: segments that it has trimmed */
    uint64_t held_in[RETENTION_RULES_MAX];    /* 1 + the first of them with a held key; 0: none */
    uint32_t rule;                            /* at hand; as many as there are: none */
    bool walks;                               /* the cursor is in a segment */
    struct stream_cursor cursor;
    struct pager_wait wait; /* for the pages of its next step */
    /* A segment may be only partly old enough. A walk then trims up to this position; otherwise it
     * is 0. */
    uint64_t walks_until;
    uint64_t done_until[RETENTION_RULES_MAX]; /* each rule has trimmed up to this position */
};

/* All times are of aging_clock_ms. */
struct aging {
    struct age_table table;
    uint64_t retains_since_ms; /* 0: this process has had no retention yet */
    uint64_t record_at_ms;     /* when the leader next writes the table into the log */
    uint64_t delay_ms;         /* Some trims are up to this much later than the wall clock says, */
    uint64_t delayed_until_ms; /* and the last of them is due then. */
    bool has_stopped;          /* The last record needs no further try. */
};

enum own_kind { OWN_SCHEDULE, OWN_MAX_AGE, OWN_RULE };

/* What the bucket writes to a stream unasked. */
struct own_write {
    enum own_kind kind;
    uint32_t partition;
    struct uuid key;
    struct span stream;
    uint64_t first; /* OWN_RULE: where the stream is to begin */
};

/* One of them that waits for its key, for status. It stays until it is written or given up. */
struct own_wait {
    struct own_write write; /* its stream is `name` */
    uint64_t id, since_ns, until_ns;
    uint8_t name[STREAM_ID_LEN_MAX];
};

struct transactions;

/* The leader's work on one kind of timer. */
struct firing {
    struct pager_wait wait;
    uint64_t last_idx; /* that it has written */
    uint64_t rest_until_ns, warn_at_ns;
    uint64_t time_ms; /* Only schedules note what their clock has said last. */
};

/* The leader's checks of the streams that groups block (max_age.c). */
struct age_sweep {
    uint64_t changes; /* The groups had had this many when the last sweep began. */
    uint64_t rest_until_ns;
};

struct evictor {
    uint64_t idle_max; /* Evictions begin at this many idle settings. 0 means the default. */
    uint64_t paused_until_ns;
    bool has_deferred; /* Some settings are to be looked at again after that pause. */
};

struct writer {
    struct events *events;
    struct consumers *consumers;
    uint64_t event_bytes_max; /* tags + metadata + payload of one event */
    uint64_t transaction_bytes_max;
    struct expiry expiry;
    struct aging aging;
    /* The line of those that wait for keys (../transactions), as store_await_turn. */
    enum err (*admit)(struct transactions *transactions, const struct own_write *write);
    struct transactions *transactions;
    struct own_wait own_wait;
    uint64_t timers_max, timers_per_turn;
    struct firing schedules, ages;
    struct age_sweep sweep;
    struct evictor evictor;
    struct buf copy; /* of the schedule that fires */
};

/* --- store.c --- */
/* Room for the request's entry. With any error but ERR_AGAIN the request is failed. */
/* later: what must be left for its own settlement. */
enum err store_find_room(struct events *events, uint32_t link, const struct msg_append_req *req,
                         uint64_t bound, uint64_t later) MUST_CHECK;
/* False: no segment takes such an entry, and the request is failed. */
bool store_fits_segment(struct events *events, uint32_t link, uint64_t req_id, uint64_t bound);
void store_fail_damaged(struct events *events, uint32_t link, uint64_t req_id);
/* Writes the events in the scratch, for which there is room. Returns the first one's sequence. */
uint64_t store_events(struct writer *writer, const struct msg_append_req *req);
/* Those events as appended_event records; valid until the next call. */
struct span store_pack_events(struct events *events, uint32_t count);
/* False: the holds can't be read, and the request is failed. */
bool store_knows_holds(struct events *events, uint32_t link, uint64_t req_id);
/* Leading, after events_may_write: stores an event that nobody has asked for, with the next version
 * of its stream. ERR_AGAIN: not now. */
enum err store_own(struct writer *writer, uint32_t partition, const struct uuid *key,
                   struct wal_event *event) MUST_CHECK;
/* The bucket's own writes queue for a locked key as appends do. ERR_OK: it may be written now.
 * ERR_HELD: not now. Mostly it is in the line then, which calls the `resume` of its kind in its
 * turn. But the line drops it where an append would fail, so its owner asks again after a while.
 * ERR_BUSY: the same, and the line has no room for it. */
enum err store_await_turn(struct writer *writer, const struct own_write *write) MUST_CHECK;
/* The same for each try of one write; never 0. */
uint64_t store_own_id(const struct own_write *write);
#define OWN_RETRY_MS      100U
#define OWN_RULE_RETRY_MS 60000U

/* --- checks.c: with false the request is failed, or waits for the disk --- */
/* Unpacks the events into the scratch, and checks all that doesn't depend on what is stored. */
bool checks_validate(struct writer *writer, uint32_t link, const struct msg_append_req *req);
/* The same without an answer or a limit for all events. Returns what is wrong; NULL: nothing. */
const char *checks_unpack(struct events *events, const struct msg_append_req *req,
                          uint64_t event_bytes_max);
bool checks_size(struct writer *writer, uint32_t link, uint64_t req_id, uint64_t bytes);
/* All that one key demands of what is stored, also one without events. Gives versions. */
bool checks_conditions(struct writer *writer, uint32_t link, const struct msg_append_req *req);
bool checks_deadline(struct events *events, uint32_t link, const struct msg_append_req *req);
/* Takes the next key off a prepare's list, and makes *part an append of that key alone. Its other
 * fields stay. False: there is none, or it is malformed. */
bool checks_next_key(const struct events *events, struct span *keys, struct msg_append_req *part);

/* --- guards.c --- */
/* False: the request is answered, or waits for the disk. */
bool guards_check(struct events *events, uint32_t link, const struct msg_append_req *req);

/* --- duplicates.c --- */
/* For GUARD_COMMAND. ERR_OK: it holds. ERR_REPEAT: the command was recorded at *position.
 * ERR_EXISTS: an event that records no command has its id. ERR_AGAIN, ERR_READ. */
enum err duplicates_find_command(struct events *events, const struct rec_guard *guard,
                                 uint64_t *position);
struct duplicate {
    const struct uuid *event_id; /* the first one that is stored */
    struct uuid transaction_id;
    uint64_t first_seq;
    uint64_t position; /* with ERR_REPEAT */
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
bool deletes_check(struct writer *writer, uint32_t link, const struct msg_append_req *req);
/* For a deletion that `only_acknowledges`: answers it, or returns ERR_AGAIN. */
enum err deletes_acknowledge(struct writer *writer, uint32_t link,
                             const struct msg_append_req *req) MUST_CHECK;
/* Gives these deletions to the event that is stored next, and its metadata, which tells of them. */
void deletes_describe(struct events *events, struct span deletes, struct wal_event *event);
/* Reads the committed deletions that aren't carried out yet. */
void deletes_load(struct events *events);

/* --- erase_ids.c --- */
/* Completes a deletion of DELETION_EVENTS, with its outcomes in the scratch, and what it
 * acknowledges in the consumers' decision. */
enum err erase_ids_select(struct writer *writer, uint32_t partition,
                          const struct rec_deletion_ask *ask, struct deletion *deletion) MUST_CHECK;

/* --- aging.c --- */
/* Returns the time of the clock that measures ages (timers/ages.h). */
uint64_t aging_clock_ms(struct writer *writer);
/* Must run in each turn, before anything is trimmed by age. Returns the next wanted time. */
uint64_t aging_turn(struct writer *writer, uint64_t now_ns);
/* Writes a last record, so that a graceful stop loses no time. The log may have no room for it yet,
 * so each turn of a stopping bucket calls this again. */
void aging_stop(struct writer *writer);
/* Returns the point up to which events have this age, or 0. */
uint64_t aging_old_until(const struct writer *writer, uint64_t age_ms, uint64_t now_ms);
/* Returns when the event at this point has this age. For an uncommitted one, that is the earliest
 * possible time. */
uint64_t aging_expiry_ms(const struct writer *writer, uint64_t point, uint64_t age_ms,
                         uint64_t now_ms);
/* Returns how much later than the exact time that may be. */
uint64_t aging_error_ms(const struct writer *writer, uint64_t point);
/* Compares an event's expiry with the one that the wall clock's `stored_ms` suggests. */
void aging_note_delay(struct writer *writer, uint64_t stored_ms, uint64_t age_ms,
                      uint64_t expiry_ms);
/* Returns the longest such delay among the trims that this leader waits for, or 0. */
uint64_t aging_delay_ms(const struct writer *writer);

/* --- expiry.c --- */
void expiry_init(struct writer *writer, uint64_t now);
/* Returns the next wanted time. */
uint64_t expiry_turn(struct writer *writer, uint64_t now);
/* Each `resume` needs events_may_write, and reads with the wait of appends. ERR_AGAIN: it is to be
 * repeated as an append would be. After any other result it leaves the line. */
enum err expiry_resume(struct writer *writer, const struct own_write *write) MUST_CHECK;
/* The trims that a rule or a setting has asked for, in one partition. */
struct rule_trim {
    uint32_t partition;
    struct span deletes, rule;
    const struct uuid *event_id; /* Only an eviction has an id of its own, and extensions. */
    struct span extensions;
};
/* No stream is added to `deletes` of this length. Their description may take seven times as many
 * bytes, and a segment must hold both. */
static inline uint64_t expiry_deletes_max(const struct events *events)
{
    return wal_entry_max(events->wal) / 16;
}
void expiry_write_trim(struct buf *list, struct span stream, const struct uuid *key,
                       const struct stream_ends *ends, uint64_t first);
/* Records the trims, as store_own does. */
enum err expiry_store(struct writer *writer, const struct rule_trim *trim) MUST_CHECK;

/* --- firing.c --- */
/* False: the request is failed, because the bucket can't take so many further timers. */
bool firing_has_room(struct writer *writer, uint32_t link, uint64_t req_id, uint64_t count);
/* Deals with a timer that is due: it ends, or is set for later. Adds the bytes that it has written.
 * ERR_AGAIN: the disk must deliver, or the log must have room; ERR_FULL. */
typedef enum err timer_server(struct writer *writer, struct pager_wait *wait, struct timer *timer,
                              uint64_t time_ms, uint64_t *bytes);
/* The cluster's time, which schedules and the bucket's own events need; 0: not known yet. */
uint64_t firing_time_ms(const struct writer *writer);
/* Returns the time by which one kind of timer is due. */
typedef uint64_t timer_clock(struct writer *writer);
/* Leading: serves some of the timers that are due. Returns the next wanted time. */
uint64_t firing_turn(struct writer *writer, struct firing *firing, struct timers *timers,
                     timer_clock *clock, timer_server *serve);
/* The timer's events can't be read: it is tried again much later. */
void firing_put_off(struct writer *writer, struct firing *firing, struct timers *timers,
                    struct timer *timer, uint64_t time_ms);

/* --- schedules.c --- */
/* Returns the next wanted time. */
uint64_t schedules_turn(struct writer *writer);
enum err schedules_resume(struct writer *writer, const struct own_write *write) MUST_CHECK;

/* --- retention.c --- */
/* If the deletion sets or ends its stream's retention, adds that to the extensions in the scratch.
 * False: the request is failed. */
bool retention_check(struct writer *writer, uint32_t link, const struct msg_append_req *req,
                     const struct rec_deletion_ask *ask, const struct deletion *deletion);

/* --- max_age.c --- */
/* Returns the next wanted time. */
uint64_t max_age_turn(struct writer *writer);
enum err max_age_resume(struct writer *writer, const struct own_write *write) MUST_CHECK;

/* --- evictions.c --- */
/* Returns the next wanted time. */
uint64_t evictions_turn(struct writer *writer, uint64_t now_ns);
void evictions_on_tick(struct writer *writer, const struct msg_tick *tick);
/* Decides about a stream that is empty, or is about to be. Returns the id for its eviction, or
 * ERR_NOTFOUND if the setting is to stay in memory. Other errors are those of query_read. */
enum err evictions_choose(struct writer *writer, const struct retention_timer *retention,
                          const struct stream_ref *stream, struct uuid *ret_id) MUST_CHECK;
/* Sets when the leader looks again at an idle setting that stays. */
void evictions_postpone(struct writer *writer, struct retention_timer *retention, uint64_t time_ms);
/* Records the trim as an eviction, which frees `retention`. Errors are those of store_own. */
enum err evictions_store(struct writer *writer, const struct retention_timer *retention,
                         const struct uuid *id, struct rule_trim trim) MUST_CHECK;
