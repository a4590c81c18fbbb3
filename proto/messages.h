/* Messages between actors, expanded from messages.def.
 *
 * Wire form of a frame: a msgpack array [PROTO_VERSION, from_boot, to_boot], then
 * messages back to back until its end. Every unpack is bounds-checked and fuzzed; nothing is
 * allocated, and views point into the frame. msgpack-c packs, but doesn't unpack: it
 * would allocate as many elements as a message declares, before it has seen them. So cursor.h
 * reads. */
#pragma once

#include "common/buf.h"
#include "common/err.h"
#include "common/uuid.h"
#include "proto/stored_event.h"

#define PROTO_VERSION 1u

enum append_flags {
    APPEND_RETRY = 1,     /* sent before: look for its ids first */
    APPEND_GIVEN_ID = 2,  /* a client chose an id: look for it first */
    APPEND_NAMES_KEY = 4, /* the partition key is the one that the streams' names have */
    APPEND_DELETES = 8,   /* its one event is for `$deletions` (proto/deletion.h) */
    APPEND_PREPARES = 16, /* holds keys for a transaction (messages_transactions.def) */
    APPEND_LOOKS_UP = 32, /* only asks for its first answer; ERR_NOTFOUND where there was none */
    APPEND_CHECKS = 64,   /* beside that, without events: ERR_NOTFOUND where its guards hold */
    APPEND_CHAINED = 128, /* its only guard is a GUARD_CHAIN */
};

/* What a guard demands of its stream. */
enum guard_kind {
    GUARD_WATCH,      /* `length` and `gone` are unchanged */
    GUARD_VERSION,    /* its next version is `length` */
    GUARD_EMPTY,      /* it has no event */
    GUARD_INTACT,     /* nothing of it was erased at or above the partition's watermark `length` */
    GUARD_KEY_INTACT, /* the same for all streams of the partition key */
    GUARD_COMMAND,    /* no request with another hash than `length` has stored `event_id` */
    GUARD_CHAIN,      /* this leader has stored `length` appends of the chain `event_id` */
};

enum read_mode {
    READ_DEFAULT, /* any replica that is up to date, cut at its watermark */
    READ_STRONG,  /* sees all that was acknowledged before it was asked; the leader only */
    READ_FEED,    /* as READ_DEFAULT, but it doesn't wait for a transaction's prepared part */
};

/* Of a stream's name, in streams_req: what the indexes tell of it. With the bucket's number it
 * makes SCAN's cursor, which must stay below 2^53, since some clients read it into a double. */
#define STREAM_HASH_BITS 32u

/* In place of a partition in follow_req, follow_reply and unfollow_req: all of the bucket. */
#define FOLLOW_BUCKET UINT32_MAX

enum find_what {
    FIND_EVENTS,
    FIND_STREAMS, /* of each stream only the first event that is met */
    FIND_NAMES,   /* how many events have each name */
};

enum expect { EXPECT_ANY, EXPECT_EXISTS, EXPECT_EMPTY, EXPECT_VERSION };

enum bucket_state { BUCKET_STARTING, BUCKET_UP, BUCKET_DOWN, BUCKET_SILENT };

/* What a relay or an item carries. */
enum relay_kind {
    RELAY_PEER = 1, /* a bucket's process to the same bucket's on the other node */
    RELAY_REQUEST,  /* a netd's messages to another node's bucket; its link is (node, boot) */
    RELAY_REPLY,    /* and the bucket's messages to that netd */
    /* To a bucket: that netd is gone, or has another boot: its requests are forgotten. Between
     * netds: the link to that bucket's process there is gone: its answers won't come. */
    RELAY_LINK_LOST,
    RELAY_NOTICE, /* peer_down for the bucket's process, from the node where that process ended */
    RELAY_TICK,   /* as RELAY_PEER: one routine tick, that may wait a little for company */
    RELAY_ENTRIES, /* as RELAY_PEER: entries, perhaps many: nothing else waits behind them */
    RELAY_DETOUR   /* between netds: a `detour` */
};

