/* A backup is a plain directory with the layout of a data directory, and a file SHA256SUMS.
 *
 * Backups are incremental through hard links: a sealed segment that the previous backup has is
 * linked instead of copied, and keeps its line of SHA256SUMS. So each backup is complete by itself,
 * and removing one harms no other. For the same reason a file in a backup must never be modified,
 * and a restore copies it. Only a download of the archive, which nothing else shares, is linked.
 *
 * These functions create missing directories. The caller syncs the tree when it is complete. */
#include "supervisor/backup/store.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/layout.h"
#include "supervisor/files/sums.h"

static bool make_dir_of(struct layout_path path);

enum err store_find(const struct store *store, const char *name)
{
    return tree_find(layout_path(store->dir, name).text);
}

uint64_t store_data_bytes(const struct store *store, const char *name)
{
    return tree_data_end(layout_path(store->dir, name).text);
}

bool store_read_ends(const struct store *store, const char *name, struct segment_ends *ret_ends)
{
    const ssize_t head = sizeof ret_ends->header;
    const ssize_t foot = sizeof ret_ends->footer;
    struct stat info;
    const int fd = open(layout_path(store->dir, name).text, O_RDONLY | O_CLOEXEC);
    if (fd < 0)
        return false;
    const bool is_read = fstat(fd, &info) == 0 && info.st_size >= FORMAT_BLOCK + foot &&
                         pread(fd, &ret_ends->header, (size_t)head, 0) == head &&
                         pread(fd, &ret_ends->footer, (size_t)foot, info.st_size - foot) == foot;
    ret_ends->bytes = is_read ? (uint64_t)info.st_size : 0;
    close(fd);
    return is_read;
}

bool store_get(const struct store *store, const char *name, const char *to, struct pace *pace)
{
    const struct layout_path copy = layout_path(to, name);
    return make_dir_of(copy) && tree_copy_file(layout_path(store->dir, name).text, copy.text, pace);
}

bool store_share(const struct store *store, const char *name, const char *to)
{
    const struct layout_path from = layout_path(store->dir, name);
    const struct layout_path path = layout_path(to, name);
    if (!make_dir_of(path))
        return false;
    const bool is_there = link(from.text, path.text) == 0 || rename(from.text, path.text) == 0;
    if (!is_there)
        fprintf(stderr, "sierradb: %s: %s\n", path.text, strerror(errno));
    return is_there;
}

bool store_put(const struct store *store, const char *name, const char *from, struct pace *pace,
               bool *unreadable)
{
    const struct layout_path copy = layout_path(store->dir, name);
    return make_dir_of(copy) &&
           tree_salvage_file(layout_path(from, name).text, copy.text, pace, unreadable);
}

bool store_put_empty(const struct store *store, const char *name)
{
    const struct layout_path path = layout_path(store->dir, name);
    if (!make_dir_of(path))
        return false;
    const int fd = open(path.text, O_WRONLY | O_CREAT | O_CLOEXEC, 0600);
    if (fd < 0)
        fprintf(stderr, "sierradb: %s: %s\n", path.text, strerror(errno));
    return fd >= 0 && close(fd) == 0;
}

bool store_note(struct store *store, const char *name, uint64_t *bytes)
{
    struct stat info;
    if (stat(layout_path(store->dir, name).text, &info) == 0)
        *bytes += (uint64_t)info.st_size;
    return sums_add(&store->sums, store->dir, name);
}

bool store_reuse(struct store *store, const struct store *last, const char *name)
{
    const struct layout_path path = layout_path(store->dir, name);
    char sum[SUM_TEXT_SIZE];
    if (!sums_find(buf_span(&last->sums), name, sum) || !make_dir_of(path) ||
        link(layout_path(last->dir, name).text, path.text) != 0)
        return false;
    buf_printf(&store->sums, "%s  %s\n", sum, name);
    return true;
}

static bool make_dir_of(struct layout_path path)
{
    char *slash = strrchr(path.text, '/');
    if (slash != NULL)
        *slash = '\0';
    return tree_make(path.text);
}
