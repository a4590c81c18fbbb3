/* Four times a second, impatience_tick adapts two limits to what has happened since its last run:
 *
 * 1. The longest wait in the queue. If several clients have given up, and more than a quarter as
 *    many as were answered, it becomes a third of the time that they waited. Otherwise it grows
 *    slowly, and is lifted when it reaches WAIT_MS_MAX.
 * 2. The number of reads in flight, which the caller shifts right by `shift`. It is halved while
 *    requests are queued and replies take too long, down to a sixteenth. It doubles again when the
 *    queue is gone, or replies are quick. */
#include "netd/routing/impatience.h"

#include "common/buf.h"
#include "netd/routing/times.h"

#define SHIFT_MAX 4U
/* The longest wait grows by 1/128 at each tick, so it doubles in about 20 s. */
#define GROWTH_PART 128U

static bool impatience_allows(const struct impatience *impatience, uint64_t waited_ms)
{
    return impatience->wait_ms_max == 0 || waited_ms < impatience->wait_ms_max;
}

enum wait_verdict impatience_judge(const struct impatience *impatience, uint64_t waited_ms,
                                   uint64_t left_ms)
{
    if (waited_ms >= left_ms)
        return WAIT_TOOK_HALF;
    return impatience_allows(impatience, waited_ms) ? WAIT_GOES_ON : WAIT_OUTLASTS_CLIENTS;
}

void impatience_on_given_up(struct impatience *impatience, uint64_t waited_ms)
{
    if (waited_ms < GIVE_UP_MS_MIN)
        return;
    impatience->given_up++;
    impatience->waited_ms += waited_ms;
}

void impatience_tick(struct impatience *impatience, bool is_queued, uint64_t now_ms)
{
    if (now_ms < impatience->judge_ms)
        return;
    const uint64_t took_ms = impatience->took_ms / max_u64(impatience->answered, 1);
    uint64_t wait_ms = impatience->wait_ms_max;
    unsigned shift = impatience->shift;
    if (impatience->given_up > 1 && impatience->given_up > impatience->answered / 4)
        wait_ms = max_u64(impatience->waited_ms / impatience->given_up / 3, WAIT_MS_MIN);
    else if (wait_ms != 0)
        wait_ms += wait_ms / GROWTH_PART + 1;
    const uint64_t flight_ms_max = wait_ms != 0 ? min_u64(wait_ms, FLIGHT_MS_MAX) : FLIGHT_MS_MAX;
    if (is_queued && took_ms > flight_ms_max)
        shift += shift < SHIFT_MAX;
    else if (!is_queued || (impatience->answered > 0 && took_ms < flight_ms_max / 4))
        shift -= shift > 0;
    *impatience = (struct impatience){.wait_ms_max = wait_ms < WAIT_MS_MAX ? wait_ms : 0,
                                      .shift = shift,
                                      .judge_ms = now_ms + JUDGE_INTERVAL_MS};
}
