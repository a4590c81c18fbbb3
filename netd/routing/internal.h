/* What the router's files share. router.c (all buckets) uses route.c (the calls of one bucket),
 * which uses replicas.c (whom to ask) and slots.c (what an answer's req_id leads to). gather.c says
 * when a frame waits, clock.c proposes positions, and fresh.c says what a read must see. line.c
 * keeps the appends that wait for a held key, and far.c those whose conditions need a read.
 * silence.c finds replicas that stand still, and deadlines.c ends calls that take too long. */
#pragma once

#include <sys/queue.h>

#include "common/assert.h"
#include "common/limits.h"
#include "netd/routing/credit.h"
#include "netd/routing/fresh.h"
#include "netd/routing/frame_limit.h"
#include "netd/routing/gather.h"
#include "netd/routing/impatience.h"
#include "netd/routing/router.h"
#include "netd/routing/times.h"
#include "netd/routing/window.h"
#include "proto/groups.h"

/* What an answer's req_id leads to. A slot outlives its call where the call was cancelled in
 * flight. */
struct slot {
    struct call *call;
    struct target *target; /* that was asked */
    uint64_t sent_ms;
    uint32_t price; /* of the route's credit */
    uint32_t generation;
    uint32_t next_free;
    bool used;
    uint8_t kind; /* enum slot_kind */
};

/* An append or a read that was answered with `waits` gets one of the last two. */
enum slot_kind { SLOT_APPEND, SLOT_READ, SLOT_SCAN, SLOT_IN_LINE, SLOT_AT_GATE, SLOT_KINDS };

#define TARGET_VACANT UINT32_MAX

/* One replica of a bucket. */
struct target {
    struct route *route;
    uint32_t node; /* TARGET_VACANT: none; then it isn't up */
    bool local;
    bool near; /* as in struct router_node */
    bool up;
    bool is_slow;             /* as it is said to be */
    uint64_t silent_until_ms; /* it left a call unanswered; any message from it ends that */
    struct buf out; /* another node's: this turn's messages */
    /* It said "not I", or "not now": it isn't asked before. */
    uint64_t appends_rest_until_ms, reads_rest_until_ms, follows_rest_until_ms;
    uint64_t no_quorum_until_ms; /* it said so not long ago */
    uint64_t lags_until_ms;      /* reads prefer the others */
    uint64_t backlog_ms;         /* when it last answered a read that had queued */
    uint64_t arriving_ms;        /* since when parts of its next answer come; 0: none has */
};

struct route {
    struct router *router;
    uint32_t bucket;
    struct target targets[ROUTER_NODES_MAX];
    uint32_t target_count;        /* places below it may be vacant */
    struct target *local;         /* NULL: this node holds no replica */
    struct target *follow;        /* whom its partitions are followed at; NULL: nobody is up */
    bool told;                    /* the local process has told its `reached` */
    uint64_t reached;             /* the highest that any replica has told */
    struct lane lane;
    uint64_t leader, leader_term; /* node + 1; 0: not known */
    uint64_t confirmed_leader, confirmed_ms; /* by a follower */
    uint32_t next_try;
    uint64_t up_ms;           /* some target was, at the tick then */
    uint64_t joined_ms;       /* when a target last came up */
    bool down;                /* the supervisor gave the local process up for now */
    struct call_list appends; /* waiting */
    struct call_list frame;   /* sent, in order; refused ones stay until all are answered */
    struct call_list line;    /* appends that have left their frames, and wait for a held key */
    bool line_is_void;        /* they must be sent again, before all others */
    struct target *line_target;
    struct target *frame_target;
    uint64_t frame_sent_ms, frame_moved_ms; /* the last answer of it, or when its bytes are there */
    uint64_t frame_bytes;
    struct window window;
    uint32_t frame_pending; /* answers the frame still owes, cancelled calls included */
    uint64_t epoch, number; /* of the next append */
    uint64_t arrivals;
    struct call_list reads, reading;
    struct call_list urgent; /* reads that pass the others: call_is_urgent */
    struct credit credit;
    struct impatience impatience, append_impatience; /* of readers, and of writers */
    bool lacks_credit; /* for the first of `reads` */
    uint64_t read_answered_ms, append_answered_ms;
    uint64_t reads_wait_ms, appends_wait_ms; /* as in struct router_waits */
    struct fresh fresh;
    /* While calls expire: those left to look at. Otherwise they are only compared with. */
    struct {
        struct call *next, *last;
    } expiry;
    struct shelf shelf; /* of the local process: proto/shelf.h */
    bool has_shelf;
    uint64_t shown;         /* reads answered from it that the process hasn't heard of yet */
    uint32_t slots_used[SLOT_KINDS];
    uint64_t queued_bytes, queued_appends;
    struct slot *slots;
    uint32_t slot_count, slot_free;
};

