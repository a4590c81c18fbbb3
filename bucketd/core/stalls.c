/* Judges a replica's disk by the rules of stalls.h. */
#include "bucketd/core/stalls.h"

#include "bucketd/core/env.h"
#include "common/limits.h"

#define RECOVERY_LIMITS 5U

void stalls_on_flush(struct stalls *stalls, uint64_t took_ns, uint64_t now_ns)
{
    stalls->needs_flush = took_ns >= stalls->limit_ns;
    if (!stalls->needs_flush)
        return;
    stalls->stall = STALL_SLOW_DISK;
    stalls->slow_ns = now_ns;
}

static uint64_t after(uint64_t since_ns, uint64_t ns)
{
    return since_ns != 0 ? since_ns + ns : UINT64_MAX;
}

uint64_t stalls_turn(struct stalls *stalls, uint64_t awaited_ns, uint64_t reading_ns,
                     uint64_t now_ns)
{
    const uint64_t log_due_ns = after(awaited_ns, stalls->limit_ns);
    const uint64_t read_due_ns =
        after(reading_ns, max_u64(stalls->limit_ns, READ_SLOW_MS_MIN * NS_PER_MS));
    const uint64_t overdue_ns = min_u64(log_due_ns, read_due_ns);
    stalls->is_overdue = now_ns >= log_due_ns;
    stalls->read_hangs = now_ns >= read_due_ns;
    if (now_ns >= overdue_ns) {
        const uint64_t stalled_ns = min_u64(after(awaited_ns, DISK_STALLED_MS * NS_PER_MS),
                                            after(reading_ns, DISK_STALLED_MS * NS_PER_MS));
        stalls->stall = now_ns < stalled_ns ? STALL_SLOW_DISK : STALL_DISK;
        stalls->slow_ns = now_ns;
        stalls->needs_flush |= stalls->is_overdue;
        return now_ns < stalled_ns ? stalled_ns : UINT64_MAX;
    }
    if (stalls->stall == STALL_NONE)
        return overdue_ns;
    const uint64_t recovered_ns = stalls->slow_ns + RECOVERY_LIMITS * stalls->limit_ns;
    stalls->stall = !stalls->needs_flush && now_ns >= recovered_ns ? STALL_NONE : STALL_SLOW_DISK;
    return now_ns < recovered_ns ? min_u64(recovered_ns, overdue_ns) : overdue_ns;
}
