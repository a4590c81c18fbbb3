/* The log that refill.c writes for `restore --accept-loss`, and that reconcile.c appends to. It
 * takes entries in their order, and adapts each to those before it: the trims of its events, the
 * changes of groups, and the settlements of prepares. Each function returns ERR_INVALID for an
 * entry that can't follow, or an error of the disk. */
#pragma once

#include "bucketd/core/log/deletion.h"
#include "bucketd/core/log/event.h"
#include "bucketd/core/repair/rewrite.h"
#include "supervisor/backup/loss.h"
#include "supervisor/backup/lost_groups.h"
#include "supervisor/files/verify_positions.h"
#include "supervisor/files/verify_streams.h"

struct refill_log {
    struct disk *disk;
    const struct wal_config *config;
    struct rewrite_start next; /* how the open segment began, or how the next one will */
    struct wal_config_at in_force;
    struct rewrite rewrite; /* The rewrite has a file from the segment's first entry on. */
    uint64_t last_ms;       /* the time of the last event */

    struct verify_streams *streams;
    struct verify_positions positions;
    struct lost_groups groups;
    struct buf open;             /* struct open_prepare */
    struct buf parts;            /* struct open_part */
    struct buf records, deletes; /* scratch for the current entry */
    uint32_t emptied;            /* the current entry's events without content */
};

void refill_log_init(struct refill_log *log, struct disk *disk, const struct wal_config *config);
void refill_log_release(struct refill_log *log);
/* Continues the log that the disk has, after so many sealed segments. The caller brings `streams`
 * and `groups` up to there. */
enum err refill_log_resume(struct refill_log *log, uint64_t segments);

static inline const struct wal_state *refill_log_state(const struct refill_log *log)
{
    return log->rewrite.file != NULL ? &log->rewrite.state : &log->next.state;
}

/* Returns the stream's state in the log so far. The pointer is valid until the next call. */
static inline struct verify_stream *refill_log_stream(struct refill_log *log, uint32_t partition,
                                                      struct span name)
{
    bool is_known;
    return verify_streams_find(log->streams, partition, name, &is_known);
}

/* Ends the open segment, if there is one. The next one will say that it began at this time. */
enum err refill_log_seal(struct refill_log *log, uint64_t begun_ms);
/* Adds an entry of the old log. */
enum err refill_log_add_entry(struct refill_log *log, const struct wal_entry *entry);
/* Adds a new entry without events, in the log's last term. */
enum err refill_log_add_short(struct refill_log *log, enum entry_kind kind, struct span body);
/* Adds changes of groups unfiltered, in as many entries as they need. */
enum err refill_log_add_changes(struct refill_log *log, struct span changes);
/* Adds the entries that every log begins with, as far as this one lacks them. */
enum err refill_log_begin(struct refill_log *log);
/* Ends the open prepares: all, or those that compaction has emptied, which proves them settled. */
enum err refill_log_settle(struct refill_log *log, bool only_emptied);
/* Returns a position up to which no transaction has further events to come in this log. */
uint64_t refill_log_settled_position(const struct refill_log *log);
/* Returns the lowest position that the next event may have, or 0 in a log without positions. */
uint64_t refill_log_free_position(const struct refill_log *log);
/* Takes the versions from `next` on out of an erasure, because new events will reuse them. */
void refill_log_limit_erasure(struct deletion *deletion, uint64_t next);

/* The next two functions add a transaction: each of its events, and then its end. The event is
 * modified. */
enum err refill_log_add_event(struct refill_log *log, struct event_read *event);
enum err refill_log_end_transaction(struct refill_log *log);
/* Adds a single event under a new id. */
enum err refill_log_add_new(struct refill_log *log, struct event_read *event);
/* Does the same with the next sequence, version and position, and the present time. */
enum err refill_log_append(struct refill_log *log, struct event_read *event);
