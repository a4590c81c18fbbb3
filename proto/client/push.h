/* Parses a subscription's push messages, in RESP2 or RESP3, into views of their bytes. Pure. */
#pragma once

#include "proto/resp_reply.h"

enum push_kind {
    PUSH_OTHER,   /* anything else, such as the subscription's confirmation or a reply */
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
    struct span content; /* the event or `next`, still encoded as RESP */
};

struct push push_read(struct span reply);
/* Extracts an event's values, for a subscription with `count` FIELDS. Returns false unless the push
 * is an event with exactly that many. */
bool push_values(const struct push *push, struct span ret_values[], unsigned count);
