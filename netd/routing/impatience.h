/* Load shedding: how long a request may be queued. The router's calls, ordered reads and
 * transactions share this policy. The module is pure.
 *
 * The oldest request is served first. In a queue that is longer than the deadlines, each one would
 * leave just before its deadline, take its share of the disk or the link, and then expire. So a
 * request is refused when half its time has gone by in the queue.
 *
 * Clients have timeouts of their own, which netd isn't told. If the queue is longer than those,
 * each request leaves just before its client gives up, and nobody gets a reply. So where many give
 * up, requests are refused sooner, and that limit recovers slowly.
 *
 * A read in flight can't be dropped when its client gives up. So fewer are sent while they take
 * long. */
#pragma once

#include <stdint.h>

/* A zeroed struct is the initial state. */
struct impatience {
    uint64_t wait_ms_max; /* the longest wait in the queue; 0: no limit */
    unsigned shift;       /* The limits of reads in flight are halved this many times. */
    /* The next four fields count since the last adjustment. */
    uint32_t answered, given_up;
    uint64_t took_ms, waited_ms; /* sums of the times in flight, and until clients gave up */
    uint64_t judge_ms;           /* the time of the next adjustment */
};

static inline void impatience_on_answer(struct impatience *impatience, uint64_t took_ms)
{
    impatience->answered++;
    impatience->took_ms += took_ms;
}

enum wait_verdict {
    WAIT_GOES_ON,
    WAIT_OUTLASTS_CLIENTS, /* Many clients have given up after a shorter time. */
    WAIT_TOOK_HALF,        /* Half of the time until its deadline has passed. */
};

#define WAIT_NO_DEADLINE UINT64_MAX

/* Judges a queued request, whose deadline is in left_ms. */
enum wait_verdict impatience_judge(const struct impatience *impatience, uint64_t waited_ms,
                                   uint64_t left_ms);
/* Reports that a request was cancelled while others were queued. */
void impatience_on_given_up(struct impatience *impatience, uint64_t waited_ms);
/* Adjusts the limits. is_queued says that requests wait for their turn. */
void impatience_tick(struct impatience *impatience, bool is_queued, uint64_t now_ms);
