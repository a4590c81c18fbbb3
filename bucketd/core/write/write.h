/* The leader's write path. It stores three kinds of events: those of appends, a participant's
 * writes in a committed transaction, and the bucket's *own writes*, which no client has asked for.
 *
 * An append passes checks_form, duplicates_find, checks_limits, checks_conditions, store_find_room
 * and store_events, in this order (events/append.c). The checks see the whole log, committed or
 * not, and leave their findings in the append's scratch memory (events/scratch.h). They write
 * nothing to the log, so a check that must wait for the disk is simply repeated.
 *
 *   checks.c      validates a request, and runs its checks in order
 *   duplicates.c  recognises events that are stored already
 *   guards.c      checks what a transaction expects of streams that it needn't write
 *   conditions.c  checks that no event has matched a query since some position
 *   store.c       finds disk space, and writes the entry
 *   deletes.c     resolves XDEL, DEL and XTRIM
 *   erase_ids.c   selects the events that a deletion by ids erases
 *   retention.c   resolves XCFGSET
 *   aging.c       measures how old events are
 *   expiry.c      trims by the ages in deletion.rules
 *   max_age.c     trims by a stream's MAXAGE
 *   evictions.c   moves the settings of empty streams out of memory
 *   firing.c      serves the timers that are due
 *   schedules.c   appends a scheduled event when it is due */
#pragma once

#include "bucketd/core/consumers/consumers.h"
#include "bucketd/core/events/evicted.h"
#include "bucketd/core/timers/ages.h"

/* The progress of the trims by deletion.rules (expiry.c). A *look* at the segments starts a pass
 * over all rules, and a *walk* goes through the streams of one segment for one rule. */
struct expiry {
    uint64_t shortest_ms;       /* the shortest age of any rule; UINT64_MAX: no rule has one */
    uint64_t every_ns, next_ns; /* the interval between looks, and the next wanted time */
    uint64_t looked_ns;         /* when the last look began */
    bool is_outdated;           /* Events have turned out to be older than that look knew. */
    uint64_t left_below; /* The last look has asked the log to leave the segments below this one. */
    /* The remaining fields are used only by a leader. */
    uint64_t term;
    uint64_t done_below[RETENTION_RULES_MAX]; /* Each rule has trimmed the segments below this. */
    uint64_t held_in[RETENTION_RULES_MAX]; /* 1 + the first of those with a locked key; 0: none */
    uint32_t rule; /* the current rule; the number of rules means that none is */
    bool walks;    /* A walk is in progress, at `cursor`. */
    struct stream_cursor cursor;
    struct pager_wait wait; /* The walk's next step waits here for its pages. */
    /* A segment may be only partly old enough. A walk then trims up to this position; otherwise it
     * is 0. */
    uint64_t walks_until;
    uint64_t done_until[RETENTION_RULES_MAX]; /* each rule has trimmed up to this position */
};

/* The ages of the log's events (aging.c). All times are of aging_clock_ms. */
struct aging {
    struct age_table table;
    uint64_t started_ms;       /* the time of this process's first turn */
    uint64_t retains_since_ms; /* 0: this process has had no retention yet */
    uint64_t record_at_ms;     /* when the leader next writes the table into the log */
    uint64_t delay_ms;         /* Some trims are up to this much later than the wall clock says, */
    uint64_t delayed_until_ms; /* and that delay is reported until this time. */
    int64_t wall_ahead_ms;     /* the wall clock minus this one, at the last jump; 0: unknown */
    uint64_t returned_ns;      /* the result of raft_last_return_ns in the last turn */
    bool has_stopped;          /* The last record needs no further try. */
};

/* An event that retention is to trim at the age `age_ms`. */
struct kept_event {
    uint64_t point, age_ms;
    uint64_t stored_ms; /* when it was stored, by the wall clock */
};

enum own_kind { OWN_SCHEDULE, OWN_MAX_AGE, OWN_RULE };

/* A write to a stream that the bucket makes by itself: a schedule's copy, or a trim by age. */
struct own_write {
    enum own_kind kind;
    uint32_t partition;
    struct uuid key;
    struct span stream;
    uint64_t first; /* the stream's new first version, for OWN_RULE */
};

/* An own write that waits for a locked key, as `status` shows it. It stays until it is written or
 * given up. */
struct own_wait {
    struct own_write write; /* write.stream points to `name`. */
    uint64_t id, since_ns, until_ns;
    uint8_t name[STREAM_ID_LEN_MAX];
};

struct transactions;

/* The leader's work on one kind of timer. */
struct firing {
    struct pager_wait wait;
    uint64_t last_idx; /* the last entry that it has written */
    uint64_t rest_until_ns, warn_at_ns;
    uint64_t time_ms; /* Only schedules note what their clock has said last. */
};

