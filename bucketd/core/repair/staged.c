/* Exchanges a segment's files so that a crash leaves either all old ones or all new ones.
 *
 * 1. Each new file moves from REWRITE_DIR into the segment's directory, with the ending STAGED.
 * 2. The old index files are removed.
 * 3. Each staged file is renamed to its real name.
 *
 * Steps 1 and 3 take the files in one order, the data first, and sync the directory after each. A
 * crash thus leaves a prefix of the renames. The last file is staged exactly from the end of step 1
 * to the end of step 3. If a start finds that file, it repeats steps 2 and 3; step 2 only while the
 * data is still staged. Otherwise it removes the staged files, in reverse order.
 *
 * REWRITE_DIR exists from before the first step until after the last. A start that doesn't find it
 * needn't search the segments for staged files. */
#include "bucketd/core/repair/staged.h"

#include <stdio.h>

#include "bucketd/core/index/index.h"
#include "bucketd/core/log/segment.h"

/* The index of tags comes second. Not every segment has one, so it can't be the last. */
#define FILES      (2U + INDEX_FILES)
#define FILE_TERMS 1U
#define PATH_BYTES 80U
#define STAGED     ".purged"

static enum err recover_segment(struct disk *disk, uint64_t segment);
static enum err complete(struct disk *disk, const char *dir);
static void remove_empty_dir(struct disk *disk);
static void count_name(void *ctx, const char *name);
static enum err move(struct disk *disk, const char *from, const char *to, const char *dir);
static enum err drop(struct disk *disk, const char *path, const char *dir);
static enum err probe(struct disk *disk, const char *path);

static const char *path_of(const char *dir, unsigned file, const char *ending,
                           char path[static PATH_BYTES])
{
    const char *const first[] = {"data.evts", [FILE_TERMS] = INDEX_TERMS_FILE};
    snprintf(path, PATH_BYTES, "%s/%s%s", dir,
             file <= FILE_TERMS ? first[file] : index_file_names[file - FILE_TERMS - 1], ending);
    return path;
}

enum err staged_exchange(struct disk *disk, uint64_t segment, bool has_terms)
{
    char dir[32], from[PATH_BYTES], to[PATH_BYTES];
    enum err err = disk->ops->sync_dir(disk, ".");
    wal_segment_dir(segment, dir);
    for (unsigned file = 0; file < FILES && err == ERR_OK; file++) {
        if (file == FILE_TERMS && !has_terms)
            continue;
        err = move(disk, path_of(REWRITE_DIR, file, "", from), path_of(dir, file, STAGED, to), dir);
    }
    if (err == ERR_OK)
        err = disk->ops->sync_dir(disk, REWRITE_DIR);
    if (err == ERR_OK)
        err = complete(disk, dir);
    if (err == ERR_OK)
        remove_empty_dir(disk);
    return err;
}

enum err staged_recover(struct disk *disk, uint64_t end)
{
    char path[PATH_BYTES];
    uint64_t names = 0;
    if (disk->ops->list(disk, REWRITE_DIR, count_name, &names) == ERR_NOTFOUND)
        return ERR_OK;
    enum err err = ERR_OK;
    for (uint64_t segment = 0; segment < end && err == ERR_OK; segment++)
        err = recover_segment(disk, segment);
    for (unsigned file = 1; file < FILES && err == ERR_OK; file++) {
        err = drop(disk, path_of(REWRITE_DIR, file, "", path), REWRITE_DIR);
        if (err == ERR_OK)
            err = drop(disk, path_of(REWRITE_DIR, file, ".new", path), REWRITE_DIR);
    }
    if (err == ERR_OK)
        remove_empty_dir(disk);
    return err;
}

enum err staged_drop(struct disk *disk, uint64_t segment)
{
    char dir[32], path[PATH_BYTES];
    enum err err = ERR_OK;
    wal_segment_dir(segment, dir);
    for (unsigned file = FILES; file-- > 0 && err == ERR_OK;)
        err = drop(disk, path_of(dir, file, STAGED, path), dir);
    return err;
}

