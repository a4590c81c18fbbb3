/* netd's parts in a split, which builds more buckets (children) from the present ones (parents)
 * while the store runs. proto/split.h has the protocol and its terms. Each fence is an attempt to
 * switch.
 *
 *   split.c           Keeps the newest plan and step, and passes them between bucket 0's replica,
 *                     the other nodes, the supervisor and the local buckets.
 *   split_staged.c    Connects the local staged replicas with their peers and their parents.
 *   split_rounds.c    The coordinator, which runs where bucket 0 has its leader.
 *   split_requests.c  The operator's command.
 *
 * netd stores nothing, and all that it knows here only ever rises. So any message may be lost,
 * repeated or late, and a new netd or coordinator goes on from what it hears. */
#pragma once

#include "netd/routing/call.h"
#include "proto/split.h"

struct cluster;
struct cluster_view;

/* A plan, and the bytes that its strings point into. Without bytes, `plan` is all zero. */
struct kept_plan {
    struct buf packed;
    struct msg_split_plan plan;
};

/* A child of the stored plan, as far as this node has to do with it. */
struct staged {
    /* A divider's request for entries. The field is first, so that its callback can cast it to the
     * struct. */
    struct call call;
    struct cluster *cluster;
    uint32_t child;
    bool is_here, divides;
    bool has_told; /* the replica's process is linked, and has said that it belongs to this plan */
    uint64_t req_id; /* the divider's own, while the call is under way; else 0 */
    uint64_t stage, permille, closed_step;
    struct msg_split_step told; /* the step last sent to its process */
};

/* A node's last gossip about the split. */
struct split_word {
    struct rec_split_node said; /* the record without its strings */
    struct buf failure, awaits_file;
};

/* A change for the leader of SPLIT_BUCKET. */
struct split_call {
    struct call call; /* first, so that its callback can cast it to the struct */
    struct cluster *cluster;
    struct buf plan;
    bool is_running;
};

struct split {
    struct kept_plan newest; /* the newest plan that this node has heard of */
    struct kept_plan stored; /* the plan that the supervisor has stored */
    bool has_switched, has_leftovers, awaits_archive;
    struct buf awaits_file;
    uint64_t parent_generation;
    /* Why the supervisor or a staged replica has failed; it lasts as long as the plan. */
    struct buf failure;
    uint64_t step;
    uint64_t step_ms; /* when that step was first heard */
    /* The highest odd step that still stops this node, or 0, and when it began to. */
    uint64_t fence, fence_ms;
    bool is_stuck; /* the fence has outlasted any round */
    uint64_t failed_rounds;
    uint32_t late_node;     /* the node that was late in the last failed round */
    uint64_t sent_revision; /* the revision of the plan in the gossip, or 0 */
    uint64_t offer_ms;      /* when the supervisor is given the newest plan again */

    struct staged *staged;    /* indexed by child; NULL unless an open plan is stored */
    struct split_word *words; /* indexed by node; NULL until a plan is heard of */
    struct buf gossip, report;

    struct split_call round;
    struct split_call command;
    struct msg_change_req request; /* the operator's; its req_id is 0 if there is none */
    uint64_t request_ms;           /* when it arrived */
};

/* The combined progress of the open plan's nodes. */
struct split_tally {
    enum split_stage stage;
    uint64_t permille;
    uint32_t open_node; /* a node whose divider hasn't reported the current step, or VIEW_NONE */
    uint32_t last_node; /* one of the nodes that are furthest behind */
};

/* --- split.c --- */
/* Takes the supervisor's word on what it has stored. */
void split_on_stored(struct cluster *cluster, const struct msg_split_stored *stored);
/* Takes a split_plan or split_step from the local replica of SPLIT_BUCKET. */
void split_on_committed(struct cluster *cluster, const struct msg *msg);
/* A local bucket's process is new, and knows no step. */
void split_on_local(struct cluster *cluster, uint32_t bucket);
void split_on_gossip(struct cluster *cluster, uint32_t node, struct span records);
/* Is called for a peer's hello that was refused, since it may tell of a missed switch. */
void split_on_refused(void *ctx, const struct msg_peer_hello *hello);
/* Tells the other nodes what has changed, and lets the coordinator act. */
void split_update(struct cluster *cluster);
void split_tick(struct cluster *cluster, uint64_t now_ms);
/* Whether the node's staged children or replaced parents may still hold erased content. */
bool split_may_have_copies(const struct cluster *cluster, uint32_t node);

/* --- split_staged.c --- */
/* Call these after an open plan was stored, and before any other takes its place. */
void staged_begin(struct cluster *cluster);
void staged_end(struct cluster *cluster);
/* The link to a staged replica is new, or lost. `slot` is above all buckets (split_slot). */
void staged_on_local(struct cluster *cluster, uint32_t slot);
void staged_on_local_message(struct cluster *cluster, uint32_t slot, const struct msg *msg);
/* Takes another node's message whose address is above all buckets, and so a staged replica's. */
void staged_on_item(struct cluster *cluster, uint32_t address, const struct msg_relay *relay);
/* Adds what the staged replicas contribute to this node's gossip. */
void staged_describe(const struct cluster *cluster, struct rec_split_node *own);
void staged_tell_step(struct cluster *cluster, bool is_near);

/* --- split_rounds.c --- */
/* Call it only while the newest plan is open. */
struct split_tally rounds_tally(const struct cluster *cluster);
void rounds_coordinate(struct cluster *cluster, const struct split_tally *tally);
/* Whether another node that is reachable has yet to store the newest state of the plan. */
bool rounds_some_peer_lags(const struct cluster *cluster);
/* Returns a report_split record, or nothing without a plan, and adds a note while one is open. The
 * result is valid until the next call. */
struct span rounds_report(struct cluster *cluster, struct buf *notes);
/* Adds a note while the archive has a generation that a split has left behind. */
void rounds_note_generation(const struct cluster_view *view, struct buf *notes);
void rounds_submit(struct split_call *call, enum split_change change,
                   const struct msg_split_plan *plan, uint64_t timeout_ms);

/* --- split_requests.c --- */
/* Takes NODE_BUCKETS or NODE_CANCEL_BUCKETS. The supervisor gets its answer now or later. */
void split_on_request(struct cluster *cluster, const struct msg_change_req *request);
/* Call it at each tick, since a request may have to wait for a leader or a note. */
void split_retry_request(struct cluster *cluster);
