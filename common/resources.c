/* Asks the kernel. Both versions of cgroups are understood. */
#include "common/resources.h"

#include <errno.h>
#include <linux/limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <unistd.h>

#include "common/assert.h"
#include "common/bytes.h"

static uint64_t lowest_limit(const char *mount, const char *controller, char *group,
                             const char *name);
static uint64_t read_limit(const char *path);

uint64_t resources_open_files(void)
{
    struct rlimit files;
    ASSERT(getrlimit(RLIMIT_NOFILE, &files) == 0);
    return files.rlim_cur;
}

uint64_t resources_memory_bytes(void)
{
    const uint64_t machine = (uint64_t)sysconf(_SC_PHYS_PAGES) * (uint64_t)sysconf(_SC_PAGESIZE);
    return min_u64(machine, resources_cgroup_bytes("/proc/self/cgroup", "/sys/fs/cgroup"));
}

/* Its lines are "0::/group" in version 2, and "7:memory:/group" in version 1. */
uint64_t resources_cgroup_bytes(const char *membership_path, const char *mount)
{
    uint64_t bytes = UINT64_MAX;
    FILE *file = fopen(membership_path, "re");
    if (file == NULL)
        return bytes;
    for (char line[PATH_MAX]; fgets(line, sizeof line, file) != NULL;) {
        *strchrnul(line, '\n') = '\0';
        char *group = strchr(line, '/');
        if (strncmp(line, "0::/", strlen("0::/")) == 0)
            bytes = min_u64(bytes, lowest_limit(mount, "", group, "memory.max"));
        else if (strstr(line, ":memory:/") != NULL)
            bytes = min_u64(bytes, lowest_limit(mount, "/memory", group, "memory.limit_in_bytes"));
    }
    (void)fclose(file);
    return bytes;
}

bool resources_are_short(int error)
{
    return error == EMFILE || error == ENFILE || error == ENOMEM || error == ENOBUFS ||
           error == EAGAIN;
}

/* Of the group and all above it. A container may see its own group as the mount's root. */
static uint64_t lowest_limit(const char *mount, const char *controller, char *group,
                             const char *name)
{
    uint64_t bytes = UINT64_MAX;
    for (char *end = group + strlen(group); end != NULL; end = strrchr(group, '/')) {
        char path[PATH_MAX];
        *end = '\0';
        if (snprintf(path, sizeof path, "%s%s%s/%s", mount, controller, group, name) < PATH_MAX)
            bytes = min_u64(bytes, read_limit(path));
    }
    return bytes;
}

/* UINT64_MAX: there is no such file, or it says "max". */
static uint64_t read_limit(const char *path)
{
    char text[32] = "";
    FILE *file = fopen(path, "re");
    if (file == NULL)
        return UINT64_MAX;
    const uint64_t bytes = fgets(text, sizeof text, file) != NULL ? strtoull(text, NULL, 10) : 0;
    (void)fclose(file);
    return bytes != 0 ? bytes : UINT64_MAX;
}
