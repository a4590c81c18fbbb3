/* A request about consumer groups is a task until it is answered. It may wait for the disk, or for
 * room in the log, and others pass it meanwhile. So it keeps no decision, only events: it is
 * decided anew each time. */
#pragma once

#include "bucketd/core/consumers/consumers.h"

/* A request reads no more, so that it holds up no append. Its answer says to ask again. */
#define LOOKED_MAX 10000u
#define ROUNDS_MAX 8u

struct group_task {
    struct queued_request request;
    struct consumers *consumers;
    const struct msg_group_req *req; /* that of `request` */
    struct key key;
    struct known known;
    /* Of the group that `known` is about: */
    uint32_t token;
    struct buf filter;
    struct group_start start; /* GROUP_AFTER_POSITION */
    uint64_t watermark;       /* of a stream's partition, when `known` was begun */
    uint64_t seen_idx;        /* the commit index then */
    uint64_t held_bytes;      /* its part of the groups' */

    struct buf wishes;      /* struct wish, of the last decision */
    size_t wished;          /* so many of them were read */
    uint32_t rounds;        /* decisions that had wishes */
    bool spent;             /* a filter has taken its time */
    struct lag_count lag;   /* GROUP_INFO */
    struct pager_wait wait; /* for the index pages of its stream */

    bool waits;    /* for the log, or for its first step */
    bool reads;    /* a query runs, or the pager reads for it */
    bool stepping; /* step() is at work, and goes on by itself when the query has ended */
    bool over;     /* it has failed, or its link is gone */
};

static inline bool task_may_read(const struct group_task *task)
{
    return !task->spent && BUF_COUNT(struct known_event, &task->known.events) < LOOKED_MAX &&
           task->known.records.len < task->req->bytes;
}

/* ERR_AGAIN: the task has wishes, or waits. Otherwise it is answered. */
enum err task_decide(struct group_task *task) MUST_CHECK;
