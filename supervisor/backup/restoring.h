/* The state of a restore, shared by restore.c (the steps), unpacking.c (an archive as its source),
 * lineage.c (its history) and result.c (what it prints). A function that returns false has written
 * a message to stderr. */
#pragma once

#include "bucketd/core/groups/changes.h"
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
    size_t count;
    struct source_members members;
    struct choice *buckets;
    uint64_t bucket_count;               /* the restored node's count */
    uint64_t segments[BUCKET_COUNT_MAX]; /* the segments of each restored log; 0 if it has none */
    struct until until;
    uint64_t high; /* the highest position or bound in the backups */
    struct log log;
    struct progress progress;
    char part[4096];        /* DIR/restoring */
    char copies[4200];      /* Logs are cut here: in `part`, or below it if they are divided. */
    char unpacked[4200];    /* a directory in `part`: the backup that is made of an archive */
    bool keeps_download;    /* A failure leaves `unpacked` for the next run. */
    bool is_short_of_space; /* Each bucket leaves `unpacked` once it is divided. */
    uint64_t generation;
    struct rec_history history; /* the restore's new history; id 0 in an older format */
    struct changes lineage;     /* the changes that add `history` to the lineage */
    uint64_t intact_position;   /* An accepted loss concerns no transaction up to here. */
    uint64_t partial_count;     /* transactions that are restored in part */
    struct buf sequences;
    struct schedule_count schedules;
    bool truncates[BUCKET_COUNT_MAX]; /* whether --truncate names each bucket */
    bool accepts[BUCKET_COUNT_MAX];   /* whether --accept-loss does */
    struct buf warnings;              /* lines */
};

static inline bool restore_is_divided(const struct restore *restore)
{
    return restore->bucket_count != restore->sources[0].meta->bucket_count;
}

/* --- choosing.c. False: a message went to stderr. --- */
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