struct router {
    const struct config *config;
    const struct log *log;
    uint64_t now_ms;
    uint64_t started_ms; /* the first turn */
    uint64_t frame_ms;   /* when the last frame of appends was sent */
    uint64_t expire_all_at_ms;
    uint64_t origin; /* 0: one node, no order is kept beyond the links' */
    uint64_t own_origin; /* what it is from the moment that there are others */
    struct router_callbacks callbacks;
    uint32_t route_count;
    uint32_t first_route; /* whose turn it is to send first */
    struct frame_limit frame_limit;
    bool room_made;
    bool proposes;     /* positions are on */
    bool clock_is_set; /* it has learned what earlier netds have shown, or has waited for that */
    bool lacks_time;   /* some appends wait whose proposals were made without it */
    bool awaits_restore;
    bool gathers; /* all appends go to one bucket: its frames wait for those who come at once */
    struct gather gather;
    /* By bucket: there may be something to send. Most turns concern few buckets. */
    bool *marks;
    bool marked; /* any of them */
    struct router_stats stats;
    uint64_t erasures;
    struct call_list to_show; /* reads that a shelf may answer, since the last flush */
    LIST_HEAD(, far_append) far_appends;
    struct buf events;      /* from a shelf, on their way to who asked */
    struct node_clock clock;
    struct route routes[];
};

/* The next flush looks at this bucket: calls were queued, messages were packed, or there is room
 * for more. */
static inline void route_mark(struct route *route)
{
    route->router->marks[route->bucket] = route->router->marked = true;
}

static inline void route_on_leader_lost(const struct route *route)
{
    const struct router_callbacks *callbacks = &route->router->callbacks;
    if (callbacks->on_leader_lost != NULL)
        callbacks->on_leader_lost(callbacks->ctx, route->bucket);
}

static inline bool route_has_room(const struct route *route)
{
    return route->queued_bytes < route->router->config->network.bucket_queue_bytes;
}

/* Its calls, or their copies, go over links between nodes. */
static inline bool route_has_others(const struct route *route)
{
    return route->target_count > 1 || route->local == NULL;
}

static inline enum demand call_demand(struct call *call)
{
    return call->demand != NULL ? call->demand(call) : DEMAND_PIPELINE;
}

static inline bool call_is_append(const struct call *call)
{
    return call->msg.tag == TAG_append_req;
}

/* It waits among the reads, since it has no order to keep and must hold up no append. */
static inline bool call_needs_leader(const struct call *call)
{
    return call->msg.tag == TAG_close_req || call->msg.tag == TAG_settle_req ||
           call->msg.tag == TAG_outcome_req || call->msg.tag == TAG_holds_req ||
           call->msg.tag == TAG_split_req ||
           (call->msg.tag == TAG_sequence_req && call->msg.u.sequence_req.mode == READ_STRONG) ||
           (call->msg.tag == TAG_group_req && call->msg.u.group_req.op != GROUP_COUNT);
}

/* It is small, and held keys or other reads wait for it. */
static inline bool call_is_urgent(const struct call *call)
{
    return call_needs_leader(call) && call->msg.tag != TAG_group_req;
}

/* Where a read waits to be sent. */
static inline struct call_list *route_queue_of(struct route *route, const struct call *call)
{
    return call_is_urgent(call) ? &route->urgent : &route->reads;
}

static inline bool route_has_reads(const struct route *route)
{
    return route->reads.first != NULL || route->urgent.first != NULL;
}

/* It may store something that a client can see. */
static inline bool call_writes(const struct call *call)
{
    return (call_is_append(call) &&
            (call->msg.u.append_req.flags & (APPEND_PREPARES | APPEND_LOOKS_UP)) == 0) ||
           (call->msg.tag == TAG_group_req && group_op_writes(call->msg.u.group_req.op));
}

/* The one rule between "not stored" and "outcome unknown": a write isn't stored only if a replica
 * has refused each copy that was sent. */
