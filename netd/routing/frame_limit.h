/* Decides how many frames of appends may be in flight to all buckets together. The module is pure.
 *
 * A frame costs a sync, and about as much CPU time as 20 appends. A low limit makes frames larger,
 * which wins where the disk or the CPUs do one thing at a time. A high one wins on a large machine
 * whose disk syncs several files at once. So the limit is 2, unless one frame for each CPU proves
 * to give appends a lower latency. The limit that isn't in use gets a short trial each second. */
#pragma once

#include <stdint.h>

#define FRAME_LIMIT_LOW 2U

/* The sum of the appends' latencies is the integral of their number over time (Little's law). */
struct latency_sum {
    uint64_t ns, appends;
};

struct frame_limit {
    uint32_t frames; /* the current limit */
    uint32_t processors;
    bool is_high;  /* The high limit is in use, outside of trials. */
    uint32_t wins; /* the high limit's recent wins, less its losses */
    uint32_t window;
    uint64_t window_ends_ns;
    struct latency_sum before, current;
    uint64_t last_ns, last_open, last_sent; /* the arguments of the last turn */
};

void frame_limit_init(struct frame_limit *limit, uint32_t processors);
/* `open` is the number of appends that are queued or in flight, and `sent` the number of all that
 * were ever sent. */
void frame_limit_turn(struct frame_limit *limit, uint64_t open, uint64_t sent, uint64_t now_ns);
