/* Detects a shortage of CPU. The event loop samples /proc/self/schedstat, and compares each sample
 * with the one before.
 *
 * Waking an idle CPU counts as waiting, too. Those waits are either short, on a large and busy
 * machine, or rare, where CPUs sleep deeply. So a shortage needs waits that are both long and a
 * real share of the time. What the bucket does about a shortage shortens the waits, so it ends only
 * at half of these limits. */
#include "bucketd/cpu_wait.h"

#include <fcntl.h>
#include <stdlib.h>
#include <unistd.h>

#define MEAN_WAIT_NS_MIN 80000U
#define WAIT_PERCENT_MIN 6U
/* Samples are at least this many loop iterations and this much time apart, so an idle bucket hardly
 * takes any. */
#define SAMPLE_TURNS 64U
#define SAMPLE_NS    100000000U

void cpu_wait_open(struct cpu_wait *wait)
{
    *wait = (struct cpu_wait){.fd = open("/proc/self/schedstat", O_RDONLY | O_CLOEXEC)};
}

bool cpu_wait_turn(struct cpu_wait *wait, uint64_t now_ns)
{
    if (++wait->turns < SAMPLE_TURNS || now_ns - wait->last.at_ns < SAMPLE_NS || wait->fd < 0)
        return false;
    wait->turns = 0;
    char text[80] = {0}, *rest = text;
    if (pread(wait->fd, text, sizeof text - 1, 0) <= 0)
        return false;
    struct cpu_sample sample = {.at_ns = now_ns};
    (void)strtoull(rest, &rest, 10); /* the time for which it has run */
    sample.waited_ns = strtoull(rest, &rest, 10);
    sample.runs = strtoull(rest, &rest, 10);
    const bool was_short = wait->is_short;
    cpu_wait_on_sample(wait, sample);
    return wait->is_short != was_short;
}

void cpu_wait_on_sample(struct cpu_wait *wait, struct cpu_sample sample)
{
    const uint64_t waited_ns = (sample.waited_ns - wait->last.waited_ns) * (wait->is_short ? 2 : 1);
    wait->is_short = waited_ns >= MEAN_WAIT_NS_MIN * (sample.runs - wait->last.runs) &&
                     waited_ns >= (sample.at_ns - wait->last.at_ns) / 100 * WAIT_PERCENT_MIN;
    wait->last = sample;
}
