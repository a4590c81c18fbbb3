/* The moment that `sierradb restore` goes back to: what --until says, and what the backups allow.
 * The functions are called in the order in which they are declared. One that returns false has
 * printed a message to stderr. */
#pragma once

#include "bucketd/core/log/deletion.h"
#include "bucketd/core/log/log.h"
#include "supervisor/backup/lifetimes.h"
#include "supervisor/backup/source.h"
#include "supervisor/backup/unsettled.h"

/* The struct begins zeroed. */
struct until {
    uint64_t position; /* the cut; 0: there is none */
    uint64_t asked; /* the value of --until; `position` is lower if no backup has a later event */
    bool is_time;
    bool is_implied; /* There is no --until, and the position is the cut of an archive. */
    /* The next fields describe the backups that are used. */
    size_t backups;
    /* the backups' lowest and highest position; 0 for one that has none */
    uint64_t lowest, highest;
    const struct source *too_short; /* the earliest that may lack events up to there, or NULL */
    struct buf ends;                /* a line for each, with its end */
    bool has_prepares;              /* The backups' format allows prepares. */
    /* A line for each erasure beyond the cut, which the restore undoes. */
    struct buf erasures;
    uint64_t erasure_count;
    /* The logs had this many events beyond the cut, up to this position. The position is 0 if a
     * backup doesn't say. */
    uint64_t left_out, left_out_position;
    struct buf dropped_changes; /* a line for each dropped change of a group */
    struct lifetimes lifetimes;
    struct unsettled unsettled[BUCKET_COUNT_MAX]; /* one for each bucket */
};

/* `text` is a position, an id, a time, or NULL. */
bool until_parse(struct until *until, const char *text);
/* Adds a backup from which a bucket is taken. */
void until_add_backup(struct until *until, const struct source *source);
/* Checks that all of them have every event up to the position. */
bool until_check(struct until *until);
/* Reads one log's changes of groups. Call it for each log before the first is cut. `dir` is the
 * bucket's directory in its backup. */
bool until_add_log(struct until *until, const char *dir, const struct wal_config *wal,
                   const struct choice *choice, struct progress *progress);
/* Cuts the log in this bucket's directory, and brings *choice up to date. */
bool until_cut(struct until *until, const char *dir, const struct wal_config *wal,
               const struct log *log, struct choice *choice);
/* Finds the commit records that emptied prepares wait for. Call it for each log when all are
 * cut. */
bool until_decide(struct until *until, const char *dir, const struct wal_config *wal,
                  const struct choice *choice);
/* Then settles one log's emptied prepares. Lost events are reported in `warnings`. */
bool until_settle(struct until *until, const char *dir, const struct wal_config *wal,
                  const struct log *log, struct choice *choice, struct buf *warnings);
/* Lists an erasure that the restore undoes. */
void until_note_erasure(struct until *until, const struct deletion *deletion);
/* Prints where the cut is, if there is one. `events` is how many were restored. */
void until_print(const struct until *until, uint64_t events);
/* Prints to stderr what is left out, which erasures were undone, or that the buckets are of
 * different times. */
void until_warn(const struct until *until);
void until_release(struct until *until);
