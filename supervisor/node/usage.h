/* What a process uses, as the kernel says. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

struct usage {
    uint64_t rss_bytes, cpu_us, open_fds;
};

/* All 0 where it has ended. */
struct usage usage_of(int pid);
/* Its resident memory, without the read caches that it has mapped. */
uint64_t usage_unshared_bytes(int pid);

/* What all threads of a process have done since its start, and what they do now. */
struct activity {
    uint64_t run_ms; /* of a processor */
    uint64_t calls;  /* of read, write and their like */
    bool runs;       /* one of them runs, or waits for a processor */
    bool waits;      /* one of them waits for a disk; or somebody debugs it */
};

/* False: the kernel doesn't tell. */
bool usage_activity(int pid, struct activity *ret_activity);
