/* Reads /proc/PID. */
#include "supervisor/node/usage.h"

#include <dirent.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "common/bytes.h"

static void read_stat(int pid, struct usage *usage);
static uint64_t count_fds(int pid);
static void read_thread(int pid, const char *thread, struct activity *activity);
static bool read_calls(int pid, uint64_t *ret_calls);

/* Opens a file of /proc/PID. */
static FILE *open_proc(int pid, const char *name)
{
    char path[64];
    snprintf(path, sizeof path, "/proc/%d/%s", pid, name);
    return fopen(path, "re");
}

struct usage usage_of(int pid)
{
    struct usage usage = {.open_fds = count_fds(pid)};
    read_stat(pid, &usage);
    return usage;
}

uint64_t usage_unshared_bytes(int pid)
{
    uint64_t resident_kib = 0, shared_kib = 0;
    FILE *file = open_proc(pid, "status");
    if (file == NULL)
        return 0;
    for (char line[256]; fgets(line, sizeof line, file) != NULL;) {
        (void)sscanf(line, "VmRSS: %lu", &resident_kib);
        if (sscanf(line, "RssShmem: %lu", &shared_kib) == 1)
            break;
    }
    fclose(file);
    return (resident_kib - min_u64(shared_kib, resident_kib)) << 10;
}

static void read_stat(int pid, struct usage *usage)
{
    char line[1024];
    FILE *file = open_proc(pid, "stat");
    if (file == NULL)
        return;
    const char *fields = fgets(line, sizeof line, file) != NULL ? strrchr(line, ')') : NULL;
    fclose(file);
    uint64_t user, system, pages; /* fields 14, 15 and 24 of proc(5); the third one follows `)` */
    if (fields == NULL ||
        sscanf(fields + 1,
               " %*c %*s %*s %*s %*s %*s %*s %*s %*s %*s %*s %lu %lu %*s %*s %*s %*s %*s %*s %*s "
               "%*s %lu",
               &user, &system, &pages) != 3)
        return;
    usage->cpu_us = (user + system) * 1000000 / (uint64_t)sysconf(_SC_CLK_TCK);
    usage->rss_bytes = pages * (uint64_t)sysconf(_SC_PAGESIZE);
}

static uint64_t count_fds(int pid)
{
    char path[40];
    snprintf(path, sizeof path, "/proc/%d/fd", pid);
    DIR *dir = opendir(path);
    if (dir == NULL)
        return 0;
    uint64_t count = 0;
    for (const struct dirent *entry; (entry = readdir(dir)) != NULL;)
        count += entry->d_name[0] != '.';
    closedir(dir);
    return count;
}

bool usage_activity(int pid, struct activity *ret_activity)
{
    char path[40];
    struct activity activity = {0};
    struct usage usage = {0};
    read_stat(pid, &usage);
    activity.run_ms = usage.cpu_us / 1000;
    snprintf(path, sizeof path, "/proc/%d/task", pid);
    DIR *dir = opendir(path);
    if (dir == NULL)
        return false;
    bool known = read_calls(pid, &activity.calls);
    for (const struct dirent *entry; known && (entry = readdir(dir)) != NULL;) {
        if (entry->d_name[0] != '.')
            read_thread(pid, entry->d_name, &activity);
    }
    closedir(dir);
    *ret_activity = activity;
    return known;
}

/* One that has just ended does nothing. */
static void read_thread(int pid, const char *thread, struct activity *activity)
{
    char name[48], line[1024];
    snprintf(name, sizeof name, "task/%.32s/stat", thread);
    FILE *file = open_proc(pid, name);
    if (file == NULL)
        return;
    const char *end = fgets(line, sizeof line, file) != NULL ? strrchr(line, ')') : NULL;
    fclose(file);
    char state = end != NULL && end[1] == ' ' ? end[2] : '\0';
    activity->runs |= state == 'R';
    activity->waits |= state == 'D' || state == 't';
}

static bool read_calls(int pid, uint64_t *ret_calls)
{
    uint64_t reads, writes;
    FILE *file = open_proc(pid, "io");
    if (file == NULL)
        return false;
    bool known = fscanf(file, "rchar: %*u wchar: %*u syscr: %lu syscw: %lu", &reads, &writes) == 2;
    fclose(file);
    *ret_calls = reads + writes;
    return known;
}
