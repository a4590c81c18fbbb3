/* A bucket's roles in a split, which builds more buckets (children) from the present ones (parents)
 * while the store runs. proto/split.h has the protocol and its terms, and netd coordinates it.
 *
 *   steps.c    A parent's leader copies committed steps into its log. The leader of SPLIT_BUCKET
 *              also takes the coordinator's changes, and its replicas tell netd what is committed.
 *   source.c   Any replica of a parent reads its committed entries for a divider.
 *   divider.c  A child's leader fetches those entries, and appends its share of them (share.h).
 *   stage.c    Each staged replica tells netd how far it is, and prepares for a quick restart.
 *
 * raft/ does the rest: it takes no appends while the log is fenced or staged, and lets only the
 * divider lead a staged group. */
#pragma once

#include "bucketd/core/events/events.h"
#include "bucketd/core/groups/ledger.h"
#include "bucketd/core/log/history.h"
#include "proto/split.h"

/* A parent's read of its log for one child. The struct is kept, since the child's next request goes
 * on at the same place. */
struct source_read {
    struct history_read read;
    struct split *split;
    bool is_running;
    uint32_t link, child, children;
    struct msg_split_entries_reply reply; /* prepared at the request; the read adds the entries */
};

enum divider_state {
    DIVIDER_RESTS,   /* waits until due_ns, and then requests entries */
    DIVIDER_ASKS,    /* waits for netd's reply, and asks again at due_ns */
    DIVIDER_APPENDS, /* some of the reply's entries wait until the log can take them */
};

/* The divider's state is valid only in the Raft term `term`. */
struct divider {
    uint64_t term;
    struct share *share;
    enum divider_state state;
    uint64_t due_ns, req_id;
    uint64_t copied_idx; /* the parent's last entry that was copied or skipped */
    /* The last reply; `entries` is the uncopied rest of `bytes`. */
    struct msg_split_entries_reply reply;
    struct buf bytes;
    uint64_t asked_ns, used_ns; /* when the last step began; the thread's CPU time at its end */
    struct chase chase;
    uint32_t failed_reads; /* consecutive failures to read the parent's log */
    uint64_t caught_up_ns; /* when it last had all committed entries; 0: never */
    /* The parent's last fence that the copy has reached, and the child's entry that completes the
     * copy up to that fence. */
    uint64_t closing_step, closing_idx;
};

/* The bucket sets the fields up to `staged_plan`; the others begin as zero. */
struct split {
    struct events *events;
    struct ledger *ledger;
    void *ctx;
    void (*on_damage)(void *ctx, uint64_t segment);
    void (*on_unfenced)(void *ctx); /* the leader's log takes appends again */
    uint64_t staged_plan;           /* the plan's number if this replica is staged, or else 0 */

    uint32_t netd_link;          /* 0: there is none */
    struct msg_split_step heard; /* the last step from netd */
    uint32_t told_step;          /* SPLIT_BUCKET: the committed step that netd knows */
    struct source_read *sources[SPLIT_FACTOR_MAX]; /* one for each child; NULL until it asks */
    struct divider divider;
    const char *failure;            /* why this staged replica can't go on; NULL: it can */
    struct msg_split_progress told; /* the progress that netd knows */
    bool has_told;
    /* The wait for merges (stage.c). Its fields are 0 until the copy is complete. */
    uint64_t awaited_end, awaited_count; /* the segments that merges are to cover */
    uint64_t first_pass;                 /* how many passes of compaction had begun before */
    bool has_merged;                     /* The wait is over. */
};

/* Whether the event loop must call these files. Without a split, this test is their only cost. */
static inline bool split_has_work(const struct split *split)
{
    return split->heard.step != 0 || split->staged_plan != 0 ||
           split->ledger->committed.records.plan.len > 0;
}

/* --- steps.c --- */
void steps_on_request(struct split *split, uint32_t link, const struct msg_split_req *req);
/* Copies netd's step into the log. Call it before raft's turn, which then sends the new entry. */
void steps_follow(struct split *split);
/* Tells netd the committed plan and step. Call it after raft's turn, which may commit them. */
void steps_tell(struct split *split);

/* --- source.c --- */
void source_on_request(struct split *split, uint32_t link, const struct msg_split_entries_req *req);
void source_release(struct split *split);

/* --- divider.c --- */
/* Takes a split_entries_reply or a fail_reply. */
void divider_on_reply(struct split *split, const struct msg *msg);
/* Returns when it wants to be called next. */
uint64_t divider_turn(struct split *split, uint64_t now_ns);
/* Returns the step of the last fence that the copy has reached, if the child has committed
 * everything up to it, or else 0. */
uint64_t divider_closed_step(const struct split *split);
void divider_release(struct divider *divider);

/* --- stage.c --- */
struct stage_merges {
    uint64_t covered; /* no segment below this one waits for a merge; UINT64_MAX: none is due */
    bool are_behind;  /* Merges have a large and lasting backlog (merges/pace.h). */
};
/* Ends a staged replica's turn. Returns when it wants to be called next. */
uint64_t stage_turn(struct split *split, uint64_t now_ns, struct stage_merges merges);
