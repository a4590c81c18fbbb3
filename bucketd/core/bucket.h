/* One bucket: the actor's core. Messages, completed jobs and time go in; messages and jobs come out
 * (env.h).
 *
 * Life: bucket_new → bucket_open (recovery, synchronous) → any number of turns: bucket_on_message
 * for what came in, then bucket_turn once → bucket_stop, turns until bucket_idle → bucket_free. */
#pragma once

#include "bucketd/core/env.h"
#include "bucketd/core/raft/state.h"
#include "common/histogram.h"
#include "common/limits.h"
#include "common/retention.h"
#include "common/run_content.h"
#include "proto/merge_lag.h"

struct bucket;

struct bucket_config {
    uint32_t bucket; /* index */
    uint32_t bucket_count;
    uint32_t partition_count;
    struct uuid cluster_id;
    uint32_t node;
    uint64_t segment_bytes;
    bool compression;
    uint64_t event_bytes_max; /* tags + metadata + payload of one event */
    uint64_t transaction_bytes_max;
    struct shelf *shelf;        /* the read cache; NULL: none */
    uint64_t cache_bytes;       /* block cache of this bucket */
    uint64_t index_cache_bytes; /* what was read of index files */
    /* A segment is full, too, when its index takes so much memory; 0: INDEX_OPEN_DEFAULT. */
    uint64_t index_open_bytes;
    /* What the conditions of a request may take, in the unit of filter_cost; 0: the usual. */
    uint64_t condition_cost;
    /* From which cost on a scan's gap is remembered, in the same unit; 0: the usual. */
    uint64_t skips_cost;
    /* Files that reads may have open, 0: any number; and jobs of reads that run at a time. */
    uint64_t read_files, read_jobs;
    /* Consumer groups: the keys groups.* of the configuration. */
    uint64_t lease_ns, deliveries_max, pending_max;
    /* Deletions: the keys deletion.* of the configuration; 0: their defaults. */
    uint64_t erase_within_ns, erase_bytes_per_s;
    uint64_t timers_max;          /* 0: TIMERS_MAX */
    uint64_t idle_settings_max;   /* of empty streams, in memory; 0: a few thousand */
    uint64_t timers_per_turn;     /* that are loaded after a start; 0: about a millisecond's work */
    uint64_t erasures_max;        /* that may wait; 0: ERASURES_DEFAULT */
    struct retention_rules rules; /* their text must outlive the bucket */
    bool clients_may_delete;      /* deletion.streams names some streams */
    /* Sorted runs (runs/jobs.h). The numbers: 0 for the usual. */
    enum run_content run_content;
    uint64_t run_file_bytes, merge_bytes_per_s;

    /* Replication; all of it may be 0 where this node is the only replica. */
    uint32_t replicas[REPLICAS_MAX]; /* nodes that held this bucket at the cluster's birth; the same
                                        on all nodes, in the same order */
    uint32_t replica_count;
    bool listed;   /* nodes may have come or gone since: `wanted` tells where the copies belong */
    /* Not 0: a staged replica of this plan, whose divider is replicas[0] (proto/split.h). */
    uint64_t staged_plan;
    uint64_t boot; /* of this process: grows with each start */
    uint64_t age;  /* of this node: smaller is older, and leads rather */
    /* A new term is at least this: more than any that was reached before this start, so that a term
     * never means two leaders, not even where old copies of the disks have been put back. */
    uint64_t term_min;
    uint64_t tick_ns;
    uint64_t election_timeout_ns;
    uint64_t stale_after_ns;        /* without a quorum in sight reads are answered as stale */
    uint64_t uncommitted_bytes_max; /* then appends are refused as busy */
    uint64_t large_entry_bytes;     /* sent to a quorum first, then to the others */
    bool balance_leaders;           /* hand back to replicas[0] when it is level */
    bool had_log;               /* there was a log here once: an empty directory isn't a new one */
    uint64_t scrub_bytes_per_s; /* repair/scrub.h; 0: off */
    uint64_t scrub_pause_ns;
};

struct bucket_stats {
    uint64_t events;  /* stored */
    uint64_t reached; /* the position of the last one, committed or not */
    uint64_t appends, duplicates, conflicts, flushes, flushed_events, flushed_bytes;
    uint64_t reads, cache_hits, cache_misses, cache_entries, cache_bytes, cache_bytes_max,
        cache_evictions;
    uint64_t shelf_bytes, shelf_bytes_max;
    uint64_t segments, disk_bytes, commit_idx, term;
    bool disk_full;
    uint64_t repairs;         /* segments written anew */
    struct histogram commits; /* leading: from taking a transaction to its commit */
    struct histogram syncs;   /* each flush of the log */
    uint64_t flush_waits_ms;  /* of the flush that is running */
    uint64_t scrub_rounds, scrub_bytes, scrub_damaged;
    uint64_t erasures_waiting, rewritten_segments, freed_bytes;
    uint64_t holds, oldest_hold_ms; /* of transactions over several keys */
    uint64_t hold_waits, hold_waiters;
    uint64_t timers, timers_late_ms; /* since when the next schedule has been due */
    /* One of the bucket's own writes that waits for a locked key; without `what`, none does. */
    struct {
        const char *what;
        struct uuid key;
        struct span stream; /* valid until the bucket's next turn */
        uint64_t ms;
    } own_wait;
    uint64_t runs, run_bytes, uncovered_segments, merges, merged_bytes, runs_damaged;
    uint64_t tables, table_bytes, tables_damaged, segments_without_ids;
    bool tables_merging;
    uint64_t merging_segments, merging_percent; /* of the run that is being written; 0: none is */
    bool merging_lacks_room;
    bool erasing_late, erasing_lacks_room;
};

