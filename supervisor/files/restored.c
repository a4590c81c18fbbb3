/* Installs a restored store. The node's own data is removed under the directory's lock. Then the
 * buckets are moved in, and meta.json last, because no node starts on buckets without it. Each move
 * is synced and may be repeated, so the next start finishes an interrupted one. */
#include "supervisor/files/restored.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/file.h>
#include <unistd.h>

#include "common/layout.h"
#include "supervisor/files/tree.h"
#include "supervisor/files/unused.h"
#include "supervisor/node/datadir.h"
#include "supervisor/node/meta.h"

static bool remove_from_incoming(const char *dir, const char *name);
static enum err take(const struct config *config, const char *from, struct buf *error);

enum err restored_take(const struct config *config, struct buf *error)
{
    const struct layout_path from = layout_path(config->dir, DATADIR_RESTORED_DIR);
    struct datadir *datadir;
    const enum err found = tree_find(from.text);
    const bool has_store = access(layout_path(config->dir, "meta.json").text, F_OK) == 0;
    if (has_store || found == ERR_OK || config->archive.url[0] == '\0' || config_joins(config))
        (void)remove_from_incoming(config->dir, "");
    if (has_store) /* A restore that was killed in its last step has left links to the logs. */
        (void)tree_remove(layout_path(config->dir, DATADIR_RESTORE_DIR).text);
    if (found == ERR_NOTFOUND)
        return ERR_OK;
    enum err err = datadir_open(config, &datadir, error);
    if (err != ERR_OK)
        return err;
    if (tree_find(layout_path(from.text, "meta.json").text) != ERR_NOTFOUND)
        err = take(config, from.text, error);
    if (err == ERR_EXISTS)
        fprintf(stderr,
                "sierradb: warning: %s has stored events meanwhile, so it keeps its data "
                "instead of the restored store\n",
                config->dir);
    if (err == ERR_OK || err == ERR_EXISTS) {
        (void)tree_remove(from.text);
        err = ERR_OK;
    }
    datadir_close(datadir);
    return err;
}

bool restored_reopen_incoming(const char *dir)
{
    return remove_from_incoming(dir, "meta.json");
}

/* Removes `name` from DIR/.incoming, or with "" that directory itself. Returns false, and removes
 * nothing, while a restore holds its lock. */
static bool remove_from_incoming(const char *dir, const char *name)
{
    const struct layout_path path = layout_path(dir, DATADIR_INCOMING_DIR);
    const int fd = open(path.text, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (fd < 0)
        return true;
    const bool is_free = flock(fd, LOCK_EX | LOCK_NB) == 0; /* see target_take */
    if (is_free)
        (void)tree_remove(layout_path(path.text, name).text);
    close(fd);
    return is_free;
}

/* Moves one file or directory durably. A missing one counts as moved by an earlier start. */
static enum err move(const char *from, const char *to, const char *name, struct buf *error)
{
    const struct layout_path path = layout_path(from, name);
    const int fd = open(to, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    const bool is_moved = fd >= 0 &&
                          (rename(path.text, layout_path(to, name).text) == 0 || errno == ENOENT) &&
                          fsync(fd) == 0;
    if (!is_moved)
        buf_printf(error, "%s can't be moved to %s: %s\n", path.text, to, strerror(errno));
    if (fd >= 0)
        close(fd);
    return is_moved ? ERR_OK : ERR_IO;
}

/* Also adapts the restored meta.json to this node. Returns ERR_EXISTS if the node has events. */
static enum err take(const struct config *config, const char *from, struct buf *error)
{
    struct meta *meta;
    enum err err = meta_read(from, &meta, error);
    if (err != ERR_OK)
        return err;
    meta_make_member(meta, config);
    err = meta_save(meta, error);
    meta_close(meta);
    if (err == ERR_OK)
        err = unused_clear_eventless(config->dir, error);
    if (err == ERR_OK)
        err = move(from, config->dir, "buckets", error);
    return err == ERR_OK ? move(from, config->dir, "meta.json", error) : err;
}
