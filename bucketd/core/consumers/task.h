/* A task is a request about consumer groups that isn't answered yet. A task may wait for the disk
 * or for room in the log, and other tasks pass it meanwhile. It therefore keeps only the events
 * that it has read (`known`), and no decision: it is decided anew each time. A decision that lacks
 * events leaves *wishes* for them. */
#pragma once

#include "bucketd/core/consumers/consumers.h"

/* The most events that one task reads, and the most times that it fetches some, so that it holds up
 * no append. Its answer then says to ask again. */
#define LOOKED_MAX  10000u
#define FETCHES_MAX 8u

struct group_task {
    struct queued_request request;
    struct consumers *consumers;
    const struct msg_group_req *req; /* points into `request` */
    struct key key;
    struct known known;
    /* The token and the filter of the group for which `known` was read. */
    uint32_t token;
    struct buf filter;
    struct group_start start; /* only with GROUP_AFTER_POSITION */
    uint64_t seen_idx;        /* the commit index at that time */
    uint64_t held_bytes;      /* the task's share of consumers->held_bytes */

    struct buf wishes;      /* struct wish: what the last decision needs */
    size_t wished;          /* how many of the wishes were read */
    uint32_t fetches;       /* how many decisions had wishes */
    bool spent;             /* A scan has used up its budget, so the task reads no more. */
    struct lag_count lag;   /* only for GROUP_INFO */
    struct pager_wait wait; /* waits for the index pages of the stream */

    bool waits;    /* The task waits for the log, or for its next step. */
    bool reads;    /* A query runs, or the pager reads for the task. */
    bool stepping; /* step() is running, and goes on by itself when the query has ended. */
    bool over;     /* The task has failed, or its link is gone. */
};

static inline bool task_may_read(const struct group_task *task)
{
    return !task->spent && BUF_COUNT(struct known_event, &task->known.events) < LOOKED_MAX &&
           task->known.records.len < task->req->bytes;
}

/* Returns ERR_AGAIN if the task has wishes, or waits. With any other result, it is answered. */
enum err task_decide(struct group_task *task);
