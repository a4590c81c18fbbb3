/* Calls to buckets: a queue for each bucket, credit, resending after a bucket's process died. Pure.
 *
 * A bucket has one target for each of its replicas (common/placement.h): the local process, behind
 * a link (links.h), or another node, behind that node's netd. Appends go to the one that leads, as
 * far as is known: replicas that don't lead say who does. Reads and follows go to the local one
 * where it is up to date, else to any. A read sees what its call's `consistency` asks (fresh.h).
 *
 * Appends: one frame in flight for each bucket; what comes meanwhile gathers and leaves as the next
 * frame when all of the last one's appends have been answered, so that a group commit covers as
 * much as the load gives. If there is only one bucket, the frame then waits a moment for those who
 * were just answered (gather.h). Reads have a credit of their own (credit.h) and leave at the end
 * of each turn. When a link is lost what was in flight goes back to the front of its queue; appends
 * are then sent with APPEND_RETRY, in order, before anything newer. The same happens where a target
 * doesn't answer for long, or says that it doesn't lead (any more). Numbers without holes in an
 * epoch keep what is late or was lost on the way from changing the order
 * (bucketd/core/events/order.c).
 *
 * A call that needs a key which a transaction holds is answered with `waits` first. An append then
 * leaves its frame (line.c), and a read gives back its credit.
 *
 * Conditions: where the leader answers ERR_FAR, the router reads and sends the append again
 * (far.h). Later appends may overtake it, so its owner submits none that must follow it until it is
 * answered. The owner gets ERR_FAR only at the deadline, or for a prepare or a commit.
 *
 * Positions: an append gets its proposal from the router's clock (clock.h) when it is submitted,
 * and keeps it when it is sent again. The clock learns each bucket's `reached` before the answers
 * that show it are handed on. A close_req waits for the answers to this netd's appends that it
 * would push behind its position, so that a pipeline keeps its order. */
#pragma once

#include "common/config.h"
#include "netd/routing/call.h"
#include "common/log.h"
#include "netd/routing/clock.h"
#include "proto/shelf.h"

/* Replicas of one bucket that can be asked: all voters, and one that comes or goes. */
#define ROUTER_NODES_MAX 8u

struct router;

struct router_nodes {
    uint32_t count;
    struct router_node {
        uint32_t node;
        bool alive; /* as router_node_state would say it; of this node it means nothing */
        bool near;  /* in this node's zone: it is asked for reads before those that aren't */
    } list[ROUTER_NODES_MAX];
};

struct router_callbacks {
    void *ctx;
    /* There is (another) replica to be followed, or the one that was followed is lost. */
    void (*on_bucket_up)(void *ctx, uint32_t bucket);
    void (*on_bucket_lost)(void *ctx, uint32_t bucket);
    /* Where messages for a bucket's local process are packed, and: they may leave now. Only while
     * router_local_state says that it is up. */
    struct buf *(*outbox)(void *ctx, uint32_t bucket);
    void (*flush)(void *ctx, uint32_t bucket);
    /* Packed messages for a bucket's process on another node. False: they can't leave now, and are
     * dropped. Not called on a single node. */
    bool (*send)(void *ctx, uint32_t node, uint32_t bucket, struct span bytes);
    void (*on_tail)(void *ctx, const struct msg_tail *tail);
    /* From the replica at which a whole bucket is followed (FOLLOW_BUCKET). May be NULL. */
    void (*on_order_tail)(void *ctx, uint32_t bucket, const struct msg_order_tail *tail);
    /* The local process leads the bucket, and has had this hold for too long. May be NULL. */
    void (*on_overdue)(void *ctx, uint32_t bucket, const struct msg_overdue *overdue);
    /* May be NULL. node: whose replica tells it. */
    void (*on_group_news)(void *ctx, uint32_t bucket, uint32_t node,
                          const struct msg_group_news *news);
    /* What its leader was asked to remember may be forgotten. It must not call the router. May be
     * NULL. */
    void (*on_leader_lost)(void *ctx, uint32_t bucket);
    /* Called only after router_begin_positions. */
    struct clock_reading (*read_clocks)(void *ctx);
};

struct router_stats {
    uint64_t shown; /* reads that needed no bucket */
    uint64_t frames, frame_appends, resent, retried;
    uint64_t queued_appends, queued_bytes;
    uint64_t condition_reads; /* conditions that were read after ERR_FAR */
};

/* How long the oldest calls have been queued for a bucket that is busy. */
struct router_waits {
    uint64_t reads_ms, appends_ms;
};

/* processors: of this machine. */
struct router *router_new(const struct config *config, const struct log *log, uint64_t own_boot,
                          uint32_t processors, const struct router_callbacks *callbacks);
void router_free(struct router *router);

/* These nodes hold the bucket now, in place of those of the cluster's birth. This node must be
 * among them while its process is up. Calls that others haven't answered are sent again. */
void router_set_nodes(struct router *router, uint32_t bucket, const struct router_nodes *nodes);

/* The local process of a bucket is there, or was and is lost; its answers. */
void router_local_state(struct router *router, uint32_t bucket, bool up);
void router_on_local(struct router *router, uint32_t bucket, const struct msg *msg);
/* The supervisor's word on a bucket's state. */
void router_bucket_state(struct router *router, uint32_t bucket, enum bucket_state state);

/* Another node has come (back) or gone; messages from a bucket's process there; what is heard of
 * who leads (node + 1; of two the higher term holds). */
