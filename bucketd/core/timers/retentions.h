/* The retention settings in the table of timers (table.h). The module is pure.
 *
 * A setting outlives its stream's events, but an empty stream must not take memory for good. So the
 * table is a write-back cache, and the log is its store:
 *
 * 1. A setting is *idle* while its stream is empty. It then has no timer, and doesn't count towards
 *    the limit on a bucket's timers.
 * 2. Beyond a few thousand idle settings, the leader *evicts* them. It logs a trim that repeats the
 *    setting, under an event id that follows from the stream and its next version. Every replica
 *    then drops the setting, and the index of ids finds it again (events/evicted.h).
 * 3. When an empty stream without a setting gets an event (a *refill*), every replica adds an
 *    *unloaded* setting with that event's version. It looks the id up in the background, and fills
 *    or drops the entry.
 * 4. A setting may change while its stream stays empty. It is then evicted again under the id of
 *    the next generation, and the last one counts. A removal stays as a *tombstone* until then.
 *
 * The invariant is that a stream's setting is the one in the table; or else, if the stream is
 * empty, that of its last eviction from `evicted_from` on; or else none. Version 0.4.0 takes an
 * eviction for a change to the same values, and keeps all settings. A table from one of its
 * snapshots is therefore complete, and must ignore the evictions before it. */
#pragma once

#include <sys/queue.h>

#include "bucketd/core/log/log.h"
#include "bucketd/core/timers/set.h"
#include "proto/extensions.h"

/* A setting that has changed more often while its stream was empty stays in memory. */
#define EVICTION_GENERATIONS 8U

struct timer_table;

/* A consumer group that blocks a trim, because it still needs the stream's first event. */
struct blocker {
    uint32_t group, token; /* the group's number, and the token of its creation */
    uint64_t number;       /* the event's version, or its sequence for a group on a virtual key */
};

/* The condition that the leader waits for before it trims a stream by age (write/max_age.c). */
enum age_wait {
    AGE_WAITS_FOR_TIMER, /* The timer must fire or, if none is set, the stream must get an event. */
    AGE_WAITS_FOR_WRITE, /* Expired events are trimmed along with another write, or at the timer. */
    AGE_WAITS_FOR_GROUP, /* The first event has expired, but a group needs it. */
};

struct retention_timer {
    struct stream_timer base;
    struct stored_retention stored;
    bool was_refilled; /* The stream has had an event after it was empty. */

    /* The remaining fields are the leader's. */
    enum age_wait wait;
    /* The leader writes no trim just for this stream before this time. 0: it has written none
     * yet. */
    uint64_t rest_until_ms;
    union {
        struct {
            struct hash_entry by_partition;
            uint64_t below; /* The versions below it have expired. */
        } expired;
        struct {
            LIST_ENTRY(retention_timer) listed;
            struct blocker by;
        } blocked;
    };
    uint8_t stream[];
};

/* The table's state for retention settings, beside their timer_set. A zeroed one is empty. */
struct retention_state {
    uint64_t evicted_from;     /* the position of the first eviction, or 0 without one */
    uint64_t inactive;         /* the number of settings that are idle, unloaded or tombstones */
    struct timers loads;       /* when to look up each unloaded setting, in monotonic time */
    struct hash_index expired; /* the settings with AGE_WAITS_FOR_WRITE, by partition */
    LIST_HEAD(, retention_timer) blocked; /* the settings with AGE_WAITS_FOR_GROUP */
    struct retention_timer *next_blocked; /* the cursor of the leader's sweep over `blocked` */

    /* The last lookup of an eviction is cached, because an append repeats it for each event. */
    struct eviction_cache {
        uint64_t hash[2], next; /* A `next` of 0 means that nothing is cached. */
        struct stored_retention found;
    } cache;
};

static inline struct span retention_timer_stream(const struct retention_timer *retention)
{
    return span_of(retention->stream, retention->stored.stream_len);
}

static inline bool stored_retention_is_set(const struct stored_retention *stored)
{
    return stored->max_len > 0 || stored->max_age_s > 0;
}

static inline struct rec_stream_retention stored_retention_values(const struct stored_retention *of)
{
    return (struct rec_stream_retention){
        .max_len = of->max_len, .max_age_s = of->max_age_s, .acked = of->acked != 0};
}

/* Returns the stored form of the change in this event. */
struct stored_retention retention_stored_of(const struct event_view *event,
                                            const struct retention_change *change);

/* --- evictions --- */
struct uuid retention_eviction_id(uint32_t partition, struct span stream, uint64_t next,
                                  uint32_t generation);
/* Tells whether the event is an eviction. If so, *ret_change is the setting, and *ret_next its
 * stream's next version. */
bool retention_is_eviction(const struct event_view *event, struct retention_change *ret_change,
                           uint64_t *ret_next);
/* Returns the cached result of this lookup, or NULL. */
const struct stored_retention *retention_cache_find(const struct timer_table *table,
                                                    uint32_t partition, struct span stream,
                                                    uint64_t next);
void retention_cache_put(struct timer_table *table, uint32_t partition, struct span stream,
                         uint64_t next, const struct stored_retention *found);
/* Fills an unloaded setting with the lookup's result. Frees `retention` if `found` has no limit. */
void retention_on_loaded(struct timer_table *table, struct retention_timer *retention,
                         const struct stored_retention *found);

/* --- the leader's state; each retention_wait function replaces the previous wait --- */
/* Sets or clears RETENTION_IDLE. The flag follows the log, but a truncation or an older snapshot
 * may leave it wrong, and the leader then corrects it. */
void retention_set_idle(struct timer_table *table, struct retention_timer *retention, bool is_idle);
/* Times are on the clock of ages.h. UINT64_MAX cancels the timer. */
void retention_wait_until(struct timer_table *table, struct retention_timer *retention,
                          uint64_t time_ms);
void retention_wait_for_write(struct timer_table *table, struct retention_timer *retention,
                              uint64_t expired_below, uint64_t until_ms);
void retention_wait_for_group(struct timer_table *table, struct retention_timer *retention,
                              const struct blocker *blocker);
/* Iterates over a partition's settings that wait for a write. `after` begins as NULL. */
struct retention_timer *retention_next_expired(const struct timer_table *table, uint32_t partition,
                                               const struct retention_timer *after);
