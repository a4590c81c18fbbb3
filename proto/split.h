/* A split gives a running store more buckets. The new buckets (children) are built from the old
 * ones (parents) in the background, and then all nodes switch to them. Pure.
 *
 * 1. Plan. The log of SPLIT_BUCKET decides everything. It commits a plan, which names the nodes of
 *    each child. Gossip spreads the plan, and each supervisor stores it.
 * 2. Copy. Each child is an ordinary Raft group of *staged* replicas, which serve no clients. Only
 *    its first replica, the *divider*, may lead. The divider fetches the parent's committed entries
 *    and appends its share of them (bucketd/core/division.h).
 * 3. Fence. Each log has a *step*, which only rises, and takes no writes while that is odd. A round
 *    begins when SPLIT_BUCKET commits an odd step. The other leaders copy committed steps into
 *    their logs, so only SPLIT_BUCKET can lift a fence, never a timeout.
 * 4. Close. A divider that has committed its parent's log up to the fence reports that step.
 * 5. Decide. If all dividers report the current step, SPLIT_BUCKET commits SPLIT_STEP_SWITCHED, and
 *    the parents stay fenced for good. Otherwise it commits the next even step, and writes resume.
 * 6. Swap. A node that learns of the switch restarts its processes on the children.
 *
 * A plan can be cancelled only at an even step, so a cancel never races with the switch. */
#pragma once

#include "common/placement.h"
#include "proto/messages.h"

#define SPLIT_BUCKET 0U
/* Each parent's log is read once for each of its children. */
#define SPLIT_FACTOR_MAX 8U
/* The last step, which is odd. No other step reaches it. */
#define SPLIT_STEP_SWITCHED  UINT32_MAX
#define SPLIT_REASON_LEN_MAX 300U
/* The reason of a plan that `sierradb cluster buckets --cancel` has ended. */
#define SPLIT_REASON_OPERATOR "the operator has cancelled it"
/* The data directory's folders for the staged replicas, and for the replaced parents. */
#define SPLIT_DIR_NEXT     "next"
#define SPLIT_DIR_PREVIOUS "previous"

/* A plan begins as SPLIT_OPEN, and ends in one of the other two phases. */
enum split_phase { SPLIT_OPEN, SPLIT_CANCELLED, SPLIT_SWITCHED };

enum split_change { SPLIT_PLAN, SPLIT_CANCEL, SPLIT_FENCE, SPLIT_RESUME, SPLIT_SWITCH };

/* The progress of a staged replica. A node's stage is that of its slowest replica. */
enum split_stage {
    STAGE_FAILED, /* the replica can't continue, so the plan is cancelled */
    STAGE_COPYING,
    STAGE_NEAR,  /* the replica is only moments behind its parent */
    STAGE_READY, /* the replica would also restart quickly, and its merges have caught up */
};

/* A file system's space. A size of 0 means that both numbers are unknown. */
struct split_disk {
    uint64_t free_bytes, size_bytes;
};

static inline bool split_is_fenced(uint64_t step)
{
    return step % 2 == 1;
}

/* Orders the states of plans: a higher revision is newer, and 0 means that there is no plan. */
static inline uint64_t split_revision(const struct msg_split_plan *plan)
{
    return (2 * plan->number) + (plan->phase != SPLIT_OPEN);
}

/* netd and the supervisor number the staged replicas after the buckets. */
static inline uint32_t split_slot(const struct msg_split_plan *plan, uint32_t child)
{
    return (uint32_t)plan->parents + child;
}

/* Reads one packed split_plan, whose strings then point into `packed`. Returns false if the plan is
 * malformed or contradicts itself. */
[[nodiscard]] bool split_plan_read(struct span packed, struct msg_split_plan *ret_plan);
/* The checks of split_plan_read. Only a switched plan may lack its nodes. */
bool split_plan_is_valid(const struct msg_split_plan *plan);
/* The nodes of a child, its divider first. */
struct placement split_nodes(const struct msg_split_plan *plan, uint32_t child);
bool split_has_node(const struct msg_split_plan *plan, uint32_t node);
/* Appends a child's nodes to the field `nodes` of a plan. */
void split_add_nodes(struct buf *nodes, const struct placement *child);
/* Whether a store may go from `parents` to `children` buckets. If not, `why` gets the limits. */
bool split_check_count(uint64_t children, uint32_t parents, uint32_t partition_count,
                       struct buf *why);
/* Whether the disk has space for `needed_bytes`, plus a reserve for the parents' appends. If not,
 * `why` gets a message with the sizes. A disk of unknown size passes. */
bool split_check_disk(struct split_disk disk, uint64_t needed_bytes, struct buf *why);
