/* How long requests may be queued, by how long their clients wait for them. Pure.
 *
 * Clients have timeouts of their own, which netd isn't told. If the queue is longer than those,
 * each request leaves just before its client gives up, and nobody gets a reply. So where many give
 * up, requests are refused sooner, and that limit recovers slowly.
 *
 * A read in flight can't be dropped when its client gives up. So fewer are sent while they take
 * long.
 */
#pragma once

#include <stdbool.h>
#include <stdint.h>

/* Zeroed at first. */
struct impatience {
    uint64_t wait_ms_max; /* in the queue; 0: no limit */
    unsigned shift;       /* the limits of reads in flight are halved so often */
    /* Since the last judgement: */
    uint32_t answered, given_up;
    uint64_t took_ms, waited_ms; /* sums: in flight until the answer; in all until given up */
    uint64_t judge_ms;
};

static inline void impatience_on_answer(struct impatience *impatience, uint64_t took_ms)
{
    impatience->answered++;
    impatience->took_ms += took_ms;
}

static inline bool impatience_allows(const struct impatience *impatience, uint64_t waited_ms)
{
    return impatience->wait_ms_max == 0 || waited_ms < impatience->wait_ms_max;
}

/* A request is cancelled while others are queued. */
void impatience_on_given_up(struct impatience *impatience, uint64_t waited_ms);
/* is_queued: requests wait for their turn. */
void impatience_tick(struct impatience *impatience, bool is_queued, uint64_t now_ms);
