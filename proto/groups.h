/* What netd asks of buckets about consumer groups (group_req), and what they answer. Pure. */
#pragma once

#include "proto/messages.h"

/* Each with the fields that count beside key and group, and with what is answered. Only a leader
 * answers, but for GROUP_COUNT. */
enum group_op {
    GROUP_CREATE,        /* number: the first event, or GROUP_AT_END; config. count: 1, it is new */
    GROUP_MOVE,          /* number: as above */
    GROUP_DESTROY,       /* count: 1, it was there */
    GROUP_ADD_CONSUMER,  /* consumer. count: 1, it is new */
    GROUP_DROP_CONSUMER, /* consumer. count: events that it held */
    GROUP_READ,          /* consumer, count, bytes. found: stored_event */
    GROUP_RETURN,        /* consumer: what it was given under this token hasn't arrived */
    GROUP_ACK,           /* places. count: those that were pending */
    GROUP_NACK,          /* places; number: enum nack_mode. count: as above */
    GROUP_CLAIM,         /* consumer, places, idle_ms, bytes. found: stored_event or group_place */
    GROUP_LIST,          /* places: from, up to before; idle_ms, count. found: group_pending */
    GROUP_INFO,          /* found: group_info */
    GROUP_COUNT,         /* only key. count: its groups; found: its stream_retention, if any */
    GROUP_CONFIGURE,     /* config; number: enum group_setting. found: group_config */
    GROUP_LINEAGE,       /* number: an id for the first history, if there is none. found: history */
    GROUP_SCHEDULES,     /* count. found: waiting_schedule, the earliest first */
    GROUP_OPS
};

enum group_flags {
    GROUP_MAKE_STREAM = 1, /* CREATE: the stream needs no event */
    GROUP_NO_ACK = 2,      /* READ: what is given counts as acknowledged */
    GROUP_JUST_IDS = 4,    /* CLAIM: it is no delivery, and only places are answered */
    GROUP_OWN = 8,         /* CLAIM, LIST: only events that `consumer` holds */
    GROUP_ALL = 16,        /* INFO: all groups of the key; of the bucket, where that is empty */
    GROUP_GENTLE = 32,     /* READ: appends arrive at the node, for whichever bucket */
    GROUP_WAKE = 64,       /* READ: consumers wait at the asker, which wants a group_news */
    GROUP_TAKE_IDLE = 128, /* READ: also events that have been idle for `idle_ms` */
    GROUP_DELAY = 256,     /* NACK: they wait for `idle_ms`, in place of the group's backoff */
    GROUP_AFTER_POSITION = 512,  /* CREATE, MOVE: it begins behind the position `number` */
    GROUP_COUNTS = 1024,         /* READ: the answer tells the deliveries of each event */
    GROUP_NEVER_RESTORED = 2048, /* LINEAGE: the first history's id may have a fingerprint */
};

/* What GROUP_CONFIGURE changes. */
enum group_setting { SETTING_LEASE = 1, SETTING_DELIVERIES = 2, SETTING_BACKOFF = 4 };

enum nack_mode { NACK_SILENT, NACK_FAIL, NACK_FATAL };

enum group_outcome {
    GROUP_DONE,
    GROUP_NO_KEY, /* the stream has no events, and no groups */
    GROUP_NO_GROUP,
    GROUP_TOO_MANY,    /* groups in the bucket, or else consumers */
    GROUP_FULL,        /* READ: each part has `count` pending events, and gives no new ones */
    GROUP_BUCKET_FULL, /* READ: the same, because all groups together have too many. count 0: it has
                        * events to give, and others have used up the reserve, too */
};

#define GROUP_AT_END UINT64_MAX
/* The consumer that parked events belong to. */
#define GROUP_PARKED "$parked"

/* As group_place travels. */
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

/* The same for qsort and bsearch, of structs that begin with a place. */
int place_order(const void *a, const void *b);
void place_pack(struct buf *out, struct group_place place);
/* Takes the next one off *list. False: there is none, or it can't be read. */
bool place_next(struct span *list, struct group_place *ret_place);

/* The request may change a group. */
static inline bool group_op_writes(uint64_t op)
{
    return op < GROUP_LIST || op == GROUP_CONFIGURE;
}

/* 0: a read without GROUP_TAKE_IDLE; else 1 + its idle time. Consumers that differ in this wait for
 * different things, so each kind is woken on its own. */
static inline uint64_t group_claim_of(const struct msg_group_req *req)
{
    return (req->flags & GROUP_TAKE_IDLE) != 0 ? req->idle_ms + 1 : 0;
}

/* An empty list is all defaults. False: it can't be read, or is beyond the limits. */
bool group_config_read(struct span list, struct rec_group_config *ret_config);

/* A key or a name as a word in a line of figures: control characters, the space and % , = are
 * written as %XX. So is all beyond ASCII, where it isn't UTF-8. */
void group_print_word(struct buf *out, struct span text);
