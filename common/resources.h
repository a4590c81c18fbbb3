/* What the machine lets this process have. Limits of memory and of open files follow from it. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

/* The soft limit of open files. The supervisor raises it to the hard one for all processes. */
uint64_t resources_open_files(void);

struct memory {
    uint64_t total_bytes;
    uint64_t available_bytes; /* free now, or page cache that the kernel can take back */
};

/* The machine's, or that of this process's cgroups where it is less. */
struct memory resources_memory(void);
/* The part of the cgroups: a file like /proc/self/cgroup, and where they are mounted. */
void resources_lower_by_cgroups(struct memory *memory, const char *membership_path,
                                const char *mount);

/* The errno says that the system lacks descriptors or memory, and nothing about a file. */
bool resources_are_short(int error);