void router_node_state(struct router *router, uint32_t node, bool alive);
void router_on_remote(struct router *router, uint32_t node, uint32_t bucket, struct span bytes);
/* That node is there, but what it was asked of this bucket is lost: its process has ended. */
void router_remote_lost(struct router *router, uint32_t node, uint32_t bucket);
void router_hint(struct router *router, uint32_t bucket, uint64_t leader, uint64_t term);
/* The replica on that node is delayed (enum stall), or no longer: it is asked after all others. */
void router_set_slow(struct router *router, uint32_t node, uint32_t bucket, bool is_slow);
/* The bucket's local process hasn't answered a call that should take no time. */
bool router_awaits_local(const struct router *router, uint32_t bucket);
/* A follower of the bucket hears this leader (node + 1) now: its calls aren't sent again. */
void router_confirm_leader(struct router *router, uint32_t bucket, uint64_t leader, uint64_t term);
/* Bytes of an answer have come from that node, but not yet all. */
void router_on_remote_part(struct router *router, uint32_t node, uint32_t bucket);
/* An append might wait for long: no leader is known, or the last appends are still unanswered. */
bool router_is_unsure(const struct router *router, uint32_t bucket);

/* Appends that are submitted from now on get proposals. */
void router_begin_positions(struct router *router);
struct node_clock *router_clock(struct router *router);
/* Some replica says that it leads, here or on a node that is heard. So appends can be stored, and
 * need a time even if most nodes stay unheard. */
void router_on_leading(struct router *router);
/* Until it does, appends aren't sent: their positions would lie in the past. */
bool router_knows_time(struct router *router);
/* This node runs no bucket until it has data. Calls fail at once, unless other nodes serve them. */
void router_await_restore(struct router *router);
/* It still does, and they don't. */
bool router_awaits_restore(const struct router *router);
#define ROUTER_AWAITS_RESTORE                                                                      \
    "this node is empty and waits for a restore or to join; see sierradb status"
/* Above the time, and above all positions that were proposed or learned. */
uint64_t router_next_position(struct router *router);
/* The highest committed position that the bucket has told; 0: none. Whatever
 * is submitted from now on is stored above it. That holds even if the bucket's log is replaced by a
 * shorter one, because the clock has learned the position, and all later proposals are higher.
 *
 * Whoever draws event ids at random asks once, before they are first submitted, and sends the
 * result as `drawn_after` with every copy of them. */
uint64_t router_reached(const struct router *router, uint32_t bucket);
/* The loop time of the last flush or tick. */
uint64_t router_now_ms(const struct router *router);

/* Queues a call whose msg, done and deadline_ms are set; its answer never comes from within. */
void router_submit(struct router *router, uint32_t bucket, struct call *call);
/* What waits for this bucket leaves now, not at the end of the turn: reads, and what is packed. */
void router_hurry(struct router *router, uint32_t bucket);
/* Forgets a call that waits or is in flight; a no-op for one that does neither. */
void router_cancel(struct router *router, struct call *call);
/* partition: may be FOLLOW_BUCKET. */
void router_unfollow(struct router *router, uint32_t bucket, uint32_t partition);
/* False: this netd is new, and may not know all positions yet. That takes 2 s at most, and ends as
 * a lack of room does. */
bool router_clock_is_set(const struct router *router);
/* False: read no more from the client that wants to append to this bucket. Its queue is at its
 * bound, or the clock isn't set. */
bool router_has_room(const struct router *router, uint32_t bucket);
/* Room came back in some bucket's queue since the last time this was asked. */
bool router_take_room_made(struct router *router);
bool router_is_alone(const struct router *router);                      /* there is no other node */
bool router_has_replicas(const struct router *router, uint32_t bucket); /* more than one */
bool router_bucket_is_up(const struct router *router, uint32_t bucket);
bool router_bucket_is_down(const struct router *router, uint32_t bucket);

/* Counts the answers to deletions. */
uint64_t router_erasures(const struct router *router);
/* Where the bucket's next append would go. False: no leader is known, or it can't be reached. */
bool router_find_leader(struct router *router, uint32_t bucket, uint32_t *ret_node);
/* A message that has no answer, to the replica on that node if it is up. */
void router_tell(struct router *router, uint32_t bucket, uint32_t node, const struct msg *msg);
/* Where the bucket's local process shows what is read. Used while router_local_state says that the
 * process is up. */
void router_set_shelf(struct router *router, uint32_t bucket, const struct shelf *shelf);
/* A read that was submitted since the last flush and is answered there, with its answer, which is
 * valid until the next call; the caller hands it to call->done. NULL: there is no further one. The
 * others leave with the flush. now_ns: the monotonic clock at this moment. */
struct call *router_take_shown(struct router *router, uint64_t now_ns, struct msg *ret_reply);
/* Requests of another node for the local process. Appends the answers that its shelf has to
 * `replies`, and returns the other requests: a view of them, or of `rest`. */
struct span router_show_to_node(struct router *router, uint32_t bucket, struct span requests,
                                uint64_t now_ns, struct buf *replies, struct buf *rest);
/* End of a turn: queues into outboxes, outboxes out. now_ns: the monotonic clock; it may have
 * another zero than now_ms. */
void router_flush(struct router *router, uint64_t now_ms, uint64_t now_ns);
/* Appends wait for others that will come at once, for 0.1 ms at most: flush again without sleeping.
 * Never with several buckets. */
bool router_is_gathering(const struct router *router);
/* Ends calls whose deadline has passed. */
void router_tick(struct router *router, uint64_t now_ms);
/* The last flush has left reads of some bucket waiting for those in flight. */
bool router_lacks_credit(const struct router *router);
/* As of the last tick. */
struct router_waits router_get_waits(const struct router *router);
void router_get_stats(const struct router *router, struct router_stats *ret_stats);
