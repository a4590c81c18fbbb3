/* See gather.h. */
#include "netd/routing/gather.h"

#include "netd/routing/times.h"

/* With more, some are read while others are synced, and waiting gains nothing. */
#define EXPECTED_MAX 8u
/* Clients that are far away, or think, cost this wait once in so many frames. One less than a power
 * of two. */
#define AT_ONCE_MAX 255u

static void judge(struct gather *gather, bool in_time);

void gather_expect(struct gather *gather, uint64_t queued)
{
    uint64_t expected = gather->sent + queued;
    gather->expected = expected <= EXPECTED_MAX ? expected : 0;
    gather->until_ns = 0;
}

bool gather_waits(struct gather *gather, uint64_t queued, uint64_t now_ns)
{
    bool waited = gather->waits;
    gather->waits = false;
    if (gather->expected == 0)
        return false;
    if (gather->until_ns == 0)
        gather->until_ns = now_ns + GATHER_NS_MAX;
    if (queued == 0)
        return false;
    bool all = queued >= gather->expected, late = now_ns >= gather->until_ns;
    bool waits = !all && !late;
    if (waits && !waited && gather->at_once > 0) {
        gather->at_once--;
        waits = false;
    } else if (!waits && waited) {
        judge(gather, !late);
    }
    if (!waits)
        gather->expected = 0;
    gather->waits = waits;
    return waits;
}

/* Where they don't come in time, this is tried less and less often. The same if this process didn't
 * get the processor back in time: on a busy machine a wait may take some milliseconds. */
static void judge(struct gather *gather, bool in_time)
{
    gather->vain = in_time ? gather->vain / 2 : (gather->vain * 2 + 1) & AT_ONCE_MAX;
    gather->at_once = gather->vain;
}
