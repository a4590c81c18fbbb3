/* Adapts the limit of a frame's bytes. Its duration is modelled as a fixed time, for the disk and
 * the distance, plus a time for its bytes.
 *
 * 1. The fixed time is the duration of the last frame of the minimum size, or of any quicker one.
 * 2. After each frame, the limit is set so that the bytes would take FRAME_MS plus half of the
 *    fixed time.
 * 3. The limit grows to at most four times the last frame's size, and never falls below BYTES_MIN.
 *
 * The limit affects only latency. A frame always takes at least one append. */
#include "netd/routing/window.h"

#include "common/buf.h"
#include "netd/routing/times.h"

#define BYTES_FIRST (64U << 10)
#define BYTES_MIN   (4U << 10)
#define GROWTH_MAX  4U

uint64_t window_bytes(const struct window *window)
{
    return window->bytes != 0 ? window->bytes : BYTES_FIRST;
}

/* A quick frame proves only that a few times as many bytes would be quick enough. */
void window_on_frame(struct window *window, uint64_t bytes, uint64_t took_ms)
{
    if (took_ms < window->fixed_ms || (window->bytes == BYTES_MIN && bytes <= BYTES_MIN))
        window->fixed_ms = took_ms;
    const uint64_t goal_ms = FRAME_MS + window->fixed_ms / 2, bytes_ms = took_ms - window->fixed_ms;
    window->bytes = bytes_ms <= goal_ms / GROWTH_MAX
                        ? max_u64(bytes * GROWTH_MAX, window_bytes(window))
                        : max_u64(bytes * goal_ms / bytes_ms, BYTES_MIN);
}
