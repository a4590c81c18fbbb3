/* Implements the archive's storage as files in a directory, where S3 isn't used. A key has the form
 * GENERATION/BUCKET/NAME, and its two folders are made and removed as needed.
 *
 * An upload writes KEY.part, syncs it, renames it and syncs the folder, so an object is durable and
 * complete or doesn't exist. A deletion is synced too, so that erased content can't come back after
 * a power cut. The listing of a storage that `writes` removes the .part files that interrupted
 * uploads have left, but not those that this process is still writing.
 *
 * A file that isn't there proves nothing while the directory's disk isn't mounted. The directory is
 * then missing, or is an empty mount point on another device than before, and all requests fail.
 * Devices may be renumbered, so a directory with any folder in it counts as mounted.
 *
 * A failure is ERR_AGAIN, which is worth a retry, if a folder has vanished meanwhile, and otherwise
 * ERR_IO. */
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "archived/storage/storage.h"
#include "common/assert.h"
#include "common/clock.h"
#include "common/layout.h"

#define PART_SUFFIX ".part"
/* Writeback starts after each piece of this size, so that syncs of the logs never wait for much. */
#define PIECE_BYTES (128U << 10)

/* An upload that is running, as listed in access->parts. */
struct open_part {
    struct open_part *next;
    char key[sizeof(struct storage_key) + sizeof PART_SUFFIX];
};

static const struct storage_ops directory_ops;

struct storage *directory_open(struct access *access)
{
    struct storage *storage = calloc(1, sizeof *storage);
    ASSERT(storage != NULL);
    *storage = (struct storage){.ops = &directory_ops, .access = access};
    return storage;
}

static struct layout_path path_of(const struct storage *storage, const char *key)
{
    return layout_path(storage->access->config->archive.url, key);
}

static struct layout_path parent_of(struct layout_path path)
{
    char *slash = strrchr(path.text, '/');
    if (slash != NULL)
        *slash = '\0';
    return path;
}

static enum err fail(struct storage *storage, const char *what, struct layout_path folder)
{
    return storage_fail(storage, errno == ENOENT ? ERR_AGAIN : ERR_IO, "can't %s %.250s: %s", what,
                        folder.text, strerror(errno));
}

static bool has_folder(const char *path)
{
    struct stat info;
    bool has = false;
    DIR *dir = opendir(path);
    if (dir == NULL)
        return false;
    for (const struct dirent *entry; !has && (entry = readdir(dir)) != NULL;)
        has = entry->d_name[0] != '.' && stat(layout_path(path, entry->d_name).text, &info) == 0 &&
              S_ISDIR(info.st_mode);
    closedir(dir);
    return has;
}

uint64_t directory_device(const struct access *access)
{
    const char *root = access->config->archive.url;
    struct stat info;
    if (stat(root, &info) != 0)
        return 0;
    const bool has_moved = access->device != 0 && access->device != info.st_dev;
    return has_moved && !has_folder(root) ? 0 : info.st_dev;
}

static enum err check_mounted(struct storage *storage, const char *what)
{
    const char *root = storage->access->config->archive.url;
    if (directory_device(storage->access) != 0)
        return ERR_OK;
    if (access(root, F_OK) != 0)
        return storage_fail(storage, ERR_IO,
                            "can't %s %.250s: %s. Mount its disk, or create it for a new archive",
                            what, root, strerror(errno));
    return storage_fail(storage, ERR_IO,
                        "%.250s is empty, and on another file system than before. Mount its disk, "
                        "or make any folder in it for a new archive",
                        root);
}

/* Closes the file, and keeps errno. */
static bool finish(int fd, bool is_done)
{
    const int error = is_done ? 0 : errno;
    if (fd >= 0)
        close(fd);
    errno = error;
    return is_done;
}