/* What the processes of a bucket say to each other: if it is lost, it is said again. */
static inline bool relay_is_of_replicas(uint64_t kind)
{
    return kind == RELAY_PEER || kind == RELAY_TICK || kind == RELAY_ENTRIES;
}

/* What a node says of the cluster as a whole. */
enum view_state {
    VIEW_OK,
    VIEW_DEGRADED,    /* something is wrong, but every bucket has a leader and a quorum */
    VIEW_UNAVAILABLE, /* some bucket hasn't, as far as is known here */
};

enum node_health { NODE_HEALTHY, NODE_DEGRADED /* a bucket is down or damaged */, NODE_STOPPING };

/* What delays a replica. Others lead and serve reads in its place, if they can. */
enum stall {
    STALL_NONE,
    STALL_SLOW_DISK, /* of late, its log has waited for longer than an election timeout */
    STALL_DISK,      /* it has been waiting for DISK_STALLED_MS */
    STALL_SILENT,    /* its process doesn't answer, as its netd finds */
};
#define STALL_KINDS 4U

/* The queues of a node in which work has waited for long. Nodes exchange these as bits. */
enum overload { OVERLOAD_READS, OVERLOAD_APPENDS, OVERLOAD_KEYS, OVERLOAD_LINK };
#define OVERLOAD_KINDS 4U

/* What an operator wants of the list of nodes. */
enum node_change {
    NODE_ADD,
    NODE_REMOVE,
    NODE_KEEP,
    NODE_REBALANCE,
    NODE_BUCKETS, /* a split (proto/split.h); the request's `node` is the new bucket count */
    NODE_CANCEL_BUCKETS
};

/* What becomes of a copy of a bucket. */
enum copy_change {
    COPY_STAYS,
    COPY_COMES, /* it is being made, and has no vote yet */
    COPY_GOES,  /* it is removed when all wanted copies vote */
    COPY_SPARE  /* the second of two: it has the events, but no vote */
};

/* C types of the field kinds. */
typedef uint64_t field_u64;
typedef bool field_bool;
typedef struct uuid field_uuid;
typedef struct span field_str;
typedef struct span field_bin;
typedef struct span field_list;

/* Structs: struct msg_append_req { field_u64 req_id; ... }; records: struct rec_new_event {...}. */
#define MESSAGE(name, tag, from, to) struct msg_##name {
#define RECORD(name)                 struct rec_##name {
#define FIELD(kind, name)            field_##kind name;
#define OPTIONAL(kind, name)         field_##kind name;
/* The empty array stands for the members of a message without fields. */
#define END(name)                                                                                  \
    __extension__ char end_[0];                                                                    \
    }                                                                                              \
    ;
#include "proto/messages.def"

/* MSG_APPEND_REQ_TAG would need upper case; the tag of message x is TAG_x. */
enum msg_tag {
#define MESSAGE(name, tag, from, to) TAG_##name = tag,
#define RECORD(name)
#define FIELD(kind, name)
#define OPTIONAL(kind, name)
#define END(name)
#include "proto/messages.def"
};

/* Any message, by tag. Views point into the frame it was unpacked from. */
struct msg {
    enum msg_tag tag;
    union {
#define MESSAGE(name, tag, from, to) struct msg_##name name;
#define RECORD(name)
#define FIELD(kind, name)
#define OPTIONAL(kind, name)
#define END(name)
#include "proto/messages.def"
    } u;
};

/* Frame header. */
struct frame_head {
    uint64_t version, from_boot, to_boot;
};
void frame_pack_head(struct buf *out, const struct frame_head *head);
/* Takes the head off *frame. ERR_TRUNCATED, ERR_CORRUPT (no head), ERR_INVALID (unknown version).
 */
enum err frame_unpack_head(struct span *frame, struct frame_head *ret_head);

/* The entry that a bucket's first leader appends before all that clients do. Until it is committed
 * an empty disk is as good as this one; from then on the log has begun. */
