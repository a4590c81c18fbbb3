/* The names of backups, and which of them stay. */
#include "supervisor/backup/names.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <time.h>

#include "common/assert.h"
#include "common/layout.h"
#include "supervisor/backup/divergence.h"
#include "supervisor/files/tree.h"

#define INCOMPLETE "-incomplete"

static int list_target(const char *target, struct dirent ***ret_entries);
static char **future_first(char **names, size_t past, size_t count);
static bool remove_parts(const char *target);
static bool remove_backup(const char *target, const char *name);

void names_make(uint32_t node, char name[static NAMES_NAME_MAX])
{
    struct timespec now;
    struct tm utc;
    char time[32];
    clock_gettime(CLOCK_REALTIME, &now);
    gmtime_r(&now.tv_sec, &utc);
    strftime(time, sizeof time, "%Y%m%d-%H%M%S", &utc);
    snprintf(name, NAMES_NAME_MAX, "%s.%03ld-node%" PRIu32, time, now.tv_nsec / 1000000, node);
}

void names_mark_incomplete(char name[static NAMES_NAME_MAX])
{
    char *node = strrchr(name, '-');
    const size_t len = strlen(INCOMPLETE);
    ASSERT(node != NULL && strlen(name) + len < NAMES_NAME_MAX);
    memmove(node + len, node, strlen(node) + 1);
    memcpy(node, INCOMPLETE, len);
}

size_t names_list(const char *target, uint32_t node, const char *now, char ***ret_names)
{
    struct dirent **entries = NULL;
    char end[24];
    size_t found = 0, past = 0;
    int count = list_target(target, &entries);
    char **names = calloc((size_t)(count > 0 ? count : 0) + 1, sizeof *names);
    ASSERT(names != NULL);
    snprintf(end, sizeof end, "-node%" PRIu32, node);
    for (int i = 0; i < count; i++) {
        const char *name = entries[i]->d_name, *dash = strrchr(name, '-');
        if (name[0] >= '0' && name[0] <= '9' && dash != NULL && strcmp(dash, end) == 0) {
            names[found] = strdup(name);
            ASSERT(names[found] != NULL);
            past += strcmp(name, now) <= 0;
            found++;
        }
        free(entries[i]);
    }
    free(entries);
    *ret_names = future_first(names, past, found);
    return found;
}

/* Negative: a message went to stderr. */
static int list_target(const char *target, struct dirent ***ret_entries)
{
    const int count = scandir(target, ret_entries, NULL, alphasort);
    if (count < 0)
        fprintf(stderr, "sierradb: %s: list: %s\n", target, strerror(errno));
    return count;
}

/* They are in the order of their names: `past` of them come before the others. */
static char **future_first(char **names, size_t past, size_t count)
{
    char **ordered = calloc(count + 1, sizeof *ordered);
    ASSERT(ordered != NULL);
    for (size_t i = 0; i < count; i++)
        ordered[i] = names[(i + past) % count];
    free(names);
    return ordered;
}

bool names_lock(const char *target)
{
    char path[4096];
    snprintf(path, sizeof path, "%s/.lock", target);
    int fd = open(path, O_RDWR | O_CREAT | O_CLOEXEC, 0600);
    if (fd >= 0 && flock(fd, LOCK_EX | LOCK_NB) == 0)
        return remove_parts(target);
    fprintf(stderr, "sierradb: %s: %s\n", path,
            fd >= 0 && errno == EWOULDBLOCK ? "another backup is being made" : strerror(errno));
    return false;
}

static bool remove_parts(const char *target)
{
    struct dirent **entries = NULL;
    int count = list_target(target, &entries);
    bool removed = true;
    for (int i = 0; i < count; i++) {
        char path[4096];
        snprintf(path, sizeof path, "%s/%s", target, entries[i]->d_name);
        if (removed && strncmp(entries[i]->d_name, NAMES_PART, strlen(NAMES_PART)) == 0)
            removed = tree_remove(path);
        free(entries[i]);
    }
    free(entries);
    return removed;
}

bool names_prune(const char *target, uint32_t node, const char *made, uint64_t keep)
{
    char **names;
    size_t count = names_list(target, node, made, &names);
    bool removed = count > 0; /* a listing that succeeds has `made` */
    uint64_t kept = 1;
    while (count-- > 0) {
        const char *name = names[count];
        const struct layout_path path = layout_path(target, name);
        const bool is_older = strcmp(name, made) != 0 && strstr(name, INCOMPLETE) == NULL;
        if (is_older && !divergence_continues(layout_path(target, made).text, path.text))
            fprintf(stderr,
                    "sierradb: warning: --keep leaves %s, which may have events that the new "
                    "backup lacks: it is damaged, of another store, or from before a restore, a "
                    "split or a replica's move. Check that this node has the right data, and "
                    "remove that backup yourself once you don't need it\n",
                    path.text);
        else if (is_older && ++kept > keep)
            removed = removed && remove_backup(target, name);
        free(names[count]);
    }
    free(names);
    return removed;
}

/* The backup loses its name before anything of it is missing. */
static bool remove_backup(const char *target, const char *name)
{
    const struct layout_path path = layout_path(target, name);
    char part[4096];
    snprintf(part, sizeof part, "%s/" NAMES_PART "%s", target, name);
    if (rename(path.text, part) == 0)
        return tree_remove(part);
    fprintf(stderr, "sierradb: %s: remove: %s\n", path.text, strerror(errno));
    return false;
}
