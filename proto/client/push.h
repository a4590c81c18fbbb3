/* What a subscription pushes, in RESP2 or RESP3. Pure. */
#pragma once

#include "proto/resp_reply.h"

enum push_kind {
    PUSH_OTHER,   /* such as the one that it begins with, or a reply */
    PUSH_EVENT,   /* an event, and the cursor that acknowledges it */
    PUSH_POSITION /* a filter has skipped all events of this source before `next` */
};

struct push {
    enum push_kind kind;
    struct span subscription;
    uint64_t cursor;
    struct span source; /* the partition's number, the stream's name, or the key */
    bool is_of_partition;
    uint64_t next;
    struct span content; /* the event, or `next`, as a reply of its own */
};

struct push push_read(struct span reply);
/* The event's values, for a subscription that names so many FIELDS. False: it has others. */
bool push_values(const struct push *push, struct span ret_values[], unsigned count);
