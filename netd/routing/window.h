/* How many bytes a frame of appends may have, where a link carries it. Pure.
 *
 * A frame in flight can't be taken back, and all else on its links waits behind it. So frames that
 * take long get smaller, and the rest waits in netd. If even the smallest one is slow, the time is
 * that of a disk or a distance, and doesn't count. */
#pragma once

#include <stdint.h>

/* Zeroed at first. */
struct window {
    uint64_t bytes;    /* 0: no frame has told anything yet */
    uint64_t fixed_ms; /* what a frame takes, however small it is */
};

uint64_t window_bytes(const struct window *window);
/* All of a frame was answered. */
void window_on_frame(struct window *window, uint64_t bytes, uint64_t took_ms);
