/* Tells whether this process is short of CPU, from how long the kernel has kept its main thread
 * waiting to run. That includes the time for which a cgroup's quota has throttled it. */
#pragma once

#include <stdint.h>

/* A sample has the totals of /proc/self/schedstat at one time. */
struct cpu_sample {
    uint64_t at_ns, waited_ns, runs;
};

struct cpu_wait {
    int fd;         /* /proc/self/schedstat; if it couldn't be opened, `is_short` stays false */
    unsigned turns; /* event-loop iterations since the last sample */
    struct cpu_sample last;
    bool is_short;
};

/* Call this before the process enters its sandbox. The file stays open until the process ends. */
void cpu_wait_open(struct cpu_wait *wait);
/* Call this in each turn of the loop. Returns true if `is_short` has changed. */
bool cpu_wait_turn(struct cpu_wait *wait, uint64_t now_ns);
/* Updates `is_short`. */
void cpu_wait_on_sample(struct cpu_wait *wait, struct cpu_sample sample);
