/* The supervisor's decisions about a split (proto/split.h). The functions are pure; split.c and
 * swap.c act on their results. The children's staged replicas are built in DIR/next, and the *swap*
 * after the switch moves the parents to DIR/previous.
 *
 * meta.json records DIR/next and DIR/previous before either is created, and forgets it only after
 * it is durably gone. So the file alone says what each directory holds, and the node never deletes
 * a directory of that name that somebody else has made.
 *
 * One write of meta.json switches the node. The directories follow at the next start, before any
 * process runs, so a swap that was interrupted takes the same path as any other. */
#pragma once

#include "common/config.h"
#include "proto/split.h"

/* The state of splits, as meta.json records it. */
struct split_state {
    struct msg_split_plan plan; /* the newest plan; all zero: none */
    uint64_t next_generation;   /* the generation in DIR/next, or GENERATION_NONE */
    uint64_t parent_generation; /* the one before the last switch; GENERATION_NONE: unknown */
    bool has_previous;          /* DIR/previous holds parents, or is about to */
    bool is_swapping;           /* DIR/buckets may still hold the parents */
};

static inline bool split_has_plan(const struct split_state *state)
{
    return state->plan.children != 0;
}

static inline bool split_is_open(const struct split_state *state)
{
    return split_has_plan(state) && state->plan.phase == SPLIT_OPEN;
}

/* Whether the plan is open, and DIR/next is recorded for it. */
bool split_is_staged(const struct split_state *state);
/* Whether files of cancelled children or of replaced parents may remain. */
bool split_has_leftovers(const struct split_state *state);
/* Writes the children that the plan gives to this node, and returns their number. */
unsigned split_own_children(const struct msg_split_plan *plan, uint32_t node,
                            uint32_t ret_children[static BUCKET_COUNT_MAX]);

/* --- A plan arrives --- */

/* The store that the node's processes run on. */
struct split_store {
    uint64_t generation; /* GENERATION_NONE: the node has joined, and hasn't learned it yet */
    uint32_t bucket_count, partition_count;
};

enum split_verdict {
    VERDICT_IGNORE,
    VERDICT_STORE,  /* the plan replaces the stored one, and the buckets stay */
    VERDICT_SWITCH, /* the children replace the buckets */
};

enum split_verdict split_judge(const struct split_state *state, const struct split_store *store,
                               const struct msg_split_plan *plan);
/* The generation of the store that has this plan as its newest. */
uint64_t split_generation_after(const struct msg_split_plan *plan);

/* --- The work while the node runs --- */

struct split_facts {
    bool is_saved;       /* meta.json on the disk has the present state */
    bool is_busy;        /* staged processes exist, or a directory is being removed */
    bool has_failed;     /* the node can't carry out the open plan */
    bool has_children;   /* the open plan places children on this node */
    bool children_serve; /* all buckets have leaders, and this node's replicas have opened intact */
};

enum split_chore {
    CHORE_NONE,
    CHORE_REMOVE_NEXT,
    CHORE_REMOVE_PREVIOUS,
    CHORE_RECORD_NEXT, /* check that the node can do its part, and record DIR/next for the plan */
    CHORE_START,       /* create DIR/next, and start the staged replicas */
};

enum split_chore split_next_chore(const struct split_state *state, const struct split_facts *facts);

/* --- The swap --- */

/* The directories that exist, which show how far the swap has come. */
struct swap_dirs {
    bool has_buckets;  /* DIR/buckets */
    bool has_retired;  /* DIR/previous/GENERATION, named after the store's new generation */
    bool has_children; /* DIR/next/buckets */
};

/* Each step is one atomic change of the directories, which is durable before the next begins. */
enum swap_step {
    SWAP_DONE,
    SWAP_MAKE_BUCKETS, /* a node without parents gets an empty directory to retire */
    SWAP_RETIRE,       /* DIR/buckets becomes DIR/previous/GENERATION */
    SWAP_PROMOTE,      /* DIR/next/buckets becomes DIR/buckets */
};

/* `generation` is the store's, as meta.json has it. */
enum swap_step swap_next_step(const struct split_state *state, uint64_t generation,
                              struct swap_dirs dirs);