/* The leader's checks of the streams that groups block (max_age.c). */
struct age_sweep {
    uint64_t changes; /* The groups had had this many when the last sweep began. */
    uint64_t rest_until_ns;
};

struct writer {
    struct events *events;
    struct consumers *consumers;
    uint64_t event_bytes_max; /* tags + metadata + payload of one event */
    uint64_t transaction_bytes_max;
    struct expiry expiry;
    struct aging aging;
    /* Joins the queue for locked keys (../transactions). It returns as store_await_turn does. */
    enum err (*admit)(struct transactions *transactions, const struct own_write *write);
    struct transactions *transactions;
    struct own_wait own_wait;
    uint64_t timers_max, timers_per_turn;
    struct firing schedules, ages;
    struct age_sweep sweep;
    uint64_t idle_settings_max; /* Evictions begin at this many. 0 means the default. */
    struct buf copy;            /* the packed copy of the schedule that fires */
};

/* --- store.c --- */
/* Makes sure that the log can take an entry of `bound` bytes, and keeps `later` bytes free for the
 * settlement of this prepare. ERR_AGAIN: the request must wait. Any other error has failed it. */
enum err store_find_room(struct events *events, uint32_t link, const struct msg_append_req *req,
                         uint64_t bound, uint64_t later);
/* Returns false, and fails the request, if such an entry is too large for any segment. */
bool store_fits_segment(struct events *events, uint32_t link, uint64_t req_id, uint64_t bound);
void store_fail_damaged(struct events *events, uint32_t link, uint64_t req_id);
/* Writes the scratch's events, after store_find_room. Returns the first one's sequence. */
uint64_t store_events(struct writer *writer, const struct msg_append_req *req);
/* Packs the scratch's events as appended_event records, which are valid until the next call. */
struct span store_pack_events(struct events *events, uint32_t count);
/* Returns false, and fails the request, if corruption hides which keys are locked. */
bool store_knows_holds(struct events *events, uint32_t link, uint64_t req_id);
/* Stores one event of the leader's own, with the next version of its stream. The caller has checked
 * events_may_write. ERR_AGAIN: it must try again later. */
enum err store_own(struct writer *writer, uint32_t partition, const struct uuid *key,
                   struct wal_event *event);
/* Makes an own write queue for a locked key, as appends do. ERR_OK: it may be written now.
 * ERR_HELD: it must wait. The wait queue then usually calls the `resume` function of its kind. But
 * the queue drops it where an append would fail, so the caller must also retry after a while.
 * ERR_BUSY: the same, but the queue is full. */
enum err store_await_turn(struct writer *writer, const struct own_write *write);
/* Returns an id that is the same for each try of one write, and never 0. */
uint64_t store_own_id(const struct own_write *write);
#define OWN_RETRY_MS      100U
#define OWN_RULE_RETRY_MS 60000U

/* --- checks.c: false means that the request has failed, or waits for the disk --- */
/* Unpacks the events into the scratch, and checks all that depends on neither data nor settings. */
bool checks_form(struct events *events, uint32_t link, const struct msg_append_req *req);
/* Does the same without a reply. Returns what is wrong, or NULL. */
const char *checks_unpack(struct events *events, const struct msg_append_req *req);
/* Checks the sizes of the scratch's events, unless the request only looks them up. */
bool checks_limits(struct writer *writer, uint32_t link, const struct msg_append_req *req);
/* Runs checks_form and checks_limits. */
bool checks_validate(struct writer *writer, uint32_t link, const struct msg_append_req *req);
bool checks_size(struct writer *writer, uint32_t link, uint64_t req_id, uint64_t bytes);
/* Checks all that one partition key's request expects of stored data, even if it has no events, and
 * assigns the events' versions. */
bool checks_conditions(struct writer *writer, uint32_t link, const struct msg_append_req *req);
/* Fails a transaction's prepare or commit whose position would lie above its deadline. */
bool checks_deadline(struct events *events, uint32_t link, const struct msg_append_req *req);
/* Takes the next key off a prepare's list, and makes *part an append of that key alone. The other
 * fields of *part stay. Returns false if there is no further key, or it is malformed. */
bool checks_next_key(const struct events *events, struct span *keys, struct msg_append_req *part);

/* --- guards.c --- */
/* Returns false if the request is refused, or waits for the disk. */
bool guards_check(struct events *events, uint32_t link, const struct msg_append_req *req);

/* --- duplicates.c --- */
/* Checks a GUARD_COMMAND. ERR_OK: no other request has recorded the command. ERR_REPEAT: one has,
 * at *position. ERR_EXISTS: an event that records no command has the id. ERR_AGAIN and ERR_READ:
 * the lookup must wait, or has failed. */
