/* A call: one request message to a bucket, from when it is asked for until its answer. The owner
 * embeds it and stays where it is until `done` was called or the call was cancelled. Pure. */
#pragma once

#include "proto/groups.h"
#include "proto/messages.h"

struct call_list;
struct far_append;

/* What a read must see, beyond the `need` in its request (fresh.h). */
enum consistency {
    CONSISTENCY_ANY,          /* nothing */
    CONSISTENCY_NODE,         /* all that this node had acknowledged when the call was submitted */
    CONSISTENCY_LINEARIZABLE, /* all that was committed by then */
};

/* How an append's client waits for it. */
enum demand {
    DEMAND_PIPELINE, /* with further requests, which a refusal would leave with a hole */
    DEMAND_ALONE,
    DEMAND_NONE, /* it has given up */
};

struct call {
    struct call *prev, *next;
    struct call_list *list; /* the list it waits in, NULL outside the router */
    /* The answer, or a fail_reply made here (ERR_TIMEOUT, ERR_DOWN). Views are valid during the
     * call. The call may be submitted again, or its memory given up, from within. */
    void (*done)(struct call *call, const struct msg *reply);
    /* NULL: a shelf may answer it. Else whether one may do so now: what it shows must not be older
     * than an earlier answer that a bucket still owes to the same client. */
    bool (*is_next)(struct call *call);
    enum demand (*demand)(struct call *call); /* of an append; NULL: DEMAND_PIPELINE */
    struct far_append *far; /* the router's, for an append with conditions; else NULL */
    uint64_t deadline_ms; /* loop time; 0: waits as long as it takes */
    uint64_t need;        /* with `is_bound`: the part of its request's that is never given up */
    enum consistency consistency; /* of a read; the owner sets it */
    uint32_t bucket;
    uint32_t slot;
    uint32_t bytes;   /* appends: of the events, for the queue's bound */
    uint64_t submitted_ms, sent_ms; /* loop times; of the last sending */
    uint64_t arrival; /* appends: counts those of its bucket */
    uint8_t tried;    /* targets whose data for it is damaged, a bit each */
    bool is_bound;    /* by `consistency` */
    bool at_witness;  /* only one replica is known to have what it must see */
    bool in_flight;
    bool sent;      /* at least once */
    bool maybe;     /* a replica may have taken it, and nobody has said what became of it */
    struct msg msg; /* req_id is the router's; views point into the owner's memory */
};

/* Its answer holds a chunk of events. */
static inline bool msg_is_scan(const struct msg *msg)
{
    const bool gives = msg->tag == TAG_group_req &&
                       (msg->u.group_req.op == GROUP_READ || msg->u.group_req.op == GROUP_CLAIM);
    return gives || msg->tag == TAG_scan_partition_req || msg->tag == TAG_scan_stream_req ||
           msg->tag == TAG_scan_order_req;
}

/* A further chunk, which is cut where the first one was. */
static inline bool msg_continues_scan(const struct msg *msg)
{
    return (msg->tag == TAG_scan_stream_req && msg->u.scan_stream_req.watermark != UINT64_MAX) ||
           (msg->tag == TAG_scan_partition_req &&
            msg->u.scan_partition_req.watermark != UINT64_MAX);
}

struct call_list {
    struct call *first, *last;
};

static inline void call_list_add(struct call_list *list, struct call *call)
{
    call->prev = list->last;
    call->next = NULL;
    call->list = list;
    if (list->last != NULL)
        list->last->next = call;
    else
        list->first = call;
    list->last = call;
}

static inline void call_list_remove(struct call *call)
{
    struct call_list *list = call->list;
    if (call->prev != NULL)
        call->prev->next = call->next;
    else
        list->first = call->next;
    if (call->next != NULL)
        call->next->prev = call->prev;
    else
        list->last = call->prev;
    call->prev = call->next = NULL;
    call->list = NULL;
}

static inline void call_list_prepend(struct call_list *to, struct call_list *from)
{
    if (from->first == NULL)
        return;
    for (struct call *call = from->first; call != NULL; call = call->next)
        call->list = to;
    from->last->next = to->first;
    if (to->first != NULL)
        to->first->prev = from->last;
    else
        to->last = from->last;
    to->first = from->first;
    *from = (struct call_list){0};
}
