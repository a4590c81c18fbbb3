/* What a bucket's streams wait for: schedules, and the retention that XCFGSET has set. A stream has
 * at most one of each. Pure.
 *
 * The table follows the end of the log on every replica, uncommitted entries included, and a cut
 * undoes their effects. A schedule is in it exactly while its event is the last of its stream, and
 * isn't deleted. So the copy that a leader appends ends it, and none fires twice.
 *
 * A schedule knows its stream only by a hash of 128 bits, so that a million of them are small and
 * load quickly. A start doesn't wait even for that: changes of many schedules are put into a
 * backlog, which is worked off between requests. */
#pragma once

#include "bucketd/core/log/log.h"
#include "bucketd/core/log/uncommitted.h"
#include "common/hash_index.h"
#include "common/timers.h"
#include "proto/extensions.h"

struct stream_timer {
    struct timer timer;      /* in nanoseconds since 1970: when the leader looks at it next */
    struct hash_entry entry; /* its key is one half of the hash ... */
    uint64_t check;          /* ... and this the other */
};

struct schedule_timer {
    struct stream_timer base;
    uint64_t due_ms;
    uint64_t sequence : 48; /* of its event */
    uint64_t partition : 16;
};

/* Its timer isn't set while the leader knows that no event can become too old. */
struct retention_timer {
    struct stream_timer base;
    struct stored_retention stored;
    uint8_t stream[];
};

struct deferred_change {
    uint64_t idx;
    struct stored_schedule schedule; /* with the time UINT64_MAX: its stream has none */
};

struct timer_set {
    struct hash_index by_stream;
    struct timers by_time;
    struct uncommitted undo;
};

/* Zeroed but for the first three fields, it is empty. */
struct timer_table {
    uint64_t seed; /* timer_table_seed */
    int planted;   /* enum planted */
    /* While it has so many schedules, further changes go into the backlog. 0: none does. */
    uint64_t defers_from;
    struct timer_set schedules, retentions;
    struct buf backlog; /* struct deferred_change, in the order of the log ... */
    size_t applied;     /* ... of which so many are done */
    uint64_t commit_idx;
};

/* Snapshots have hashes, so it is the same at each start. */
static inline uint64_t timer_table_seed(const struct uuid *cluster_id)
{
    return load_u64(cluster_id->bytes) ^ load_u64(cluster_id->bytes + sizeof(uint64_t));
}

/* Leaves it empty. */
void timer_table_clear(struct timer_table *table);

/* The log has an entry more. */
void timer_table_on_entry(struct timer_table *table, const struct wal_entry *entry);
/* The same for an event without extensions that deletes nothing. */
void timer_table_on_append(struct timer_table *table, uint64_t idx, uint32_t partition,
                           struct span stream);
void timer_table_on_cut(struct timer_table *table, uint64_t from_idx);
void timer_table_on_commit(struct timer_table *table, uint64_t idx);
/* What the leader has found out about ages may rest on entries that will be cut. */
void timer_table_on_deposed(struct timer_table *table);
/* What the leader has put off by a wrong clock is due at its own time again. */
void timer_table_on_clock_jump(struct timer_table *table);

/* Applies at most so many changes of the backlog. Until it is empty, `schedules` is out of date. */
void timer_table_catch_up(struct timer_table *table, uint64_t count);

static inline uint64_t timer_table_backlog(const struct timer_table *table)
{
    return BUF_COUNT(struct deferred_change, &table->backlog) - table->applied;
}

static inline bool timer_table_awaits_commit(const struct timer_table *table)
{
    return table->backlog.len + table->schedules.undo.bytes.len + table->retentions.undo.bytes.len >
           0;
}

/* As log/format.h says. An empty table has no bytes. */
void timer_table_save(struct timer_table *table, struct buf *out);
/* Into an empty table. False: these aren't such bytes, and only some were taken. */
bool timer_table_load(struct timer_table *table, struct span bytes) MUST_CHECK;

/* With a backlog, an upper bound. */
static inline uint64_t timer_table_count(const struct timer_table *table)
{
    return table->schedules.by_stream.count + table->retentions.by_stream.count +
           timer_table_backlog(table);
}

/* The schedules that are due by then. It looks at all. */
uint64_t timer_table_count_due(const struct timer_table *table, uint64_t time_ms);

/* These return NULL where there is none. */
struct schedule_timer *timer_table_schedule(const struct timer_table *table, uint32_t partition,
                                            struct span stream);
struct retention_timer *timer_table_retention(const struct timer_table *table, uint32_t partition,
                                              const struct uuid *key, struct span stream);
/* The one that the leader looks at next. */
static inline struct schedule_timer *timer_table_next_schedule(const struct timer_table *table)
{
    return (struct schedule_timer *)timers_first(&table->schedules.by_time);
}

static inline struct span retention_timer_stream(const struct retention_timer *retention)
{
    return span_of(retention->stream, retention->stored.stream_len);
}
