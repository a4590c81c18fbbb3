/* Finds the limits on this process's open files and memory. */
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

/* The files in which one version of cgroups gives a group's memory limit and usage. */
struct cgroup_names {
    const char *controller, *limit, *usage;
    const char *throttle;      /* the limit above which the group is slowed down, or NULL */
    const char *inherited;     /* memory.stat's lowest limit of the groups above, or NULL */
    const char *file_pages[2]; /* memory.stat's counts of reclaimable pages */
};

static const struct cgroup_names VERSION_1 = {
    .controller = "/memory",
    .limit = "memory.limit_in_bytes",
    .usage = "memory.usage_in_bytes",
    .inherited = "hierarchical_memory_limit ",
    .file_pages = {"total_active_file ", "total_inactive_file "}};
static const struct cgroup_names VERSION_2 = {.controller = "",
                                              .limit = "memory.max",
                                              .usage = "memory.current",
                                              .throttle = "memory.high",
                                              .file_pages = {"active_file ", "inactive_file "}};

static struct memory machine_memory(void);
static bool names_memory(const char *line);
static void lower_by_groups(struct memory *memory, const char *mount,
                            const struct cgroup_names *names, char *group);
static uint64_t read_number(const char *dir, const char *name, const char *prefix,
                            uint64_t otherwise);

uint64_t resources_open_files(void)
{
    struct rlimit files;
    ASSERT(getrlimit(RLIMIT_NOFILE, &files) == 0);
    return files.rlim_cur;
}

struct memory resources_memory(void)
{
    struct memory memory = machine_memory();
    resources_lower_by_cgroups(&memory, "/proc/self/cgroup", "/sys/fs/cgroup");
    return memory;
}

/* The membership file's lines are "0::/group" in version 2, and "7:memory:/group" in version 1. */
void resources_lower_by_cgroups(struct memory *memory, const char *membership_path,
                                const char *mount)
{
    FILE *file = fopen(membership_path, "re");
    if (file == NULL)
        return;
    for (char line[PATH_MAX]; fgets(line, sizeof line, file) != NULL;) {
        *strchrnul(line, '\n') = '\0';
        if (strncmp(line, "0::/", strlen("0::/")) == 0)
            lower_by_groups(memory, mount, &VERSION_2, strchr(line, '/'));
        else if (names_memory(line))
            lower_by_groups(memory, mount, &VERSION_1, strchr(line, '/'));
    }
    (void)fclose(file);
}

bool resources_are_short(int error)
{
    return error == EMFILE || error == ENFILE || error == ENOMEM || error == ENOBUFS ||
           error == EAGAIN;
}

/* Memory that is committed but unused isn't available with strict overcommit (mode 2). */
static struct memory machine_memory(void)
{
    const uint64_t total = (uint64_t)sysconf(_SC_PHYS_PAGES) * (uint64_t)sysconf(_SC_PAGESIZE);
    uint64_t available_kib = read_number("/proc", "meminfo", "MemAvailable:", total >> 10);
    if (read_number("/proc/sys/vm", "overcommit_memory", "", 0) == 2) {
        const uint64_t limit = read_number("/proc", "meminfo", "CommitLimit:", UINT64_MAX);
        const uint64_t promised = read_number("/proc", "meminfo", "Committed_AS:", 0);
        available_kib = min_u64(available_kib, limit - min_u64(promised, limit));
    }
    return (struct memory){.total_bytes = total, .available_bytes = available_kib << 10};
}

/* Controllers may share a hierarchy, as in "7:cpu,memory:/group". */
static bool names_memory(const char *line)
{
    const char *name = strstr(line, "memory");
    const char *group = strchr(line, '/');
    return name != NULL && group != NULL && name > line && name < group &&
           strchr(":,", name[-1]) != NULL && strchr(":,", name[strlen("memory")]) != NULL;
}

/* A container may see its own group as the mount's root. Only version 1 then tells the limit of the
 * hidden groups, such as that of an ECS task. */
static void lower_by_groups(struct memory *memory, const char *mount,
                            const struct cgroup_names *names, char *group)
{
    for (char *end = group + strlen(group); end != NULL; end = strrchr(group, '/')) {
        char dir[PATH_MAX];
        *end = '\0';
        if (snprintf(dir, sizeof dir, "%s%s%s", mount, names->controller, group) >= PATH_MAX)
            continue;
        uint64_t limit = read_number(dir, names->limit, "", UINT64_MAX);
        if (names->throttle != NULL)
            limit = min_u64(limit, read_number(dir, names->throttle, "", UINT64_MAX));
        if (names->inherited != NULL)
            limit = min_u64(limit, read_number(dir, "memory.stat", names->inherited, UINT64_MAX));
        if (limit > INT64_MAX / 2) /* version 1 has a huge number for none */
            continue;
        uint64_t used = read_number(dir, names->usage, "", 0);
        for (unsigned i = 0; i < 2; i++)
            used -= min_u64(used, read_number(dir, "memory.stat", names->file_pages[i], 0));
        memory->total_bytes = min_u64(memory->total_bytes, limit);
        memory->available_bytes = min_u64(memory->available_bytes, limit - min_u64(used, limit));
    }
}

/* Returns the number after the prefix, in the first line of the file that begins with it. */
static uint64_t read_number(const char *dir, const char *name, const char *prefix,
                            uint64_t otherwise)
{
    char path[PATH_MAX], line[128];
    FILE *file =
        snprintf(path, sizeof path, "%s/%s", dir, name) < PATH_MAX ? fopen(path, "re") : NULL;
    if (file == NULL)
        return otherwise;
    bool is_found = false;
    while (!is_found && fgets(line, sizeof line, file) != NULL)
        is_found = strncmp(line, prefix, strlen(prefix)) == 0;
    (void)fclose(file);
    if (!is_found)
        return otherwise;
    char *digits = line + strlen(prefix), *end;
    const uint64_t number = strtoull(digits, &end, 10);
    return end != digits ? number : otherwise;
}
