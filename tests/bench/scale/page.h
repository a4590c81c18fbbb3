/* The memory that one cluster of tests/bench/scale shares with its clients and the benchmark. All
 * fields are 64 bits wide, and FIELDS in cluster.py names them in the same order. */
#pragma once

#include <fcntl.h>
#include <stdatomic.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>

/* Latencies in microseconds are counted in steps of 1/16 of a doubling. */
#define LATENCY_STEPS_PER_DOUBLING 16
#define LATENCY_STEPS              640

enum work { WORK_APPEND, WORK_CYCLE, WORK_TRANSFER, WORK_TRICKLE };

struct page {
    /* The benchmark sets these. From a slow_from_ns that isn't 0, clocks run `slow` times slower.
     * wall_ahead_ns is the wall clock's lead over the monotonic one, and sync_ns the least time of
     * a sync. `work` is what the writers do. */
    _Atomic uint64_t slow_from_ns, slow, wall_ahead_ns, sync_ns, work;
    /* The clients count the writers' operations and their latencies, the errors, and the events
     * that subscribers and consumers have got. */
    _Atomic uint64_t done, errors, pushed, consumed;
    /* The nodes count their syncs, and their writes to other nodes with the bytes in them. */
    _Atomic uint64_t syncs, frames, bytes;
    _Atomic uint64_t latencies[LATENCY_STEPS];
};

static inline struct page *page_map(void)
{
    const char *path = getenv("SCALE_PAGE");
    const int fd = path != NULL ? open(path, O_RDWR | O_CLOEXEC) : -1;
    struct page *page = mmap(NULL, sizeof *page, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
    if (page == MAP_FAILED)
        abort();
    close(fd);
    return page;
}