enum err duplicates_find_command(struct events *events, const struct rec_guard *guard,
                                 uint64_t *position);
struct duplicate {
    const struct uuid *event_id; /* the first of the request's ids that is stored */
    struct uuid transaction_id;
    uint64_t first_seq;
    uint64_t position; /* the position of the command's record, with ERR_REPEAT */
};
/* Returns true if the request's events may be stored already. In a cluster that is always so,
 * because a first try may arrive after its own retry. */
static inline bool duplicates_are_possible(const struct events *events,
                                           const struct msg_append_req *req)
{
    return (req->flags & (APPEND_RETRY | APPEND_GIVEN_ID | APPEND_LOOKS_UP)) != 0 ||
           !raft_is_alone(events->raft);
}
/* Looks the scratch's events up by their ids. ERR_OK: all are stored, as one entry with the same
 * content, and the scratch now has its versions and positions. ERR_NOTFOUND: none is stored.
 * ERR_EXISTS: an id belongs to something else. ERR_REPEAT: another request has recorded the same
 * command. ERR_WRONGVER: a duplicate in a chain expects another version. ERR_AGAIN and ERR_READ: a
 * lookup must wait, or has failed. */
enum err duplicates_find(struct events *events, const struct msg_append_req *req,
                         struct duplicate *found);
/* Fails the request after ERR_EXISTS, ERR_REPEAT, ERR_WRONGVER or ERR_READ. */
void duplicates_refuse(struct events *events, uint32_t link, const struct msg_append_req *req,
                       enum err err, const struct duplicate *found);

/* --- conditions.c --- */
/* Returns false if the request has failed, or waits for the disk. */
bool conditions_check(struct events *events, uint32_t link, const struct msg_append_req *req);
/* Returns a prepare's keys without their conditions, as the log keeps them. The result may lie in
 * `scratch`. The locks protect what the conditions have found, and an erasure couldn't remove the
 * tags that they name. */
struct span conditions_strip(struct span keys, struct buf *scratch);

/* --- deletes.c --- */
/* Returns what is wrong with the request's deletions, or NULL. `events` are the request's. */
const char *deletes_problem(const struct msg_append_req *req, const struct rec_new_event *events);
/* Resolves a request with APPEND_DELETES, and completes its event. Returns false if the request has
 * had its reply, or waits for the disk. */
bool deletes_check(struct writer *writer, uint32_t link, const struct msg_append_req *req);
/* Compares an EERASE with the deletions that the same command has recorded `earlier`. ERR_OK: they
 * cover all that it would erase now. ERR_NOTFOUND: they don't. ERR_AGAIN and ERR_READ: a read must
 * wait, or has failed. */
enum err deletes_check_repeat(struct events *events, const struct msg_append_req *req,
                              struct span earlier);
/* Stores a deletion that `only_acknowledges`, and replies. ERR_AGAIN: it must wait for the log. */
enum err deletes_acknowledge(struct writer *writer, uint32_t link,
                             const struct msg_append_req *req);
/* Attaches these deletions to the event that is stored next, and describes them in its metadata. */
void deletes_describe(struct events *events, struct span deletes, struct wal_event *event);

/* --- deletes_load.c --- */
/* Tells whether the log has the very deletions that deletions->done calls carried out. */
bool deletes_fit_done(struct events *events);
/* Reads the committed deletions that compaction hasn't carried out yet, at a start, after a repair,
 * and again after a failed read. */
void deletes_load(struct events *events);

/* --- erase_ids.c --- */
/* Completes a deletion of the kind DELETION_EVENTS or DELETION_STREAM. It puts each version's
 * outcome into the scratch, and the acknowledgements into the consumers' decision. That is NULL if
 * the result only serves to check a repeat. */
enum err erase_ids_select(struct events *events, struct decision *decision, uint32_t partition,
                          const struct rec_deletion_ask *ask, struct deletion *deletion);

/* --- aging.c --- */
/* Returns the time of the clock that measures ages (timers/ages.h). */
uint64_t aging_clock_ms(struct writer *writer);
/* Must run in each turn, before anything is trimmed by age. Returns the next wanted time. */
uint64_t aging_turn(struct writer *writer, uint64_t now_ns);
/* Writes a last record, so that a graceful stop loses no time. The log may have no room for it yet,
 * so each turn of a stopping bucket calls this again. */
void aging_stop(struct writer *writer);
/* Returns the point (timers/ages.h) up to which events have this age, or 0. */
uint64_t aging_old_until(const struct writer *writer, uint64_t age_ms, uint64_t now_ms);
/* Returns when the event at this point has this age. For an uncommitted one, that is the earliest
 * possible time. */
uint64_t aging_expiry_ms(const struct writer *writer, uint64_t point, uint64_t age_ms,
                         uint64_t now_ms);
