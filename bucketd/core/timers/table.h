/* The table of a bucket's timers: the schedules that wait, and the retention settings of XCFGSET.
 * A stream has at most one of each. The module is pure.
 *
 * 1. Every replica applies each entry to the table as it reaches the end of the log, committed or
 *    not. Only the leader acts on the timers (write/firing.c).
 * 2. Until its entry is committed, each change keeps the value that it has replaced in an undo log.
 *    A truncation restores these values, newest first.
 * 3. A snapshot stores the table as it was at the end of a sealed segment. A start loads the newest
 *    snapshot, and replays the entries after it.
 * 4. A start doesn't wait for many schedules: it queues their changes in a backlog, which is
 *    applied between requests.
 * 5. The settings of empty streams are evicted into the log (retentions.h).
 *
 * Invariants, of which timer_table_check_invariants asserts those that need no log:
 * - With an empty backlog, a schedule is in the table exactly while its event is the last one of
 *   its stream and isn't deleted. So the event that fires it also ends it, and none fires twice.
 * - Every schedule is in the heap of its set. A setting is there only while the leader has to look
 *   at its stream.
 * - The undo logs and the backlog are in the order of the log.
 *
 * A schedule knows its stream only by a 128-bit hash, so that a million of them are small and load
 * quickly. */
#pragma once

#include "bucketd/core/timers/retentions.h"

struct schedule_timer {
    struct stream_timer base;
    uint64_t due_ms;
    uint64_t sequence : 48; /* the scheduled event's sequence in its partition */
    uint64_t partition : 16;
};

struct deferred_change {
    uint64_t idx;
    struct stored_schedule schedule; /* A `due_ms` of UINT64_MAX ends the schedule. */
};

/* A table is empty if all but its first two fields are zero. */
struct timer_table {
    uint64_t seed; /* The hashes of streams start from timer_table_seed. */
    /* Once the table has this many schedules, further changes go into the backlog. 0 turns that
     * off. */
    uint64_t defers_from;
    struct timer_set schedules, retentions;
    struct retention_state settings;
    struct buf backlog; /* The items are struct deferred_change. */
    size_t applied;     /* the number of the backlog's items that were applied */
    uint64_t commit_idx;
};

/* Snapshots store hashes, so the seed must be the same at each start. */
static inline uint64_t timer_table_seed(const struct uuid *cluster_id)
{
    return load_u64(cluster_id->bytes) ^ load_u64(cluster_id->bytes + sizeof(uint64_t));
}

/* Frees all timers, and leaves the table empty. */
void timer_table_clear(struct timer_table *table);
/* Asserts the invariants above. It takes linear time, so only tests and simulators call it. */
void timer_table_check_invariants(const struct timer_table *table);

/* Applies the entry that the log has just got. */
void timer_table_on_entry(struct timer_table *table, const struct wal_entry *entry);
/* Does the same without decoding, for an event that has no extensions and deletes nothing. */
void timer_table_on_append(struct timer_table *table, uint64_t idx, uint32_t partition,
                           struct span stream);
void timer_table_on_cut(struct timer_table *table, uint64_t from_idx);
void timer_table_on_commit(struct timer_table *table, uint64_t idx);
/* Discards what the leader has found out about the settings, and makes them due. A deposed leader
 * must do so, because its findings may rest on entries that will be truncated. */
void timer_table_rearm(struct timer_table *table);
/* Sets the schedules that the leader has postponed back to their own times. */
void timer_table_reset_schedules(struct timer_table *table);

/* Applies at most `count` changes of the backlog. Until that is empty, `schedules` is out of date.
 */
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

/* Appends the table in the layout of log/format.h. An empty table has no bytes. */
void timer_table_save(struct timer_table *table, struct buf *out);
/* Estimates how many bytes timer_table_save appends. It leaves out stream names, and counts each
 * change in the backlog as a schedule. */
static inline uint64_t timer_table_saved_bytes(const struct timer_table *table)
{
    return ((table->schedules.by_stream.count + timer_table_backlog(table)) *
            sizeof(struct stored_schedule)) +
           (table->retentions.by_stream.count * sizeof(struct stored_retention));
}
/* Loads a snapshot into an empty table. Returns false if the bytes are malformed, and the table
 * then holds only a part of them. */
[[nodiscard]] bool timer_table_load(struct timer_table *table, struct span bytes);

/* Counts schedules and settings. While there is a backlog, the count is an upper bound. */
static inline uint64_t timer_table_count(const struct timer_table *table)
{
    return table->schedules.by_stream.count + table->retentions.by_stream.count +
           timer_table_backlog(table);
}

/* Counts the timers that the bucket's limit applies to: all but the settings that are idle,
 * unloaded or tombstones. */
static inline uint64_t timer_table_count_active(const struct timer_table *table)
{
    return timer_table_count(table) - table->settings.inactive;
}

/* Counts the schedules that are due by that time. It takes linear time. */
uint64_t timer_table_count_due(const struct timer_table *table, uint64_t time_ms);

/* The lookups return NULL if there is no such timer. */
struct schedule_timer *timer_table_schedule(const struct timer_table *table, uint32_t partition,
                                            struct span stream);
/* The result may be unloaded or a tombstone, and NULL may mean that the setting was evicted. See
 * events/evicted.h. */
struct retention_timer *timer_table_retention(const struct timer_table *table, uint32_t partition,
                                              const struct uuid *key, struct span stream);
/* Returns the schedule that the leader looks at next. */
static inline struct schedule_timer *timer_table_next_schedule(const struct timer_table *table)
{
    return (struct schedule_timer *)timers_first(&table->schedules.by_time);
}

/* Appends a waiting_schedule record for each of the `count` earliest schedules, but at most
 * SCHEDULES_LISTED_MAX. It applies the whole backlog first. */
void timer_table_list_schedules(struct timer_table *table, uint64_t count, struct buf *out);