#define LOG_BEGUN_IDX 2u

/* A bucket has logs of two births (bucketd/core/raft/birth.c). */
enum rivalry {
    RIVAL_NONE,
    RIVAL_ANEW,  /* this log was founded anew, and stands still */
    RIVAL_EQUAL, /* both have grown, and both go on */
};

/* What keeps a replica from its full part in an election. Each is worse than the one before. */
enum handicap {
    HANDICAP_NONE,
    HANDICAP_CORRUPT_END, /* it can't lead until any other replica has repaired it */
    HANDICAP_NEW_DISK,    /* its vote belongs to a former disk, and only a leader changes that */
    HANDICAP_LOST_END,    /* it can't vote until a leader has repaired it */
    HANDICAP_KINDS
};
/* `sierradb status` repeats those of the cluster's problems that have these words. */
#define PROBLEM_NO_ELECTION "can't elect a leader by itself"
#define PROBLEM_NO_REPAIR   "no other replica is intact and in sync"

/* Appends one message to out. One function for each message: msg_pack_append_req(out, &req). */
#define MESSAGE(name, tag, from, to)                                                               \
    void msg_pack_##name(struct buf *out, const struct msg_##name *m);
#define RECORD(name)
#define FIELD(kind, name)
#define OPTIONAL(kind, name)
#define END(name)
#include "proto/messages.def"
void msg_pack(struct buf *out, const struct msg *msg);

/* Takes the next message off *frame; call until frame->len is 0. ERR_CORRUPT or ERR_TRUNCATED: the
 * frame can't be trusted, drop the rest. An unknown tag is skipped whole and returns ERR_NOTFOUND.
 */
enum err msg_unpack(struct span *frame, struct msg *ret_msg);

/* Records: rec_pack_x appends one; rec_next_x takes the next off *list (ERR_NOTFOUND at its end);
 * print and random as msg_print and msg_random below. */
#define MESSAGE(name, tag, from, to)
#define RECORD(name)                                                                               \
    void rec_pack_##name(struct buf *out, const struct rec_##name *r);                             \
    enum err rec_next_##name(struct span *list, struct rec_##name *ret_record);                    \
    void rec_print_##name(struct buf *out, const struct rec_##name *r);                            \
    void rec_random_##name(struct rec_##name *ret_record, uint64_t (*next)(void *),                \
                           void *next_ctx, struct span bytes);
#define FIELD(kind, name)
#define OPTIONAL(kind, name)
#define END(name)
#include "proto/messages.def"

/* A read that waits for the prepared part of a transaction. A scan's later chunks don't: they end
 * where its first one did. */
static inline bool msg_waits_for_part(const struct msg *msg)
{
    if (msg->tag == TAG_scan_stream_req)
        return msg->u.scan_stream_req.mode != READ_FEED &&
               msg->u.scan_stream_req.watermark == UINT64_MAX;
    if (msg->tag == TAG_scan_partition_req) /* only a query: other such scans are feeds */
        return msg->u.scan_partition_req.by_position != 0 &&
               msg->u.scan_partition_req.mode != READ_FEED &&
               msg->u.scan_partition_req.watermark == UINT64_MAX;
    return msg->tag == TAG_version_req || msg->tag == TAG_streams_req || msg->tag == TAG_get_req;
}

/* Name of a message, "unknown" for a tag that isn't in the list. */
const char *msg_name(enum msg_tag tag);
/* One readable line, for traces: append_req req_id=4 flags=0 .... */
void msg_print(struct buf *out, const struct msg *msg);
/* Fills a message of this tag with arbitrary but valid values, for tests: `next` yields numbers,
 * `bytes` is what views point into (at least 256 bytes). A `list` is such a view too, not valid
 * records. */
void msg_random(struct msg *ret_msg, enum msg_tag tag, uint64_t (*next)(void *), void *next_ctx,
                struct span bytes);
/* All tags, ascending. */
extern const enum msg_tag msg_tags[];
extern const unsigned msg_tag_count;
