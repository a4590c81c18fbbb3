/* The parts of one bucket. Only the files beside this one, which join them, know them all. */
#pragma once

#include "bucketd/core/bucket.h"
#include "bucketd/core/events/append.h"
#include "bucketd/core/repair/lend.h"
#include "bucketd/core/repair/reclaim.h"
#include "bucketd/core/repair/repair.h"
#include "bucketd/core/repair/scrub.h"
#include "bucketd/core/search/search.h"
#include "bucketd/core/split/split.h"
#include "bucketd/core/stalls.h"
#include "bucketd/core/tables/jobs.h"

/* Transactions that this replica has taken as leader and that aren't committed yet: those of a turn
 * together, with its time. */
#define TAKEN_MAX 64u
struct taken {
    struct {
        uint64_t last_idx, since_ns;
    } turns[TAKEN_MAX]; /* a ring */
    uint32_t first, count;
    uint64_t next_idx; /* of the first one that isn't committed; 0: before the first turn */
    uint64_t last_idx; /* of the newest one */
};

struct bucket {
    struct bucket_config config;
    struct stalls stalls;
    struct env *env;
    struct format_salt salt; /* segment and where are filled in per use */
    uint64_t hash_seed;
    struct wal_config wal_config;
    struct wal *wal;
    struct cache *cache;
    struct pager pager;
    struct segments segments;
    struct runs runs;
    struct merge_pace merge_pace;
    struct run_jobs run_jobs;
    struct tables ids, terms;
    struct table_jobs id_jobs, term_jobs;
    uint64_t removals_quiet_until_ns; /* see struct scheduler_config */
    bool has_tags;            /* in a sealed segment; until then no table of terms is made */
    uint64_t looked_for_tags; /* segments.sealed + 1 when that was last checked */
    uint64_t checked_round; /* of the scrubber, behind which the runs were checked */
    struct timers timers;
    struct ledger ledger;
    struct deletions deletions;
    struct holds holds;
    struct derived derived; /* passes the log's changes on to those above */
    struct raft *raft;
    struct events events;
    struct searches searches;
    struct consumers consumers;
    struct writer writer;
    struct transactions transactions;
    struct appends appends;
    struct repairer *repairer; /* NULL: alone */
    struct lender *lender;
    struct scrub scrub;
    struct reclaim reclaim;
    struct split split;
    uint64_t opened_ns;
    uint64_t flush_took_ns; /* the last one */
    uint64_t reads_at_flush;                  /* counts.reads when it began */
    uint64_t told_at_ack;                     /* reads and live events when that was last sent */
    uint64_t flushed_ns;                      /* when the last flush ended */
    bool idle;                                /* and the witness of it is written */
    bool has_put_off_upkeep;                  /* in the last turn (turn.c) */
    uint64_t space_retry_ns;
    struct retry reload;                      /* of deletions that couldn't be read */
    bool has_noted_any;  /* segments/erased.any exists (deletion/erased.h) */
    struct retry note_any; /* the backoff after that file couldn't be created */
    bool stopping;
    bool restarts; /* it has asked for a start that reads what was repaired */
    enum { COPY_KEPT, COPY_RELEASED /* jobs come to their end */, COPY_REMOVED } copy;
    struct taken taken;
    struct request_queue waiting_infos; /* until all segments are counted (inventory.c) */
    struct bucket_stats stats;
};

/* For a value of bucket_config, where 0 means the default. */
static inline uint64_t or_default(uint64_t value, uint64_t otherwise)
{
    return value != 0 ? value : otherwise;
}

/* --- dispatch.c --- */
/* A read has passed the gate. */
void dispatch_read(void *ctx, uint32_t link, const struct msg *msg);

/* --- inventory.c --- */
/* After the log and its derived state are open, and before the runs are. */
void inventory_open(struct bucket *bucket);

/* --- replica.c --- */
struct raft *replica_new(struct bucket *bucket);
/* Entries up to this idx are committed. written: the bytes of the flush that did it, and where they
 * are; may be empty. */
void replica_commit(struct bucket *bucket, uint64_t now, uint64_t idx, struct lsn at,
                    struct span written);

/* What the shelf shows may be answered as long as this replica itself would answer. */
void replica_show_level(const struct bucket *bucket);

/* Removes the files of a copy that is released. No job may run. */
void replica_remove(struct bucket *bucket);

/* --- stats.c --- */
/* At the end of each turn in which something waits to be flushed: it may have been taken since the
 * last one. */
void stats_on_pending(struct bucket *bucket, uint64_t now);
void stats_on_commit(struct bucket *bucket, uint64_t now, uint64_t idx);
void bucket_answer_info(struct bucket *bucket, uint32_t link, const struct msg_info_req *req);

/* --- repairs.c --- */
void repair_open(struct bucket *bucket, const struct wal_config *wal_config,
                 const struct wal_recovery *recovery);
void repair_release(struct bucket *bucket);
/* Something in this segment isn't what it must be. */
void repair_on_damage(void *ctx, uint64_t segment);
/* A segment that kept the consumer groups or the holds from being known may be whole by now. */
void repair_find_groups(struct bucket *bucket, uint64_t now);
void repair_on_message(struct bucket *bucket, uint32_t node, const struct msg *msg);
/* A segment is being repaired, or is to be looked at. */
bool repair_waits(const struct bucket *bucket);
/* A file was written anew, by a repair or without what was deleted. */
bool repair_may_replace(void *ctx, uint64_t segment);
void repair_on_replaced(void *ctx, uint64_t segment, struct index *index);

/* --- merging.c --- */
void merging_init(struct bucket *bucket);
/* After segments_open, and before segments_release. */
void merging_open(struct bucket *bucket);
void merging_release(struct bucket *bucket);
/* Returns the next wanted time. */
uint64_t merging_turn(struct bucket *bucket, uint64_t now);
/* For the log's callback make_room. */
bool merging_make_room(void *ctx);
/* The log waits for a scheduler, which therefore needs its turn whatever else is the case. */
static inline bool merging_owes_room(const struct bucket *bucket)
{
    return bucket->run_jobs.scheduler.owes_room || bucket->id_jobs.scheduler.owes_room ||
           bucket->term_jobs.scheduler.owes_room;
}

/* --- splitting.c --- */
void splitting_init(struct bucket *bucket);
void splitting_release(struct bucket *bucket);
void splitting_on_link_up(struct bucket *bucket, uint32_t link);
void splitting_on_message(struct bucket *bucket, uint32_t link, const struct msg *msg);
/* Before and after raft's turn, if split_has_work. Both return the next wanted time. */
uint64_t splitting_write(struct bucket *bucket, uint64_t now);
uint64_t splitting_report(struct bucket *bucket, uint64_t now);

/* --- deleting.c --- */
/* Before wal_open, and after it. */
void deleting_init(struct bucket *bucket);
void deleting_open(struct bucket *bucket);
/* Returns the next wanted time. */
uint64_t deleting_turn(struct bucket *bucket, uint64_t now);
/* Returns the entry up to which this replica has carried out the erasures, or 0. */
uint64_t deleting_erased_idx(const struct bucket *bucket);