static inline bool call_may_be_stored(const struct call *call)
{
    return call_writes(call) && (call->in_flight || call->maybe);
}

/* The answer to a write of which some copy may be stored. */
static inline struct msg route_outcome_unknown(void)
{
    return (struct msg){
        .tag = TAG_fail_reply,
        .u.fail_reply = {.error = ERR_TIMEOUT, .text = span_str("outcome unknown")}};
}

#define SLOT_NONE UINT32_MAX

/* --- slots.c --- */
uint32_t route_take_slot(struct target *target, struct call *call, enum slot_kind kind);
void route_release_slot(struct route *route, uint32_t index);

/* --- replicas.c: whom to ask; NULL: nobody now --- */
struct target *route_append_target(struct route *route, uint64_t now_ms);
struct target *route_read_target(struct route *route, const struct call *call, uint64_t now_ms);
struct target *route_follow_target(struct route *route, uint64_t now_ms);
/* The replica on that node; NULL: it holds none. */
struct target *route_find_target(struct route *route, uint32_t node);
bool route_is_up(const struct route *route);
/* No process of the bucket is expected here, and no other node's is reached. Other nodes are waited
 * for in the first seconds after the start. */
bool route_is_down(const struct route *route);
/* This node waits for a restore, and has heard of no leader on another one. */
bool route_awaits_restore(const struct route *route);
/* No replica sees a quorum: each one that is up has said so not long ago, or none was up for long.
 * False in the first seconds after the start. */
bool route_has_no_quorum(const struct route *route, uint64_t now_ms);
/* A fail_reply's hint. */
void route_learn_leader(struct route *route, uint64_t leader, uint64_t term);
uint8_t target_bit(const struct target *target);

/* --- line.c: appends that wait for a held key --- */
/* An append of the frame was answered with `waits`. call: NULL if it was cancelled. */
void line_add(struct target *target, struct call *call);
/* Between two frames: if they must be sent again, they go to the front of the queue. */
void line_recall(struct route *route);

/* --- far.c: appends of one key that have conditions --- */
/* Before it is submitted: far.c takes its answers, until one is for its owner. */
void far_watch(struct router *router, struct call *call);
/* The call is its owner's again. */
void far_forget(struct call *call);
/* Touches no call: their owners may be gone. */
void far_release(struct router *router);

/* --- submit.c --- */
/* As router_submit, without regard to conditions. */
void route_submit(struct route *route, struct call *call);
/* If the time is known by now, the appends that wait for it get new proposals. */
void router_propose_again(struct router *router);

/* --- route.c --- */
/* Waiting calls into outboxes: one frame of appends; all reads that their credit allows. */
void route_send_frame(struct route *route, struct target *target);
void route_send_reads(struct route *route);

/* --- shelves.c --- */
/* To those that the local process's shelf may answer, or else to the route's reads. */
void route_add_read(struct route *route, struct call *call);
void route_on_message(struct target *target, const struct msg *msg);
/* This target won't answer any more: its calls wait again, in order, before newer ones. */
void route_take_back(struct route *route, struct target *target);
/* Only its reads; those that need the leader too, or not. */
void route_take_back_reads(struct route *route, struct target *target, bool all);
/* Takes a call out of its list. The slot of a call in flight stays until the answer comes. */
void route_remove(struct route *route, struct call *call);
/* At once, not after a timeout. Appends that may be stored go on waiting. */
void route_fail_without_quorum(struct route *route);
/* Ends a call with this error, or with ERR_TIMEOUT if it may be stored. */
void route_fail(struct route *route, struct call *call, enum err err, const char *text);
struct buf *target_outbox(struct target *target);
/* False: what was packed is dropped. */
bool target_flush(struct target *target);

/* --- silence.c, deadlines.c: at each tick --- */
/* Takes calls back from a target that hasn't answered for long: a process may stand still while its
 * node lives. */
void route_take_back_silent(struct route *route, uint64_t now_ms);
/* Fails the calls whose deadline has passed: the first ones of each list, or `all`. */
void route_expire(struct route *route, uint64_t now_ms, bool all);
/* Refuses the calls that have been queued for too long. */
void route_shed(struct route *route);

/* --- follow.c --- */
/* Follows the best target that there is now. */
void route_follow_best(struct route *route);
/* partition: may be FOLLOW_BUCKET. */
void target_unfollow(struct target *target, uint32_t partition);
