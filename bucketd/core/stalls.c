/* A disk is slow from its first slow wait on, until it has been quick for a while. An idle disk
 * proves nothing, so that takes a flush. */
#include "bucketd/core/stalls.h"

#include "bucketd/core/env.h"
#include "common/limits.h"

/* So many limits without a slow wait. */
#define RECOVERY_LIMITS 5U

static void note_slow(struct stalls *stalls, uint64_t now_ns)
{
    stalls->stall = STALL_SLOW_DISK;
    stalls->slow_ns = now_ns;
    stalls->was_quick = false;
}

void stalls_on_flush(struct stalls *stalls, uint64_t took_ns, uint64_t now_ns)
{
    if (took_ns >= stalls->limit_ns)
        note_slow(stalls, now_ns);
    else
        stalls->was_quick = true;
}

uint64_t stalls_turn(struct stalls *stalls, uint64_t awaited_ns, uint64_t now_ns)
{
    const uint64_t overdue_ns = awaited_ns != 0 ? awaited_ns + stalls->limit_ns : UINT64_MAX;
    stalls->is_overdue = now_ns >= overdue_ns;
    if (stalls->is_overdue) {
        const uint64_t stalled_ns = awaited_ns + DISK_STALLED_MS * NS_PER_MS;
        note_slow(stalls, now_ns);
        if (now_ns < stalled_ns)
            return stalled_ns;
        stalls->stall = STALL_DISK;
        return UINT64_MAX;
    }
    if (stalls->stall == STALL_NONE)
        return overdue_ns;
    const uint64_t recovered_ns = stalls->slow_ns + RECOVERY_LIMITS * stalls->limit_ns;
    stalls->stall = stalls->was_quick && now_ns >= recovered_ns ? STALL_NONE : STALL_SLOW_DISK;
    return now_ns < recovered_ns ? min_u64(recovered_ns, overdue_ns) : overdue_ns;
}
