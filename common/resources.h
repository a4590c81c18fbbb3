/* What the machine lets this process have. Limits of memory and of open files follow from it. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

/* The soft limit of open files. The supervisor raises it to the hard one for all processes. */
uint64_t resources_open_files(void);
/* The machine's memory, or the lowest limit of this process's cgroups if that is less. */
uint64_t resources_memory_bytes(void);
/* The same for cgroups alone: a file like /proc/self/cgroup, and where they are mounted.
 * UINT64_MAX: there is no limit. */
uint64_t resources_cgroup_bytes(const char *membership_path, const char *mount);

/* The errno says that the system lacks descriptors or memory, and nothing about a file. */
bool resources_are_short(int error);
