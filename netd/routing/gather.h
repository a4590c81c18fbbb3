/* Whether a frame of appends waits for those who were just answered. Of a few busy clients the
 * first one to come back would get a sync for itself, and the others would share the next one.
 * Pure.
 *
 * Used only where all appends go to one bucket: other buckets' frames would use the time anyway. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

struct gather {
    uint64_t sent;     /* appends of the last frame */
    uint64_t expected; /* so many will soon be there for the next one; 0: it leaves at once */
    uint64_t until_ns; /* 0: nobody has asked since the answers came */
    bool waits;        /* the next frame does, at the moment */
    uint32_t vain;     /* so many frames left at once after the last time that was in vain */
    uint32_t at_once;  /* so many will */
};

/* All appends of a frame are answered, and so many others wait. */
void gather_expect(struct gather *gather, uint64_t queued);
/* Whether the next frame waits for more than these. Asked at the end of each turn in which there
 * were answers, or appends are waiting. */
bool gather_waits(struct gather *gather, uint64_t queued, uint64_t now_ns);
