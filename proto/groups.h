/* The operations, flags and outcomes of group_req and group_reply, by which netd asks a bucket
 * about consumer groups. An event is *pending* from its delivery until it is acknowledged. Pure. */
#pragma once

#include "proto/messages.h"

/* Each comment lists the request's fields besides `key` and `group`, and after "->" the reply's.
 * All operations except GROUP_COUNT need the leader. */
enum group_op {
    GROUP_CREATE,        /* number: the first event, or GROUP_AT_END; config -> count: 1 if new */
    GROUP_MOVE,          /* number: as above */
    GROUP_DESTROY,       /* -> count: 1 if the group existed */
    GROUP_ADD_CONSUMER,  /* consumer -> count: 1 if new */
    GROUP_DROP_CONSUMER, /* consumer -> count: the events that it held */
    GROUP_READ,          /* consumer, count, bytes -> found: stored_event */
    GROUP_RETURN,        /* consumer; token: that of a delivery which never reached it */
    GROUP_ACK,           /* places -> count: those that were pending */
    GROUP_NACK,          /* places; number: enum nack_mode -> count: as above */
    GROUP_CLAIM,         /* consumer, places, idle_ms, bytes -> found: stored_event, group_place */
    GROUP_LIST,          /* places: a range [from, to); idle_ms, count -> found: group_pending */
    GROUP_INFO,          /* -> found: group_info */
    GROUP_COUNT,         /* only key -> count: its groups; found: its stream_retention, if any */
    GROUP_CONFIGURE,     /* config; number: enum group_setting -> found: group_config */
    GROUP_LINEAGE,       /* number: an id for the first history, if none exists -> found: history */
    GROUP_SCHEDULES,     /* count -> found: waiting_schedule, the earliest first */
    GROUP_OPS
};

enum group_flags {
    GROUP_MAKE_STREAM = 1, /* CREATE: the stream may be empty */
    GROUP_NO_ACK = 2,      /* READ: delivered events count as acknowledged */
    GROUP_JUST_IDS = 4,    /* CLAIM: counts no delivery, and returns places instead of events */
    GROUP_OWN = 8,         /* CLAIM, LIST: only events that `consumer` holds */
    GROUP_ALL = 16,        /* INFO: all groups of the key, or of the bucket if the key is empty */
    GROUP_GENTLE = 32,     /* READ: the node is taking appends, so filtered scans yield to them */
    GROUP_WAKE = 64,       /* READ: the sender has blocked consumers, and wants a group_news */
    GROUP_TAKE_IDLE = 128, /* READ: also events that have been idle for `idle_ms` */
    GROUP_DELAY = 256,     /* NACK: redelivery waits for `idle_ms`, not the group's backoff */
    GROUP_AFTER_POSITION = 512,  /* CREATE, MOVE: the group starts after the position `number` */
    GROUP_COUNTS = 1024,         /* READ: the reply has each event's delivery count */
    GROUP_NEVER_RESTORED = 2048, /* LINEAGE: the first history's id may have a fingerprint */
};

/* Bits that select the settings which GROUP_CONFIGURE changes. */
enum group_setting {
    SETTING_LEASE = 1,
    SETTING_DELIVERIES = 2,
    SETTING_BACKOFF = 4,
    SETTING_FILTER = 8,
};

enum nack_mode { NACK_SILENT, NACK_FAIL, NACK_FATAL };

enum group_outcome {
    GROUP_DONE,
    GROUP_NO_KEY, /* the stream has no events, and no groups */
    GROUP_NO_GROUP,
    GROUP_TOO_MANY, /* the limit on a bucket's groups, or on consumers, is reached */
    GROUP_FULL,     /* READ: the group is at its limit of `count` pending events per partition */
    /* READ: the bucket's groups together have too many pending events. `count` is 0 if this group
     * has events to deliver, but others have used up its reserve too. */
    GROUP_BUCKET_FULL,
};

#define GROUP_AT_END UINT64_MAX
/* The consumer that parked events belong to. */
#define GROUP_PARKED "$parked"

/* Identifies an event of a group. `number` is its version if the group's key is a stream, and
 * otherwise its sequence. */
struct group_place {
    uint32_t partition;
    uint64_t number;
};

static inline int place_compare(const struct group_place *a, const struct group_place *b)
{
    if (a->partition != b->partition)
        return a->partition < b->partition ? -1 : 1;
    return (a->number > b->number) - (a->number < b->number);
}

/* place_compare for qsort and bsearch, on structs that begin with a place. */
int place_order(const void *a, const void *b);
void place_pack(struct buf *out, struct group_place place);
/* Takes the next place off *list. Returns false at the end, or if the record is malformed. */
bool place_next(struct span *list, struct group_place *ret_place);

/* Whether the operation may change a group. */
static inline bool group_op_writes(uint64_t op)
{
    return op < GROUP_LIST || op == GROUP_CONFIGURE;
}

/* Returns 1 + idle_ms for a read with GROUP_TAKE_IDLE, and otherwise 0. Consumers that differ in
 * this value wait for different events, so they are woken separately. */
static inline uint64_t group_claim_of(const struct msg_group_req *req)
{
    return (req->flags & GROUP_TAKE_IDLE) != 0 ? req->idle_ms + 1 : 0;
}

/* Unpacks a group's settings; an empty list means all defaults. Returns false if they are malformed
 * or exceed the limits. */
bool group_config_read(struct span list, struct rec_group_config *ret_config);

/* Appends a key or a name as one word for INFO or the statistics. Control characters, the space and
 * % , = are written as %XX. So are all bytes beyond ASCII, if the text isn't UTF-8. */
void group_print_word(struct buf *out, struct span text);
