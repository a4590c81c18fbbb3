/* Checks all files of one bucket, for `sierradb verify`. The caller fills the inputs of struct
 * verify_bucket, and gets counts and a list of problems. */
#pragma once

#include "bucketd/core/index/index.h"
#include "bucketd/core/log/log.h"
#include "common/buf.h"

/* The most problems that are listed for one bucket. Further ones are only counted. */
#define VERIFY_PROBLEMS_MAX 50u
/* The `file` of a problem in a sorted run or a lookup table. Its `what` names the actual file. */
#define VERIFY_RUNS "runs"
/* The same for a symbolic link. */
#define VERIFY_LINK "link"

struct verify_problem {
    uint64_t segment, offset;
    const char *file; /* a static string: a name in the segment's directory, or one of those two */
    char *what;
};

struct verify_bucket {
    /* Inputs. */
    uint32_t bucket, bucket_count, partition_count;
    struct uuid cluster_id;
    const char *dir;
    uint32_t node, replica_count;
    bool listed;      /* the node has a membership list: the log is a replica's, and may be empty */
    bool had_log;     /* meta.json knows of a log here */
    bool is_backup;   /* there is no segments/newest, and the last segment is sealed */
    bool is_original; /* the store was never restored or split */
    void (*on_read)(void *ctx, uint64_t bytes); /* progress: the bytes since the last call */
    void *ctx;

    /* Results, which must begin as zero. */
    bool running; /* the bucket's process runs, so its latest writes weren't checked */
    uint64_t segments, entries, events, streams, bytes;
    uint64_t indexes, indexes_missing, torn; /* torn: unfinished writes, which a start removes */
    uint64_t problems;
    uint64_t harmless;               /* the problems that a start repairs in any case */
    uint64_t blanks, blanks_segment; /* the results of verify_streams_count_unexplained */
    bool has_lost_content;           /* nothing but a segment from another copy explains `blanks` */
    bool has_outside_link;           /* see verify_links.h */
    bool end_damaged;                /* the newest segment is corrupt or missing */
    bool is_behind_record;           /* the log has less than segments/newest records */
    bool foreign;                /* the newest segment is another bucket's, node's or cluster's */
    struct verify_problem *list; /* the first VERIFY_PROBLEMS_MAX problems */
    size_t list_count;
};

/* Reads everything in the bucket's directory. Corruption is counted as problems; the only error is
 * ERR_IO. */
enum err verify_bucket(struct verify_bucket *bucket);
void verify_bucket_release(struct verify_bucket *bucket);
