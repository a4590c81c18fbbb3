/* What a subscription with FIELDS pushes, in RESP3. Pure. */
#pragma once

#include "proto/resp_reply.h"

enum push_kind {
    PUSH_OTHER,   /* such as the one that it begins with */
    PUSH_EVENT,   /* its values, and the cursor that acknowledges it */
    PUSH_POSITION /* a filter has passed over all events of this source before `next` */
};

struct push {
    enum push_kind kind;
    struct span subscription;
    uint64_t cursor;
    struct span source; /* the partition's number, the stream's name, or the key */
    uint64_t next;
};

/* ret_values gets the event's values: as many as the subscription names fields. */
struct push push_read(struct span reply, struct span ret_values[], unsigned count);
