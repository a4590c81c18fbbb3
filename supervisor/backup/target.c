/* Guards the directory that a restore fills, so that a restore never destroys data and may be
 * killed at any moment:
 *
 * 1. target_take locks the directory, and refuses it unless it is empty. Hidden files and
 *    lost+found don't count.
 * 2. The restore writes only below DIR/restoring, here called `part`.
 * 3. target_publish renames `buckets` into place, and then meta.json, and syncs each rename.
 *
 * Without meta.json the directory isn't a node's yet. If DIR/restoring exists then, the next
 * restore knows `buckets` for the remains of an interrupted one, and removes it. Once meta.json is
 * there, every restore refuses the directory. */
#include "supervisor/backup/target.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/file.h>
#include <unistd.h>

#include "common/layout.h"
#include "supervisor/files/tree.h"
#include "supervisor/node/datadir.h"

static bool is_free(const char *dir, bool interrupted);

/* A cluster's node isn't restored by itself: a replica with an old log could depose the leader of
 * the living ones, and newer events would be lost. */
bool target_check_config(const struct config *config)
{
    if (config_joins(config))
        fprintf(stderr, "sierradb: only a single node can be restored, and this one is to "
                        "join a cluster.\nIt needs no backup: the others send it everything.\n");
    else if (config->node.count > 1)
        fprintf(
            stderr,
            "sierradb: node.count is %" PRIu32
            ": only a single node can be restored.\nIf all nodes are lost, start them with empty "
            "directories, and run `sierradb archive restore` with the same arguments on one of "
            "them. For a trial restore, leave out network.peers.\nOne lost node of a cluster "
            "needs no backup: start it with an empty directory, and the others send it "
            "everything.\n",
            config->node.count);
    return !config_joins(config) && config->node.count == 1;
}

bool target_take(const char *dir, const char *part)
{
    char buckets[4096];
    snprintf(buckets, sizeof buckets, "%s/buckets", dir);
    if (!tree_make(dir))
        return false;
    int fd = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (fd < 0 || flock(fd, LOCK_EX | LOCK_NB) != 0) {
        fprintf(stderr, "sierradb: %s: %s\n", dir,
                errno == EWOULDBLOCK ? "another restore works on it" : strerror(errno));
        return false;
    }
    bool interrupted = access(part, F_OK) == 0;
    if (!is_free(dir, interrupted))
        return false;
    /* DIR/restoring stays throughout, because it marks the rest as a restore's own. */
    return interrupted ? tree_remove(buckets) && target_clear(part) : tree_make(part);
}

/* Returns the next name, or NULL at the end or after an error, which clears *is_good. `listed` is
 * NULL if opendir has just failed. */
static const char *next_name(DIR *listed, const char *dir, bool *is_good)
{
    if (listed != NULL) {
        errno = 0;
        const struct dirent *entry = readdir(listed);
        if (entry != NULL || errno == 0)
            return entry != NULL ? entry->d_name : NULL;
    }
    fprintf(stderr, "sierradb: %s: %s\n", dir, strerror(errno));
    *is_good = false;
    return NULL;
}

bool target_clear(const char *part)
{
    DIR *listed = opendir(part);
    bool is_clear = true;
    for (const char *name; is_clear && (name = next_name(listed, part, &is_clear)) != NULL;) {
        if (name[0] != '.' && strcmp(name, TARGET_DOWNLOAD_DIR) != 0)
            is_clear = tree_remove(layout_path(part, name).text);
    }
    if (listed != NULL)
        closedir(listed);
    return is_clear;
}

bool target_publish(const char *dir, const char *part)
{
    static const char *const names[] = {"buckets", "meta.json"};
    for (unsigned i = 0; i < 2; i++) {
        char from[8192], to[8192];
        snprintf(from, sizeof from, "%s/%s", part, names[i]);
        snprintf(to, sizeof to, "%s/%s", dir, names[i]);
        int fd = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
        bool moved = fd >= 0 && rename(from, to) == 0 && fsync(fd) == 0;
        if (!moved)
            fprintf(stderr, "sierradb: %s: %s\n", to, strerror(errno));
        if (fd >= 0)
            close(fd);
        if (!moved)
            return false;
    }
    return true;
}

static bool is_free(const char *dir, bool interrupted)
{
    DIR *listed = opendir(dir);
    bool is_empty = true;
    for (const char *name; is_empty && (name = next_name(listed, dir, &is_empty)) != NULL;) {
        is_empty = name[0] == '.' || strcmp(name, "lost+found") == 0 ||
                   (interrupted &&
                    (strcmp(name, DATADIR_RESTORE_DIR) == 0 || strcmp(name, "buckets") == 0));
        if (!is_empty)
            fprintf(stderr, "sierradb: %s: expected an empty directory, but there is '%s' in it\n",
                    dir, name);
    }
    if (listed != NULL)
        closedir(listed);
    return is_empty;
}
