/* Decides whether a frame of appends waits for the clients that were just answered. Otherwise the
 * first of a few busy clients to come back would get a sync for itself, and the others would share
 * the next one. The module is pure.
 *
 * It is used only if all appends go to one bucket. Other buckets' frames would use the time
 * anyway. */
#pragma once

#include <stdint.h>

struct gather {
    uint64_t sent;     /* the appends of the last frame */
    uint64_t expected; /* the appends that the next frame waits for; 0: it leaves at once */
    uint64_t until_ns; /* the end of the wait; 0: it hasn't begun */
    bool waits;        /* The next frame is waiting now. */
    uint32_t vain;     /* the back-off: how many frames skip the wait after one in vain */
    uint32_t at_once;  /* how many further frames will skip it */
};

/* Reports that a whole frame is answered, and that `queued` other appends wait. */
void gather_expect(struct gather *gather, uint64_t queued);
/* Returns true if the next frame should wait for more than `queued` appends. Call it at the end of
 * each turn in which there were replies, or appends are waiting. */
bool gather_waits(struct gather *gather, uint64_t queued, uint64_t now_ns);
