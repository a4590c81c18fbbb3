/* The moment that `sierradb restore` goes back to: what --until says, and the backups allow. */
#pragma once

#include "bucketd/core/log/log.h"
#include "supervisor/backup/lifetimes.h"
#include "supervisor/backup/source.h"
#include "supervisor/backup/unsettled.h"

/* Starts zeroed. */
struct until {
    uint64_t position; /* 0: there is no --until */
    uint64_t asked;    /* what it says; `position` is lower where no backup has a later event */
    bool is_time;
    bool is_implied; /* there is no --until, and the position is the cut of an archive */
    /* Of the backups that are used: */
    size_t backups;
    uint64_t lowest, highest;       /* of their positions; 0 for one that has none */
    const struct source *too_short; /* the earliest that may lack events up to there, or NULL */
    struct buf ends;                /* a line for each */
    bool has_prepares;              /* their format allows that */
    /* Those behind the cut; a line for each. */
    struct buf erasures;
    uint64_t erasure_count;
    /* The logs had so many events beyond the cut, up to this position; 0 if a backup doesn't say.
     */
    uint64_t left_out, left_out_position;
    struct buf dropped_changes; /* of groups; a line for each */
    struct lifetimes lifetimes;
    struct unsettled unsettled[BUCKET_COUNT_MAX]; /* by bucket */
};

/* False, here and below: a message went to stderr. text: a position, an id, a time, or NULL. */
bool until_parse(struct until *until, const char *text);
/* One that a bucket is taken from. */
void until_add_backup(struct until *until, const struct source *source);
/* All of them have every event up to the position. */
bool until_check(struct until *until);
/* Each log of the backups, before the first is cut. dir: the bucket's in its backup. */
bool until_add_log(struct until *until, const char *dir, const struct wal_config *wal,
                   const struct choice *choice, struct progress *progress);
/* Cuts the log in this bucket's directory, and brings *choice up to date. */
bool until_cut(struct until *until, const char *dir, const struct wal_config *wal,
               const struct log *log, struct choice *choice);
/* When all logs are cut, for each: finds the commit records that emptied prepares wait for. */
bool until_decide(struct until *until, const char *dir, const struct wal_config *wal,
                  const struct choice *choice);
/* After that, for each: settles its emptied prepares. Lost parts are told in `warnings`. */
bool until_settle(struct until *until, const char *dir, const struct wal_config *wal,
                  const struct log *log, struct choice *choice, struct buf *warnings);
/* Says on stdout where the cut is, if there is one. events: how many were restored. */
void until_print(const struct until *until, uint64_t events);
/* Says on stderr what is left out, which erasures were undone, or that the buckets are of different
 * times. */
void until_warn(const struct until *until);
void until_release(struct until *until);