/* Returns how much later than the exact time that may be. */
uint64_t aging_error_ms(const struct writer *writer, uint64_t point, uint64_t age_ms);
/* Compares the event's age with the one that the wall clock suggests. A delay is reported until
 * `until_ms`, by when the caller has trimmed the event or looks at it again. */
void aging_note_delay(struct writer *writer, const struct kept_event *event, uint64_t until_ms);
/* Returns the longest such delay among the trims that this leader waits for, or 0. */
uint64_t aging_delay_ms(const struct writer *writer);

/* --- expiry.c --- */
void expiry_init(struct writer *writer, uint64_t now);
/* Returns the next wanted time. */
uint64_t expiry_turn(struct writer *writer, uint64_t now);
/* The wait queue calls a `resume` function when an own write's key is free. Each needs
 * events_may_write, and reads with the wait of appends. After ERR_AGAIN it is repeated as an append
 * would be. After any other result the write leaves the queue. */
enum err expiry_resume(struct writer *writer, const struct own_write *write);
/* The trims that one rule or retention setting demands in one partition. */
struct rule_trim {
    uint32_t partition;
    struct span deletes, rule;
    const struct uuid *event_id; /* Only an eviction has an id of its own, and extensions. */
    struct span extensions;
};
/* Returns the length of `deletes` at which no further stream is added. The description in the
 * event's metadata may take seven times as many bytes, and a segment must hold both. */
static inline uint64_t expiry_deletes_max(const struct events *events)
{
    return wal_entry_max(events->wal) / 16;
}
/* Appends to the list a deletion that makes `first` the stream's first version. */
void expiry_write_trim(struct buf *list, struct span stream, const struct uuid *key,
                       const struct stream_ends *ends, uint64_t first);
/* Stores the trims as one event of `$deletions`. It returns as store_own does. */
enum err expiry_store(struct writer *writer, const struct rule_trim *trim);

/* --- firing.c --- */
/* Returns false, and fails the request, if the bucket can't take this many further timers. */
bool firing_has_room(struct writer *writer, uint32_t link, uint64_t req_id, uint64_t count);
/* Serves a timer that is due, which then ends or is set for later. It adds the bytes that it has
 * written to *bytes. ERR_AGAIN: it must wait for the disk or the log. ERR_FULL: the disk is
 * full. */
typedef enum err timer_server(struct writer *writer, struct pager_wait *wait, struct timer *timer,
                              uint64_t time_ms, uint64_t *bytes);
/* Returns the time for schedules and the bucket's own events, or 0 if it isn't known yet. */
uint64_t firing_time_ms(const struct writer *writer);
/* Returns the time by which one kind of timer is due. */
typedef uint64_t timer_clock(struct writer *writer);
/* Serves one batch of the timers that are due, if this replica leads. Returns the next wanted
 * time. */
uint64_t firing_turn(struct writer *writer, struct firing *firing, struct timers *timers,
                     timer_clock *clock, timer_server *serve);
/* Sets a timer whose events can't be read for some seconds later, and warns now and then. */
void firing_put_off(struct writer *writer, struct firing *firing, struct timers *timers,
                    struct timer *timer, uint64_t time_ms);

/* --- schedules.c --- */
/* Returns the next wanted time. */
uint64_t schedules_turn(struct writer *writer);
enum err schedules_resume(struct writer *writer, const struct own_write *write);

/* --- retention.c --- */
/* If the deletion sets or ends its stream's retention, adds that to the scratch's extensions.
 * Returns false if the request has failed, or waits for the disk. */
bool retention_check(struct writer *writer, uint32_t link, const struct msg_append_req *req,
                     const struct rec_deletion_ask *ask, const struct deletion *deletion);

/* --- max_age.c --- */
/* Returns the next wanted time. */
uint64_t max_age_turn(struct writer *writer);
enum err max_age_resume(struct writer *writer, const struct own_write *write);

/* --- evictions.c --- */
/* Returns the next wanted time. */
uint64_t evictions_turn(struct writer *writer, uint64_t now_ns);
/* Decides about a stream that is empty, or is about to be. Returns the id for its eviction, or
 * ERR_NOTFOUND if the setting is to stay in memory. Other errors are those of query_read. */
enum err evictions_choose(struct writer *writer, const struct retention_timer *retention,
                          const struct stream_ref *stream, struct uuid *ret_id);
/* Sets when the leader looks again at an idle setting that stays. */
void evictions_postpone(struct writer *writer, struct retention_timer *retention, uint64_t time_ms);
/* Records the trim as an eviction, which frees `retention`. Errors are those of store_own. */
enum err evictions_store(struct writer *writer, const struct retention_timer *retention,
                         const struct uuid *id, struct rule_trim trim);
