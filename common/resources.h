/* Finds how much memory and how many open files the system allows this process. */
#pragma once

#include <stdint.h>

/* The soft limit of open files. The supervisor raises it to the hard one for all processes. */
uint64_t resources_open_files(void);

struct memory {
    uint64_t total_bytes;
    uint64_t available_bytes; /* free now, or page cache that the kernel can take back */
};

/* Returns the machine's memory, lowered to the limits of this process's cgroups. */
struct memory resources_memory(void);
/* Lowers *memory to the limits of cgroups, in version 1 or 2. `membership_path` is a file like
 * /proc/self/cgroup, and `mount` a directory like /sys/fs/cgroup. Unreadable files set no limit. */
void resources_lower_by_cgroups(struct memory *memory, const char *membership_path,
                                const char *mount);

/* Whether an errno means a shortage of descriptors or memory, rather than a problem with a file. */
bool resources_are_short(int error);
