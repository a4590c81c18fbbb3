/* Events on their way into the log: those of appends, of committed parts, and the bucket's own.
 *
 *   checks.c      what they must be, and the order of their conditions
 *   duplicates.c  those that are stored already
 *   conditions.c  what they demand of their key: no match of a query since some position
 *   store.c       room for them, and their encoding
 *   deletes.c     XDEL, DEL and XTRIM
 *   picks.c       which of the events that a deletion names are erased
 *   expiry.c      what goes by the ages in deletion.rules
 *   firing.c      when timers are served, and by which clock
 *   retention.c   XCFGSET
 *   max_age.c     what goes by the age that it sets
 *   schedules.c   the copies of scheduled events */
#pragma once

#include "bucketd/core/consumers/consumers.h"

struct expiry {
    uint64_t shortest_ms; /* of the ages */
    uint64_t started_ns, every_ns, next_ns, paused_until_ns;
    uint64_t looked_ns, looked_ms;   /* when the clock was last looked at, and what it said */
    uint64_t watched_ns, watched_ms; /* the same, for jumps */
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

/* The leader's work on one kind of timer. */
struct firing {
    struct pager_wait wait;
    uint64_t last_idx; /* that it has written */
    uint64_t rest_until_ns, warn_at_ns;
};

struct writer {
    struct events *events;
    struct consumers *consumers;
    uint64_t event_bytes_max; /* tags + metadata + payload of one event */
    uint64_t transaction_bytes_max;
    struct expiry expiry;
    uint64_t timers_max, timers_per_turn;
    struct firing schedules, ages;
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

/* --- picks.c --- */
/* Completes a deletion of DELETION_EVENTS, with its outcomes in the scratch, and what it
 * acknowledges in the consumers' decision. */
enum err picks_choose(struct writer *writer, uint32_t partition, const struct rec_deletion_ask *ask,
                      struct deletion *deletion) MUST_CHECK;

/* --- expiry.c --- */
void expiry_init(struct writer *writer, uint64_t now);
/* Returns the next wanted time. */
uint64_t expiry_turn(struct writer *writer, uint64_t now);
/* The clock has jumped within the last day, so nothing may be trimmed by its age. */
bool expiry_is_paused(struct writer *writer, uint64_t now);
/* A transaction relies on the streams of this key. */
bool expiry_must_wait(const struct events *events, uint32_t partition, const struct uuid *key);
/* As store_own: records these trims, which this rule has asked for. */
enum err expiry_store(struct writer *writer, uint32_t partition, struct span deletes,
                      struct span rule) MUST_CHECK;

/* --- firing.c --- */
/* False: the request is failed, because the bucket can't take so many further timers. */
bool firing_has_room(struct writer *writer, uint32_t link, uint64_t req_id, uint64_t count);
/* Deals with a timer that is due: it ends, or is set for later. Adds the bytes that it has written.
 * ERR_AGAIN: the disk must deliver, or the log must have room; ERR_FULL. */
typedef enum err timer_server(struct writer *writer, struct timer *timer, uint64_t time_ms,
                              uint64_t *bytes);
/* Leading: serves some of the timers that are due. Returns the next wanted time. */
uint64_t firing_turn(struct writer *writer, struct firing *firing, struct timers *timers,
                     timer_server *serve);
/* The timer's events can't be read: it is tried again much later. */
void firing_put_off(struct writer *writer, struct firing *firing, struct timers *timers,
                    struct timer *timer, uint64_t time_ms);

/* --- schedules.c --- */
/* Returns the next wanted time. */
uint64_t schedules_turn(struct writer *writer);

/* --- retention.c --- */
/* If the deletion sets or ends its stream's retention, adds that to the extensions in the scratch.
 * False: the request is failed. */
bool retention_check(struct writer *writer, uint32_t link, const struct msg_append_req *req,
                     const struct rec_deletion_ask *ask, const struct deletion *deletion);

/* --- max_age.c --- */
/* Returns the next wanted time. */
uint64_t max_age_turn(struct writer *writer);