enum err staged_remove_index(struct disk *disk, const char *dir)
{
    char path[64];
    enum err err = ERR_OK;
    /* The indexes of event types and of tags may have erased content, too. So may a data.new, which
     * a copy of the directory can have beside the file that it was renamed to. */
    const char *const others[] = {INDEX_NAMES_FILE, INDEX_NAMES_FILE ".new", INDEX_TERMS_FILE,
                                  INDEX_TERMS_FILE ".new", "data.new"};
    for (unsigned i = 0; i < INDEX_FILES + sizeof others / sizeof *others && err == ERR_OK; i++) {
        snprintf(path, sizeof path, "%s/%s", dir,
                 i < INDEX_FILES ? index_file_names[i] : others[i - INDEX_FILES]);
        err = disk->ops->unlink(disk, path);
        err = err == ERR_NOTFOUND ? ERR_OK : err;
    }
    return err == ERR_OK ? disk->ops->sync_dir(disk, dir) : err;
}

static enum err recover_segment(struct disk *disk, uint64_t segment)
{
    char dir[32], path[PATH_BYTES];
    wal_segment_dir(segment, dir);
    enum err err = probe(disk, path_of(dir, FILES - 1, STAGED, path));
    if (err == ERR_OK)
        return complete(disk, dir);
    if (err == ERR_NOTFOUND)
        err = probe(disk, path_of(dir, 0, STAGED, path));
    if (err == ERR_OK)
        return staged_drop(disk, segment);
    return err == ERR_NOTFOUND ? ERR_OK : err;
}

/* Steps 2 and 3. The old index goes first, so that a tool which reads the files without a start
 * can't use it for the new data. */
static enum err complete(struct disk *disk, const char *dir)
{
    char from[PATH_BYTES], to[PATH_BYTES];
    enum err err = disk->ops->sync_dir(disk, dir); /* A process may have ended before its sync. */
    if (err != ERR_OK)
        return err;
    err = probe(disk, path_of(dir, 0, STAGED, from));
    if (err == ERR_OK)
        err = staged_remove_index(disk, dir);
    else if (err == ERR_NOTFOUND)
        err = ERR_OK;
    for (unsigned file = 0; file < FILES && err == ERR_OK; file++) {
        err = move(disk, path_of(dir, file, STAGED, from), path_of(dir, file, "", to), dir);
        err = err == ERR_NOTFOUND ? ERR_OK : err; /* moved before a crash, or there are no tags */
    }
    return err;
}

/* Needs no sync: if the directory stays or comes back, the next start only takes longer. */
static void remove_empty_dir(struct disk *disk)
{
    uint64_t names = 0;
    if (disk->ops->list(disk, REWRITE_DIR, count_name, &names) == ERR_OK && names == 0)
        (void)disk->ops->unlink(disk, REWRITE_DIR);
}

static void count_name(void *ctx, const char *)
{
    ++*(uint64_t *)ctx;
}

static enum err move(struct disk *disk, const char *from, const char *to, const char *dir)
{
    const enum err err = disk->ops->rename(disk, from, to);
    return err == ERR_OK ? disk->ops->sync_dir(disk, dir) : err;
}

static enum err drop(struct disk *disk, const char *path, const char *dir)
{
    if (probe(disk, path) == ERR_NOTFOUND)
        return ERR_OK;
    const enum err err = disk->ops->unlink(disk, path);
    return err == ERR_OK ? disk->ops->sync_dir(disk, dir) : err;
}

/* Only ERR_NOTFOUND says that the file is missing. */
static enum err probe(struct disk *disk, const char *path)
{
    struct file *file;
    const enum err err = disk->ops->open(disk, path, OPEN_READ, &file);
    if (err == ERR_OK)
        disk->ops->close(disk, file);
    return err;
}
