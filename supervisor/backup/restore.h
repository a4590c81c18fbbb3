/* `sierradb restore`. */
#pragma once

#include "common/limits.h"
#include "supervisor/operator/options.h"

/* Returns the exit status. */
int restore_run(const struct options *options);

/* A running, empty node that the data is for. */
struct member {
    uint32_t node, node_count, bucket_count, partition_count;
    uint64_t interval_ms; /* its archive.interval_ms */
    bool is_waiting;      /* it has begun no store, because of its archive */
    bool takes_any_count; /* its bucket.count isn't set */
    bool has_lost, lost[NODE_COUNT_MAX]; /* --lost is given, and names these nodes */
    char url[4200]; /* its archive.url */
    char **words;   /* the backups, or one archive */
    unsigned words_count;
    const char *dir; /* to restore into */
    /* Before the result is printed. False: a message went to stderr. */
    bool (*hand_over)(const struct config *config, struct member *member);
    bool has_begun;      /* `dir` is this process's */
    bool keeps_download; /* after a failure, `dir` has what the next run resumes */
};

/* The same for `sierradb archive restore`. It may set archive.url in the node's configuration. */
int restore_member(const struct options *options, struct config *config, struct member *member);
/* Says on stderr that a failed restore has kept its download in this directory. */
void restore_tell_kept(const char *dir);
