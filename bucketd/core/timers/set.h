/* One kind of timers in the table (table.h), indexed by stream and by time. */
#pragma once

#include "bucketd/core/log/uncommitted.h"
#include "common/hash_index.h"
#include "common/timers.h"

struct stream_timer {
    struct timer timer;      /* The leader looks at the stream then, in nanoseconds since 1970. */
    struct hash_entry entry; /* The key is the low half of the stream's hash. */
    uint64_t check;          /* This is the high half. */
};

struct timer_set {
    struct hash_index by_stream;
    struct timers by_time;
    struct uncommitted undo;
};
