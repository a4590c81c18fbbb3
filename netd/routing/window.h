/* Limits the bytes of a frame of appends that a link between nodes carries. The module is pure.
 *
 * A frame in flight can't be taken back, and everything else on its links waits behind it. So
 * frames that take long get smaller, and the rest waits in netd. If even the smallest one is slow,
 * that time is due to a disk or a distance, and doesn't count. */
#pragma once

#include <stdint.h>

/* A zeroed struct is the initial state. */
struct window {
    uint64_t bytes;    /* the limit; 0: no frame has been measured yet */
    uint64_t fixed_ms; /* the time that a frame takes, however small it is */
};

uint64_t window_bytes(const struct window *window);
/* Reports that a whole frame was answered. */
void window_on_frame(struct window *window, uint64_t bytes, uint64_t took_ms);
