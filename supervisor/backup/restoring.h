/* The state and the steps of a restore, which restore.c runs in this order:
 * 1. If the source is an archive, it is *unpacked*: downloaded into a backup (unpacking.c).
 * 2. Each bucket's log is chosen from one of the backups (choosing.c).
 * 3. The logs are copied into DIR/restoring, and cut where the restore is to end. After a loss,
 *    their groups and timers are corrected (reconcile.c). With --buckets they are then divided.
 * 4. The store gets a new generation, and a new history in its lineage (lineage.c).
 * 5. The data moves into DIR, and meta.json last. No node starts on the data without that file, so
 *    an interrupted restore never serves a part of it.
 *
 * A step that returns false has written a message to stderr. */
#pragma once

#include "bucketd/core/groups/changes.h"
#include "supervisor/backup/loss.h"
#include "supervisor/backup/members.h"
#include "supervisor/backup/restore.h"
#include "supervisor/backup/schedules.h"
#include "supervisor/backup/source.h"
#include "supervisor/backup/until.h"

struct restore {
    const struct options *options;
    struct config *config;
    struct member *member; /* NULL if the data is for a single node that doesn't run */
    const char *dir;       /* the directory that the restore fills */
    bool is_taken;         /* `dir` is locked, and has the directory `part`. */
    struct source *sources;
    size_t count; /* the number of sources */
    struct source_members members;
    struct choice *buckets;
    uint64_t bucket_count;               /* the restored node's count */
    uint64_t segments[BUCKET_COUNT_MAX]; /* the segments of each restored log; 0 if it has none */
    struct until until;
    uint64_t high;  /* the highest position or bound in the backups */
    struct log log; /* the logger for warnings */
    struct progress progress;
    char part[4096];        /* DIR/restoring */
    char copies[4200];      /* Logs are cut here: in `part`, or below it if they are divided. */
    char unpacked[4200];    /* a directory in `part`: the backup that is made of an archive */
    bool keeps_download;    /* A failure keeps `unpacked` for the next run. */
    bool is_short_of_space; /* Each bucket's download is removed once it is divided. */
    uint64_t generation;
    struct rec_history history;           /* the restore's new history */
    struct changes lineage;               /* the changes that add `history` to the lineage */
    uint64_t intact_position;             /* An accepted loss concerns no transaction up to here. */
    struct loss losses[BUCKET_COUNT_MAX]; /* the loss of each bucket of the backups */
    json_t *shared_groups;  /* the number of logs in which reconcile.c has found each such group */
    struct buf broken;      /* struct partial_broken */
    uint64_t partial_count; /* transactions that are restored in part */
    struct buf sequences;   /* where the partitions end, as text for the result */
    struct schedule_count schedules;
    bool truncates[BUCKET_COUNT_MAX]; /* whether --truncate names each bucket */
    bool accepts[BUCKET_COUNT_MAX];   /* whether --accept-loss does */
    struct buf warnings;              /* lines */
};

static inline bool restore_is_divided(const struct restore *restore)
{
    return restore->bucket_count != restore->sources[0].meta->bucket_count;
}

/* --- choosing.c --- */
/* Opens and checks the sources, and fills `buckets`. It changes no file. */
bool choosing_run(struct restore *restore);
/* Sets `bucket_count`, and checks it against this store and the member's numbers. */
bool choosing_check_count(struct restore *restore, const struct meta *meta);

/* --- unpacking.c --- */
/* Downloads this archive into `unpacked`, or with only_describes just its meta.json. */
bool unpacking_run(struct restore *restore, const char *url, bool only_describes);
/* Reports a download that an earlier run has left. The directory must be taken. */
void unpacking_resume(struct restore *restore);
/* Decides whether the download can stay until the end, beside so many bytes of divided logs. */
void unpacking_plan_division(struct restore *restore, uint64_t bytes);
/* Removes a divided bucket's download if space is short. */
bool unpacking_release(const struct restore *restore, uint32_t bucket);
/* Cleans up after a failure: removes what the next run can't use, and says what stays. */
void unpacking_abandon(struct restore *restore);

/* --- accept_loss.c --- */
/* Writes the corrupt log of wal's bucket into this directory as an intact one (refill.h), and
 * updates its choice. */
bool accept_loss(struct restore *restore, const char *dir, const struct wal_config *wal);

/* --- reconcile.c --- */
/* Completes the bucket's loss by what its backup says of the log's end, and warns if entries may be
 * missing there. `reached` is the position of the log's last event, before the cut of --until. */
void reconcile_note_end(struct restore *restore, uint32_t bucket, uint64_t reached);
/* Makes the groups and timers of the log in this directory agree with its events, and updates its
 * choice. Call it for each log once it is cut and settled. */
bool reconcile_bucket(struct restore *restore, const char *dir, const struct wal_config *wal);
/* Then warns of the groups that only some buckets have. */
void reconcile_list_groups(struct restore *restore);

/* --- lineage.c --- */
/* Draws the new generation. Call it before the logs are cut. */
void restore_begin_history(struct restore *restore);
/* Notes where a bucket of the backups ends, once it is cut. `dir` is NULL if nothing is left of
 * it. */
bool restore_limit_history(struct restore *restore, uint32_t bucket, const char *dir,
                           const struct wal_config *wal);
/* Fills `lineage`, and raises `high`. Call it after all buckets are cut. */
void restore_end_history(struct restore *restore);

/* --- result.c --- */
/* Adds a line to `warnings`. */
void result_warn(struct restore *restore, const char *format, ...)
    __attribute__((format(printf, 2, 3)));
void result_print(const struct restore *restore);