/* Up to where the log can be copied while the bucket works. */
struct backup_point {
    /* by_ns is 0 where the only voter is gone: nothing tells how much this copy lacks. All are 0
     * where no point is to be expected: the quorum is lost, or the only replica is damaged. */
    uint64_t by_ns; /* all that was committed at this time (of env now_ns) is in the files, ... */
    uint64_t idx;   /* ... up to this entry, which is committed, too, ... */
    uint64_t chain; /* ... and has this chain */
    uint64_t segment, offset; /* where the files are durable up to */
};

/* Takes a copy of the config; env is borrowed and must outlive the bucket. */
struct bucket *bucket_new(const struct bucket_config *config, struct env *env);
/* Only after bucket_idle, or where the process or simulated node dies: frees memory, touches no
 * disk but for closing files. */
void bucket_free(struct bucket *bucket);

/* Creates or recovers what is on the disk. Errors: ERR_IO, ERR_CORRUPT (the directory belongs to
 * another bucket, cluster or format; the log names what was expected). */
enum err bucket_open(struct bucket *bucket);

/* One message from a link. Views in it need to live only for this call. */
void bucket_on_message(struct bucket *bucket, uint32_t link, const struct msg *msg);
/* A message from this bucket's process on another node. */
void bucket_on_peer_message(struct bucket *bucket, uint32_t node, const struct msg *msg);
/* After bucket_open: this node's netd has a new link, and holds its appends until it has heard how
 * far the positions have come. */
void bucket_on_link_up(struct bucket *bucket, uint32_t link);
/* A link is gone: forgets its waiting requests and what it follows. Appends already taken go on. */
void bucket_on_link_lost(struct bucket *bucket, uint32_t link);
/* Ends a turn: starts the flush of what gathered. Returns the time (env now_ns) of the next wanted
 * turn, UINT64_MAX where only input can make one necessary. */
uint64_t bucket_turn(struct bucket *bucket);

/* Takes no more requests: they are left unanswered, and sent again to the next incarnation. What
 * is in flight goes on. */
void bucket_stop(struct bucket *bucket);
/* After a turn: whether the end of the running flush needs a turn at once. If not, it may wait for
 * the next turn, which another replica's answer or the wanted time brings. */
bool bucket_awaits_flush(const struct bucket *bucket);
/* Nothing in flight: no job runs, no answer is owed. */
bool bucket_idle(const struct bucket *bucket);
/* Once a bucket that stops is idle: records where its log ends. It waits for the disk. */
void bucket_record_stop(struct bucket *bucket);
struct end_record;
/* As wal_newest_file. A replica that is being removed has no file. */
struct file *bucket_newest_file(const struct bucket *bucket, struct end_record *ret_end);

/* This copy isn't wanted, the others do without it, and its files are removed: the process ends. */
bool bucket_is_released(const struct bucket *bucket);

/* Updates the report of the bucket's background work, and returns true if that has changed. The
 * supervisor replies with its shares of the node's budgets (merges/pace.h, common/budget.h). */
bool bucket_update_working(const struct bucket *bucket, struct msg_working *working);
void bucket_set_shares(struct bucket *bucket, const struct msg_shares *shares);
enum merge_lag bucket_merge_lag(const struct bucket *bucket);
/* Tells whether the process waits long for a CPU (raft_on_cpu). */
void bucket_on_cpu(struct bucket *bucket, bool is_short);

/* Somebody else has read this segment and found damage: it is looked at, and repaired. */
void bucket_on_damage_found(struct bucket *bucket, uint64_t segment);

/* Replication as operators and tests see it. */
void bucket_get_replica_state(const struct bucket *bucket, struct replica_state *ret_state);
/* The chain of a committed entry that is still remembered (the last few thousand): for checks that
 * replicas agree. */
bool bucket_chain_at(const struct bucket *bucket, uint64_t idx, uint64_t *ret_term,
                     uint64_t *ret_chain);
/* Hands leadership over, where this replica leads: to that node, or to the best one (node ==
 * UINT32_MAX). A process that is to stop does so first. */
void bucket_transfer(struct bucket *bucket, uint32_t node);

void bucket_get_stats(const struct bucket *bucket, struct bucket_stats *ret_stats);
/* Leading: adds group_info records of so many consumer groups at most, of those with the oldest
 * pending events. */
void bucket_get_groups(struct bucket *bucket, size_t count, struct buf *out);
/* False: there is none at this moment. */
bool bucket_get_backup_point(const struct bucket *bucket, struct backup_point *ret_point);
