/* The state of a restore, shared by restore.c (the steps), unpacking.c (an archive as its source),
 * lineage.c (its history) and result.c (what it prints). False: a message went to stderr. */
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
    struct member *member; /* NULL: the data is for a single node that doesn't run */
    const char *dir;       /* that is filled */
    bool is_taken;         /* it is locked, and has `part` */
    struct source *sources;
    size_t count;
    struct source_members members;
    struct choice *buckets;
    uint64_t bucket_count;               /* of the restored node */
    uint64_t segments[BUCKET_COUNT_MAX]; /* of its logs; 0: there is none */
    struct until until;
    uint64_t high; /* the highest position or bound in the backups */
    struct log log;
    struct progress progress;
    char part[4096];        /* DIR/restoring */
    char copies[4200];      /* where logs are copied to and cut: there, or below it to be divided */
    char unpacked[4200];    /* below it: the backup that is made of an archive */
    bool keeps_download;    /* a failure leaves `unpacked` for the next run */
    bool is_short_of_space; /* so each bucket leaves `unpacked` once it is divided */
    uint64_t generation;
    struct rec_history history; /* that it begins; its id is 0 in a store of an older format */
    struct changes lineage;     /* they add that one */
    uint64_t intact_position;   /* an accepted loss concerns no transaction up to here */
    uint64_t partial_count;     /* transactions that are restored in part */
    struct buf sequences;
    struct schedule_count schedules;
    bool truncates[BUCKET_COUNT_MAX]; /* by bucket: --truncate names it */
    bool accepts[BUCKET_COUNT_MAX];   /* and --accept-loss */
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
/* Makes `unpacked` of this archive, or with only_describes just its meta.json. */
bool unpacking_run(struct restore *restore, const char *url, bool only_describes);
/* Says so if an earlier run has left a download. The directory must be taken. */
void unpacking_resume(struct restore *restore);
/* Decides whether the download can stay until the end, beside so many bytes of divided logs. */
void unpacking_plan_division(struct restore *restore, uint64_t bytes);
/* This bucket has been divided. */
bool unpacking_release(const struct restore *restore, uint32_t bucket);
/* After a failure: removes what the next run can't use, and says what stays. */
void unpacking_abandon(struct restore *restore);

/* --- accept_loss.c --- */
/* Writes the corrupt log of wal's bucket into this directory as an intact one (refill.h), and
 * updates its choice. */
bool accept_loss(struct restore *restore, const char *dir, const struct wal_config *wal);

/* --- lineage.c --- */
/* Before the logs are cut: draws the generation. */
void restore_begin_history(struct restore *restore);
/* For each bucket of the backups, when it is cut. dir: NULL if nothing is left of it.
 * False: a message went to stderr. */
bool restore_limit_history(struct restore *restore, uint32_t bucket, const char *dir,
                           const struct wal_config *wal);
/* After all of them: fills `lineage`, and raises `high`. */
void restore_end_history(struct restore *restore);

/* --- result.c --- */
/* Adds a line to `warnings`. */
void result_warn(struct restore *restore, const char *format, ...)
    __attribute__((format(printf, 2, 3)));
void result_print(const struct restore *restore);
