/* Which files a disk in memory has, by path. Only mem_disk.c includes this. */
#pragma once

#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/assert.h"

struct mem_name {
    char path[96];
    size_t inode;
};

struct mem_names {
    struct mem_name *list; /* in ascending order of paths */
    size_t count, capacity;
};

static size_t names_at(const struct mem_names *names, const char *path)
{
    size_t from = 0, to = names->count;
    while (from < to) {
        size_t middle = from + (to - from) / 2;
        if (strcmp(names->list[middle].path, path) < 0)
            from = middle + 1;
        else
            to = middle;
    }
    return from;
}

static const struct mem_name *names_find(const struct mem_names *names, const char *path)
{
    size_t i = names_at(names, path);
    return i < names->count && strcmp(names->list[i].path, path) == 0 ? &names->list[i] : NULL;
}

static void names_remove(struct mem_names *names, const char *path)
{
    size_t i = names_at(names, path);
    if (names_find(names, path) == NULL)
        return;
    memmove(&names->list[i], &names->list[i + 1], (names->count - i - 1) * sizeof *names->list);
    names->count--;
}

static void names_put(struct mem_names *names, const char *path, size_t inode)
{
    size_t i = names_at(names, path);
    if (i < names->count && strcmp(names->list[i].path, path) == 0) {
        names->list[i].inode = inode;
        return;
    }
    if (names->count == names->capacity) {
        names->capacity = 2 * names->capacity + 8;
        names->list = realloc(names->list, names->capacity * sizeof *names->list);
    }
    ASSERT(names->list != NULL && strlen(path) < sizeof names->list->path);
    memmove(&names->list[i + 1], &names->list[i], (names->count - i) * sizeof *names->list);
    names->count++;
    snprintf(names->list[i].path, sizeof names->list[i].path, "%s", path);
    names->list[i].inode = inode;
}

/* What is in a directory moves with it. */
static void names_move(struct mem_names *names, const char *from, const char *to)
{
    size_t len = strlen(from);
    char path[sizeof names->list[0].path];
    for (size_t i = names_at(names, from); i < names->count;) {
        struct mem_name name = names->list[i];
        if (strncmp(name.path, from, len) != 0 ||
            (name.path[len] != '/' && name.path[len] != '\0')) {
            i++;
            continue;
        }
        snprintf(path, sizeof path, "%s%s", to, name.path + len);
        names_remove(names, name.path);
        names_put(names, path, name.inode);
        i = names_at(names, from);
    }
}

/* Whether `path` lies directly in `dir` ("." is the root). */
static bool path_in(const char *path, const char *dir)
{
    if (dir[0] == '.' && dir[1] == '\0')
        return strchr(path, '/') == NULL;
    while (*dir != '\0' && *path == *dir)
        path++, dir++;
    return *dir == '\0' && *path == '/' && strchr(path + 1, '/') == NULL;
}

/* Names directly in `dir` become in `to` what they are in `from`. */
static void names_copy_dir(struct mem_names *to, const struct mem_names *from, const char *dir)
{
    for (size_t i = to->count; i-- > 0;) {
        const char *path = to->list[i].path;
        if (path_in(path, dir) && names_find(from, path) == NULL)
            names_remove(to, path);
    }
    for (size_t i = 0; i < from->count; i++) {
        if (path_in(from->list[i].path, dir))
            names_put(to, from->list[i].path, from->list[i].inode);
    }
}
