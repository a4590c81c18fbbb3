/* What is committed of each partition of a bucket. Only committed events can be read: those before
 * the partition's watermark. Links that follow a partition, or the whole bucket, get its events as
 * they are committed. */
#pragma once

#include "bucketd/core/derived/derived.h"
#include "bucketd/core/groups/wakeups.h"
#include "bucketd/core/raft/raft.h"
#include "proto/extensions.h"
#include "proto/gaps.h"
#include "proto/shelf.h"

/* The links that follow a partition or the bucket, and what is on its way to them. */
struct feed {
    uint32_t *links;
    uint32_t links_len;
    struct buf events; /* packed stored_event of this commit */
    uint64_t count;
    uint64_t from; /* a partition's: the first one's sequence; the bucket's: `reached` before it */
};

struct partition {
    uint64_t watermark; /* events committed: seq < watermark is readable */
    struct feed feed;
    bool end_unknown; /* its newest events may be damaged: nobody can tell how many there were */
};

struct partitions {
    struct env *env;
    struct wal *log;
    const struct wal_config *config;
    const struct raft *raft;
    struct derived *derived;
    struct wakeups *wakeups;
    struct format_salt salt;
    uint32_t bucket, bucket_count; /* partition i * bucket_count + bucket is list[i] */
    struct partition *list;
    uint32_t count;
    uint64_t reached;          /* of the committed entries: see struct wal_stamps */
    uint64_t published;        /* entries whose events were sent to followers */
    struct shelf *shelf;       /* the read cache; NULL: none */
    struct feed feed;          /* of the whole bucket */
    struct gaps gaps;          /* of filtered scans (skips.h) */
    uint64_t skips_cost;       /* of a chunk whose gap is worth remembering */
    struct buf scratch, entry; /* decompressed data; an entry that was read from the disk */
};

/* NULL: it isn't one of this bucket's. */
struct partition *commit_partition(const struct partitions *partitions, uint64_t partition);
/* Recovery: watermarks of what is known to be committed. `damaged`: the newest segment is. */
void commit_open(struct partitions *partitions, bool damaged);
/* Commits the entries up to idx; returns how many events that are. `written`, which may be empty:
 * bytes at `at` that hold some of these entries. */
uint64_t commit_up_to(struct partitions *partitions, uint64_t idx, struct lsn at,
                      struct span written);
/* Behind the committed events: a partition's watermark, or for GAP_OF_ORDER a position. */
uint64_t commit_end(const struct partitions *partitions, uint32_t partition);
/* Some partition's end is unknown. */
bool commit_is_end_unknown(const struct partitions *partitions);
/* False: reads of this stream must come to the bucket, to wait for a prepared part or to fail. */
bool commit_may_show(const struct partitions *partitions, uint32_t partition, struct span stream);
/* partition: one of the bucket's, or FOLLOW_BUCKET. Returns follow_reply's watermark. */
uint64_t commit_follow(struct partitions *partitions, uint64_t partition, uint32_t link);
/* The partition may be any number. */
void commit_unfollow(struct partitions *partitions, uint64_t partition, uint32_t link);
void commit_link_lost(struct partitions *partitions, uint32_t link);
void commit_release(struct partitions *partitions);

/* The stored_event that netd gets of an event. omit: bits of enum event_part. */
static inline struct rec_stored_event commit_record(const struct event_view *event, uint64_t omit)
{
    const struct uuid no_id = {{0}};
    const struct span nothing = {0};
    return (struct rec_stored_event){
        .event_id = event->event_id,
        .partition_key = (omit & PART_PARTITION_KEY) != 0 ? no_id : event->partition_key,
        .transaction_id = (omit & PART_TRANSACTION_ID) != 0 ? no_id : event->transaction_id,
        .partition = event->partition,
        .sequence = event->sequence,
        .version = event->version,
        .timestamp_ms = event->timestamp_ms,
        .position = event->position,
        .transaction_events = event->events_in_all != 0 ? event->events_in_all : event->count,
        .stream = (omit & PART_STREAM) != 0 ? nothing : event->stream,
        .name = event->name,
        .metadata = (omit & PART_METADATA) != 0 ? nothing : event->metadata,
        .payload = (omit & PART_PAYLOAD) != 0 ? nothing : event->payload,
        .tags = (omit & PART_TAGS) != 0 ? nothing : event->tags,
        .extensions = extensions_are_content(event->extensions) ? event->extensions : nothing,
    };
}

/* Appends it. */
void commit_pack_event(struct buf *out, const struct event_view *event, uint64_t omit);
