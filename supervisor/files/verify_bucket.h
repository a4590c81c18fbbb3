/* Checks all files of one bucket, for `sierradb verify`. The caller fills the inputs of struct
 * verify_bucket, and gets counts and a list of problems. */
#pragma once

#include "bucketd/core/index/index.h"
#include "bucketd/core/log/log.h"
#include "common/buf.h"

/* So many problems are kept and printed for each bucket; all are counted. */
#define VERIFY_PROBLEMS_MAX 50u
/* Sorted runs lie beside the segments. The text of the problem names the file. */
#define VERIFY_RUNS "runs"

struct verify_problem {
    uint64_t segment, offset;
    const char *file; /* in the segment's directory, or VERIFY_RUNS; static */
    char *what;
};

struct verify_bucket {
    /* In. */
    uint32_t bucket, bucket_count, partition_count;
    struct uuid cluster_id;
    const char *dir;
    uint32_t node, replica_count;
    bool listed;  /* the node has a list of nodes: the log is a replica's, and may be empty */
    bool had_log; /* meta.json knows of a log here */
    void (*on_read)(void *ctx, uint64_t bytes); /* so many more were read */
    void *ctx;

    /* Out. */
    bool running; /* a bucketd works on it: what it wrote meanwhile wasn't looked at */
    uint64_t segments, entries, events, streams, bytes;
    uint64_t indexes, indexes_missing, torn;
    uint64_t problems;
    uint64_t harmless;           /* the problems that a start repairs in any case */
    bool end_damaged;            /* the newest segment is damaged, or missing */
    bool foreign;                /* it is another bucket's, or another node's */
    struct verify_problem *list; /* the first ones */
    size_t list_count;
};

/* Reads everything in the bucket's directory. Corruption is counted as problems; the only error is
 * ERR_IO. */
enum err verify_bucket(struct verify_bucket *bucket) MUST_CHECK;
void verify_bucket_release(struct verify_bucket *bucket);
