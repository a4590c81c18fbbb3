/* The limit of frames in flight is either FRAME_LIMIT_LOW, or one frame for each CPU: the high
 * limit. It is chosen by measuring:
 *
 * 1. Time is cut into windows of 50 ms. Each window's mean latency of appends follows from Little's
 *    law: the integral of the open appends over time, divided by the appends that were sent.
 * 2. Every 20th window is a trial of the other limit. The high limit wins it if its latency is at
 *    least 10 % lower than the low one's.
 * 3. A counter goes up with each win, and down with each loss. The high limit is used once it
 *    reaches WINS_MAX, and the low one once it is back at 0, so that noise doesn't flip the choice.
 *
 * The limit affects only speed. A machine with at most two CPUs has no trials. */
#include "netd/routing/frame_limit.h"

#include "common/bytes.h"

/* The last of every WINDOWS windows is the trial, and is compared with the window before it. */
#define WINDOW_NS 50000000ULL
#define WINDOWS   20U
/* Fewer appends in a window prove nothing. */
#define APPENDS_MIN 50U
#define WIN_PERCENT 90U
#define WINS_MAX    3U

static void end_window(struct frame_limit *limit);
static void judge_trial(struct frame_limit *limit);

void frame_limit_init(struct frame_limit *limit, uint32_t processors)
{
    *limit = (struct frame_limit){.frames = (uint32_t)min_u64(processors, FRAME_LIMIT_LOW),
                                  .processors = processors};
}

void frame_limit_turn(struct frame_limit *limit, uint64_t open, uint64_t sent, uint64_t now_ns)
{
    if (limit->processors <= FRAME_LIMIT_LOW)
        return;
    limit->current.ns += limit->last_open * min_u64(now_ns - limit->last_ns, WINDOW_NS);
    limit->current.appends += sent - limit->last_sent;
    limit->last_ns = now_ns;
    limit->last_open = open;
    limit->last_sent = sent;
    if (now_ns < limit->window_ends_ns)
        return;
    limit->window_ends_ns = now_ns + WINDOW_NS;
    end_window(limit);
}

static void end_window(struct frame_limit *limit)
{
    if (limit->window == WINDOWS - 1)
        judge_trial(limit);
    limit->before = limit->current;
    limit->current = (struct latency_sum){0};
    limit->window = (limit->window + 1) % WINDOWS;
    const bool is_trial = limit->window == WINDOWS - 1;
    limit->frames = limit->is_high != is_trial ? limit->processors : FRAME_LIMIT_LOW;
}

static void judge_trial(struct frame_limit *limit)
{
    const struct latency_sum high = limit->is_high ? limit->before : limit->current;
    const struct latency_sum low = limit->is_high ? limit->current : limit->before;
    if (high.appends < APPENDS_MIN || low.appends < APPENDS_MIN)
        return;
    if (100 * (high.ns / high.appends) <= WIN_PERCENT * (low.ns / low.appends))
        limit->wins += limit->wins < WINS_MAX;
    else
        limit->wins -= limit->wins > 0;
    if (limit->wins == 0 || limit->wins == WINS_MAX)
        limit->is_high = limit->wins > 0;
}
