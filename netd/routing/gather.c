/* The router asks gather_waits at the end of each event-loop iteration whether a frame should wait.
 *
 * 1. When a frame is answered, as many appends are expected as it had, plus those already queued.
 * 2. The next frame leaves once that many are queued, or GATHER_NS_MAX has passed.
 * 3. A wait that timed out was in vain. The next 1, 3, 7, … up to 255 frames then leave at once,
 *    and each successful wait halves that number.
 *
 * So no append is delayed by more than GATHER_NS_MAX on purpose, and slow clients cost that
 * rarely. */
#include "netd/routing/gather.h"

#include "netd/routing/times.h"

/* No frame waits for more appends than this. With more clients, some are read while others are
 * synced, and waiting gains nothing. */
#define EXPECTED_MAX 8u
/* Distant or slow clients cost a wait once in this many frames. The number must be one less than a
 * power of two. */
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

/* Step 3. A wait also counts as in vain if this process didn't get the CPU back in time: on a busy
 * machine, that may take milliseconds. */
static void judge(struct gather *gather, bool in_time)
{
    gather->vain = in_time ? gather->vain / 2 : (gather->vain * 2 + 1) & AT_ONCE_MAX;
    gather->at_once = gather->vain;
}
