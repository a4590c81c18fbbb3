/* One of the two sets in a bucket's table of timers: the waiting schedules, or the retention
 * settings of single streams. A set finds a timer by its stream's 128-bit hash, and the earliest
 * one in a heap. Its undo log has the values that uncommitted entries have replaced, in case they
 * are truncated. */
#pragma once

#include "bucketd/core/log/uncommitted.h"
#include "common/hash_index.h"
#include "common/timers.h"

struct stream_timer {
    /* When the leader next looks at the stream, in nanoseconds: since 1970 for a schedule, and on
     * the monotonic clock of ages.h for a loaded retention setting. */
    struct timer timer;
    struct hash_entry entry; /* The key is the low half of the stream's hash. */
    uint64_t check;          /* the high half of that hash */
};

struct timer_set {
    struct hash_index by_stream;
    struct timers by_time;
    struct uncommitted undo;
};
