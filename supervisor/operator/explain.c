/* A data directory must exist, be readable by this user, not belong to the original SierraDB
 * (node/original.h), and have a meta.json. */
#include "supervisor/operator/explain.h"

#include <dirent.h>
#include <errno.h>
#include <pwd.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "supervisor/files/sums.h"
#include "supervisor/node/original.h"

static void explain_rights(const char *dir, const struct stat *info);

bool explain_dir(const char *dir, bool to_node)
{
    const char *what = to_node ? "no node runs on " : "";
    const char *advice = to_node ? ". Name the node's directory with --dir" : "";
    char path[4096], backup[256];
    struct stat info;
    if (stat(dir, &info) != 0) {
        fprintf(stderr, "sierradb: %s%s: %s%s\n", what, dir,
                errno == ENOENT ? "there is no such directory" : strerror(errno), advice);
        return false;
    }
    if (!S_ISDIR(info.st_mode)) {
        fprintf(stderr, "sierradb: %s%s: it is a file, not a directory%s\n", what, dir, advice);
        return false;
    }
    snprintf(path, sizeof path, "%s/meta.json", dir);
    if (access(dir, R_OK | X_OK) != 0 || (access(path, R_OK) != 0 && errno == EACCES)) {
        explain_rights(dir, &info);
        return false;
    }
    struct buf error = {0};
    if (original_refuse_data(dir, &error) != ERR_OK) {
        fprintf(stderr, "sierradb: %s%.*s", what, (int)error.len, (const char *)error.ptr);
        buf_release(&error);
        return false;
    }
    if (access(path, F_OK) == 0)
        return true;
    if (!to_node && sums_find_dir(dir, backup))
        fprintf(stderr, "sierradb: %s: name one of the backups in it, such as %s/%s\n", dir, dir,
                backup);
    else
        fprintf(stderr, "sierradb: %s%s: it holds no node's data (meta.json is missing)%s\n", what,
                dir, advice);
    return false;
}

static void explain_rights(const char *dir, const struct stat *info)
{
    const struct passwd *owner = getpwuid(info->st_uid);
    if (owner != NULL)
        fprintf(stderr,
                "sierradb: %s belongs to the user %s: run this as %s, for example with "
                "`sudo -u %s`\n",
                dir, owner->pw_name, owner->pw_name, owner->pw_name);
    else
        fprintf(stderr, "sierradb: %s belongs to the user %u: run this as that one\n", dir,
                (unsigned)info->st_uid);
}