static bool sync_folder(struct layout_path folder)
{
    const int fd = open(folder.text, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    return finish(fd, fd >= 0 && fsync(fd) == 0);
}

/* Makes a bucket's folder, and syncs both levels above it, since another thread that has made the
 * generation's folder may not have synced that yet. If a sync fails, the folder is removed
 * again. */
static bool make_folders(struct layout_path folder)
{
    const struct layout_path generation = parent_of(folder);
    if (mkdir(generation.text, 0700) != 0 && errno != EEXIST)
        return false;
    if (mkdir(folder.text, 0700) != 0)
        return errno == EEXIST;
    if (sync_folder(generation) && sync_folder(parent_of(generation)))
        return true;
    const int error = errno;
    (void)rmdir(folder.text);
    errno = error;
    return false;
}

static bool write_file(const char *path, struct span bytes)
{
    const int fd = open(path, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);
    ssize_t len = fd < 0 ? -1 : 0;
    for (size_t at = 0; len >= 0 && at < bytes.len; at += (size_t)len) {
        len = write(fd, bytes.ptr + at, min_u64(bytes.len - at, PIECE_BYTES));
        if (len > 0)
            (void)sync_file_range(fd, (off_t)at, len, SYNC_FILE_RANGE_WRITE);
    }
    return finish(fd, len >= 0 && fdatasync(fd) == 0);
}

static enum err write_object(struct storage *storage, const char *key, const char *part_key,
                             struct span bytes)
{
    const struct layout_path path = path_of(storage, key);
    const struct layout_path folder = parent_of(path);
    const struct layout_path part = path_of(storage, part_key);
    if (make_folders(folder) && write_file(part.text, bytes) && rename(part.text, path.text) == 0 &&
        sync_folder(folder))
        return ERR_OK;
    const enum err err = fail(storage, "write to", folder);
    (void)unlink(part.text);
    return err;
}

static enum err put(struct storage *storage, const char *key, struct span bytes)
{
    struct access *access = storage->access;
    struct open_part part;
    if (check_mounted(storage, "write to") != ERR_OK)
        return ERR_IO;
    (void)snprintf(part.key, sizeof part.key, "%s" PART_SUFFIX, key);
    pthread_mutex_lock(&access->lock);
    part.next = access->parts;
    access->parts = &part;
    pthread_mutex_unlock(&access->lock);

    const enum err err = write_object(storage, key, part.key, bytes);

    pthread_mutex_lock(&access->lock);
    struct open_part **link = &access->parts;
    while (*link != &part)
        link = &(*link)->next;
    *link = part.next;
    pthread_mutex_unlock(&access->lock);
    return err;
}

static enum err get(struct storage *storage, const char *key, uint64_t bytes_max, struct buf *to)
{
    const struct layout_path path = path_of(storage, key);
    const int fd = open(path.text, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
    ssize_t len = fd < 0 ? -1 : 1;
    to->len = 0;
    while (len > 0 && to->len <= bytes_max) {
        len = read(fd, buf_reserve(to, PIECE_BYTES), PIECE_BYTES);
        to->len += len > 0 ? (size_t)len : 0;
    }
    enum err err = len < 0 ? fail(storage, "read", path) : ERR_OK;
    if (err == ERR_AGAIN)
        err = check_mounted(storage, "read") == ERR_OK ? ERR_NOTFOUND : ERR_IO;
    if (fd >= 0)
        close(fd);
    return err;
}

/* The folder is synced for a missing file too: an earlier try may have failed at the sync. */
static enum err remove_file(struct storage *storage, const char *key)
{
    const struct layout_path path = path_of(storage, key);
    const struct layout_path folder = parent_of(path);
    const bool is_unlinked = unlink(path.text) == 0 || errno == ENOENT;
    if (!is_unlinked || (!sync_folder(folder) && errno != ENOENT))
        return fail(storage, "delete in", folder);
    const enum err err = check_mounted(storage, "delete in");
    if (rmdir(folder.text) == 0)
        (void)rmdir(parent_of(folder).text);
    return err;
}

static bool is_open_part(struct access *access, const char *folder, const char *name)
{
    const size_t len = strlen(folder);
    bool is_open = false;
    pthread_mutex_lock(&access->lock);
    for (const struct open_part *part = access->parts; part != NULL; part = part->next)
        is_open |= strncmp(part->key, folder, len) == 0 && strcmp(part->key + len, name) == 0;
    pthread_mutex_unlock(&access->lock);
    return is_open;
}

/* Passes one directory entry to `each`. Returning false ends the listing, with a failure unless
 * errno is 0.
 *
 * A part may hold erased content, so it is removed, even if another node is writing it. This
 * process's own parts are safe, because no listing starts while an upload that began before the
 * last erasure runs (invariant 2 of work.c). Other names with a dot are no objects, and are
 * skipped. */
static bool list_entry(const struct storage *storage, DIR *dir, const char *folder,
                       const char *name, storage_each_fn *each, void *ctx)
{
    const char *dot = strrchr(name, '.');
    const int fd = dirfd(dir);
    struct stat info;
    ASSERT(fd >= 0);
    if (dot != NULL && strcmp(dot, PART_SUFFIX) == 0 && storage->writes &&
        !is_open_part(storage->access, folder, name))
        (void)unlinkat(fd, name, 0);
    if (dot != NULL)
        return true;
    if (fstatat(fd, name, &info, 0) != 0)
        return errno == ENOENT || errno == ESTALE; /* the file was deleted meanwhile */
    const uint64_t now_ms = clock_wall_ms();
    const uint64_t stored_ms =
        ((uint64_t)info.st_mtim.tv_sec * 1000) + ((uint64_t)info.st_mtim.tv_nsec / 1000000);
    const struct storage_item item = {.name = name,
                                      .is_folder = S_ISDIR(info.st_mode),
                                      .bytes = (uint64_t)info.st_size,
                                      .age_ms = now_ms - min_u64(now_ms, stored_ms)};
    const bool wants_more = each(ctx, &item);
    errno = 0;
    return wants_more;
}

/* A missing folder is empty. */
static enum err list(struct storage *storage, const char *folder, storage_each_fn *each, void *ctx)
{
    const struct layout_path path = path_of(storage, folder);
    DIR *dir = opendir(path.text);
    if (dir == NULL && errno == ENOENT)
        return check_mounted(storage, "list");
    if (dir == NULL)
        return storage_fail(storage, ERR_IO, "can't list %.250s: %s", path.text, strerror(errno));
    const struct dirent *entry;
    do {
        errno = 0;
        entry = readdir(dir);
    } while (entry != NULL && list_entry(storage, dir, folder, entry->d_name, each, ctx));
    const enum err err = errno != 0 ? fail(storage, "list", path) : check_mounted(storage, "list");
    closedir(dir);
    return err;
}

static enum err ask_versioning(struct storage *, enum archive_wait *ret_kept)
{
    *ret_kept = ARCHIVE_WAIT_NONE;
    return ERR_OK;
}

/* A file system's snapshots can't be seen from here, so no old versions can be listed. */
static enum err list_versions(struct storage *storage, const char *after, struct version_page *page)
{
    (void)storage, (void)after;
    page->is_refused = true;
    return ERR_OK;
}

static void close_directory(struct storage *storage)
{
    free(storage);
}

static const struct storage_ops directory_ops = {
    put, get, remove_file, list, ask_versioning, list_versions, close_directory};
