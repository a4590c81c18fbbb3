/* One bucket, alone, on a disk in memory: appends, scans, and how often index files were opened. */
#pragma once

#include <check.h>

#include "bucketd/core/bucket.h"
#include "tests/unit/bucketd/mem_disk.h"

struct bucket_run {
    struct mem_disk *mem;
    struct env_ops env_ops;
    struct disk_ops disk_ops;
    const struct disk_ops *inner; /* the disk's own */
    struct bucket_config config;
    struct bucket *bucket;
    struct buf out;
    uint64_t now_ns;
    uint64_t cpu_ns, step_cpu_ns; /* Each step of background work costs step_cpu_ns. */
    uint64_t clock_ms; /* when now_ns was 0 */
    uint32_t appended;
    const char *event_name; /* of what is appended, and when it says that it happened */
    uint64_t event_ms;
    uint64_t proposal;       /* of its position */
    uint64_t index_opens;    /* of index files and summaries, to read them */
    struct buf index_files;  /* struct file *: those that are open */
    struct buf data_files;   /* the same for data.evts */
    uint64_t data_reads;     /* of a sector or more of these, except their checkpoints */
    bool index_unreadable;   /* reads of index files fail */
    bool no_room;            /* writes find none, wherever they go, after the first half */
    const char *no_room_in;  /* nor do new files whose paths begin so; NULL: none */
    const char *no_unlink_in; /* files whose paths begin so can't be removed; NULL: none */
    uint64_t reads;           /* of any file, and opens for reading */
    uint64_t fail_read_at;    /* this one of them fails; 0: none */
    bool unreadable;          /* all of them fail */
};

/* One partition, small segments; `config` may be changed before bucket_run_open. */
struct bucket_run *bucket_run_new(void);
/* The same on this disk, which it takes. */
struct bucket_run *bucket_run_on(struct mem_disk *mem);
void bucket_run_open(struct bucket_run *run);
/* Frees the bucket, keeps the disk. */
void bucket_run_close(struct bucket_run *run);
void bucket_run_free(struct bucket_run *run);

/* Sends an append of one event, nothing more: the bucket's turns are the caller's. */
void bucket_run_send(struct bucket_run *run, uint32_t partition, const char *stream,
                     size_t payload_len);
/* The same, and turns and jobs until it is answered; it must be stored. */
void bucket_run_append(struct bucket_run *run, uint32_t partition, const char *stream,
                       size_t payload_len);
/* Turns and jobs until nothing is left to do. */
void bucket_run_settle(struct bucket_run *run);
uint64_t bucket_run_segments(const struct bucket_run *run);

/* A chunk of a scan: the first and last sequence (or version) that came, and how many. */
struct bucket_chunk {
    enum err err;
    uint64_t count, first, last;
};
struct bucket_chunk bucket_run_scan(struct bucket_run *run, uint32_t partition, const char *stream,
                                    uint64_t from, bool reverse, uint64_t count);
struct uuid bucket_run_key(uint32_t partition);
