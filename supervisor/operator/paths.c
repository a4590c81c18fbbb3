/* Refuses arguments that only look like a local path, since a backup would otherwise land on this
 * machine unnoticed. Messages never quote the argument, because a URL may hold a password. */
#include "supervisor/operator/paths.h"

#include <ctype.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#define NAME_CHARACTERS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789+-._"

struct mistake {
    const char *got; /* NULL: it is a path */
    const char *advice;
};

static struct mistake mistake_in(const char *path);
static bool is_on_host(const char *path);

bool paths_check(const char *what, const char *path)
{
    const struct mistake mistake = mistake_in(path);
    if (mistake.got == NULL || access(path, F_OK) != 0)
        return paths_check_target(what, path);
    fprintf(stderr,
            "sierradb: warning: %s looks like %s, but is a path below the working directory. Begin "
            "it with ./ if you mean that\n",
            what, mistake.got);
    return true;
}

bool paths_check_target(const char *what, const char *path)
{
    const struct mistake mistake = mistake_in(path);
    if (mistake.got != NULL)
        fprintf(stderr,
                "sierradb: %s: expected a path on this machine, but got %s. %s. If a local name "
                "looks like that, begin it with ./\n",
                what, mistake.got, mistake.advice);
    return mistake.got == NULL;
}

bool paths_is_url(const char *text)
{
    const size_t len = strspn(text, NAME_CHARACTERS);
    return len > 0 && strncmp(text + len, "://", 3) == 0;
}

static struct mistake mistake_in(const char *path)
{
    static const char copy[] =
        "Use a local path, and copy the files with another tool, such as rsync";
    if (strncasecmp(path, "file:/", 6) == 0)
        return (struct mistake){"a URL", "Leave out file://"};
    if (paths_is_url(path))
        return (struct mistake){"a URL", copy};
    if (is_on_host(path))
        return (struct mistake){"HOST:PATH", copy};
    if (path[0] == '~')
        return (struct mistake){"a ~ that no shell has expanded", "Write the whole path"};
    if (strcmp(path, "-") == 0)
        return (struct mistake){"-", "Standard input and output can't stand for it"};
    return (struct mistake){0};
}

/* Whether the path names a host, as scp, rsync and rclone write it. The colon in a time of day has
 * a digit after it, and doesn't count. */
static bool is_on_host(const char *path)
{
    const size_t len = strcspn(path, ":/");
    if (len == 0 || path[len] != ':')
        return false;
    return memchr(path, '@', len) != NULL || path[0] == '[' ||
           (strspn(path, NAME_CHARACTERS) == len && !isdigit((unsigned char)path[len + 1]));
}
