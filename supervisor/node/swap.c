/* The first start after a switch renames the directories, by the steps of enum swap_step.
 *
 * GENERATION is the id that the store has had since the switch, so each split retires its parents
 * to a new name. swap_complete looks which directories exist, takes the first of these steps that
 * applies (swap_next_step), and looks again, so it resumes after a crash:
 *
 * 1. MAKE_BUCKETS, if neither the retired directory nor DIR/buckets exists: only the retired one
 *    shows that step 2 is over.
 * 2. RETIRE, if the retired directory doesn't exist. Until it does, DIR/buckets holds no children.
 * 3. PROMOTE, if DIR/next/buckets exists and was built for this generation.
 *
 * Each step makes its own condition false, so the loop ends. The directories whose entries a step
 * may have changed are synced before each look, so a step never builds on a change that a power
 * failure could undo, even if an earlier process made it.
 *
 * meta_end_swap clears `is_swapping` in memory, and the node saves meta.json later. After a crash
 * before that, the next start finds no step left to take. */
#include "supervisor/node/swap.h"

#include <dirent.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/datadir_write.h"
#include "common/generation.h"
#include "common/layout.h"
#include "supervisor/node/datadir.h"

struct swap_paths {
    struct layout_path buckets, previous, retired, next, children;
};

static struct swap_paths paths_of(const struct meta *meta);
static enum err sync_all(const char *dir, const struct swap_paths *paths, struct buf *error);
static enum err find_step(const struct meta *meta, const struct swap_paths *paths,
                          enum swap_step *ret_step, struct buf *error);
static enum err find(const char *path, bool *ret_exists, struct buf *error);
static enum err take_step(enum swap_step step, const struct swap_paths *paths, struct buf *error);
static enum err remove_retired(const char *previous, struct buf *error);
static enum err make_dir(const char *path, struct buf *error);
static enum err move(const char *from, const char *to, struct buf *error);

enum err swap_complete(struct meta *meta, struct buf *error)
{
    if (!meta->split.is_swapping)
        return ERR_OK;
    const struct swap_paths paths = paths_of(meta);
    enum swap_step step = SWAP_RETIRE;
    enum err err = make_dir(paths.previous.text, error);
    while (err == ERR_OK && step != SWAP_DONE) {
        err = sync_all(meta->dir, &paths, error);
        if (err == ERR_OK)
            err = find_step(meta, &paths, &step, error);
        if (err == ERR_OK)
            err = take_step(step, &paths, error);
    }
    if (err == ERR_OK)
        meta_end_swap(meta);
    return err;
}

enum err swap_check_complete(const struct meta *meta, struct buf *error)
{
    if (!meta->split.is_swapping)
        return ERR_OK;
    const struct swap_paths paths = paths_of(meta);
    enum swap_step step = SWAP_DONE;
    const enum err err = find_step(meta, &paths, &step, error);
    if (err != ERR_OK || step == SWAP_DONE)
        return err;
    buf_printf(error,
               "%s is in the middle of its switch to %" PRIu32
               " buckets: start the node, which completes it, and try again\n",
               meta->dir, meta->bucket_count);
    return ERR_AGAIN;
}

/* A node that has missed the plan has never checked that the name `previous` was free. */
enum err swap_remove_parents(const char *dir, struct buf *error)
{
    const struct layout_path previous = layout_path(dir, SPLIT_DIR_PREVIOUS);
    const enum err err = remove_retired(previous.text, error);
    if (err != ERR_OK)
        return err;
    const bool is_gone = rmdir(previous.text) == 0 || errno == ENOENT;
    return datadir_sync_dir(is_gone ? dir : previous.text, error);
}

uint32_t swap_read_count(const char *dir)
{
    struct buf ignored = {0};
    struct meta *meta = NULL;
    uint32_t count = 0;
    if (meta_read(dir, &meta, &ignored) == ERR_OK) {
        count = meta->bucket_count;
        meta_close(meta);
    }
    buf_release(&ignored);
    return count;
}

static struct swap_paths paths_of(const struct meta *meta)
{
    struct swap_paths paths = {.buckets = layout_path(meta->dir, "buckets"),
                               .previous = layout_path(meta->dir, SPLIT_DIR_PREVIOUS),
                               .next = layout_path(meta->dir, SPLIT_DIR_NEXT),
                               .children = layout_path(meta->dir, SPLIT_DIR_NEXT "/buckets")};
    paths.retired = layout_path(paths.previous.text, generation_name(meta->generation).text);
    return paths;
}

/* DIR/next changes only when the children leave it, so it needs a sync only once they are gone. A
 * node without children may have no DIR/next at all. */
static enum err sync_all(const char *dir, const struct swap_paths *paths, struct buf *error)
{
    enum err err = datadir_sync_dir(paths->previous.text, error);
    if (err == ERR_OK)
        err = datadir_sync_dir(dir, error);
    if (err == ERR_OK && access(paths->children.text, F_OK) != 0 &&
        access(paths->next.text, F_OK) == 0)
        err = datadir_sync_dir(paths->next.text, error);
    return err;
}

static enum err find_step(const struct meta *meta, const struct swap_paths *paths,
                          enum swap_step *ret_step, struct buf *error)
{
    struct swap_dirs dirs = {0};
    enum err err = find(paths->buckets.text, &dirs.has_buckets, error);
    if (err == ERR_OK)
        err = find(paths->retired.text, &dirs.has_retired, error);
    if (err == ERR_OK)
        err = find(paths->children.text, &dirs.has_children, error);
    if (err == ERR_OK)
        *ret_step = swap_next_step(&meta->split, meta->generation, dirs);
    return err;
}

/* A directory that can't be examined must not count as missing. */
static enum err find(const char *path, bool *ret_exists, struct buf *error)
{
    struct stat info;
    const bool exists = lstat(path, &info) == 0;
    if (!exists && errno != ENOENT && errno != ENOTDIR) {
        buf_printf(error, "%s: %s\n", path, strerror(errno));
        return ERR_IO;
    }
    *ret_exists = exists;
    return ERR_OK;
}

static enum err take_step(enum swap_step step, const struct swap_paths *paths, struct buf *error)
{
    switch (step) {
    case SWAP_MAKE_BUCKETS:
        return make_dir(paths->buckets.text, error);
    case SWAP_RETIRE:
        return move(paths->buckets.text, paths->retired.text, error);
    case SWAP_PROMOTE:
        return move(paths->children.text, paths->buckets.text, error);
    case SWAP_DONE:
        break;
    }
    return ERR_OK;
}

/* Removes the entries that are named after the generation of a switch. */
static enum err remove_retired(const char *previous, struct buf *error)
{
    struct dirent **entries = NULL;
    const int count = scandir(previous, &entries, NULL, NULL);
    if (count < 0 && errno != ENOENT) {
        buf_printf(error, "%s: %s\n", previous, strerror(errno));
        return ERR_IO;
    }
    enum err err = ERR_OK;
    for (int i = 0; i < count; i++) {
        uint64_t generation = GENERATION_INITIAL;
        if (err == ERR_OK && generation_parse(entries[i]->d_name, &generation) &&
            generation != GENERATION_INITIAL)
            err = datadir_remove(layout_path(previous, entries[i]->d_name).text, error);
        free(entries[i]);
    }
    free((void *)entries);
    return err;
}

static enum err make_dir(const char *path, struct buf *error)
{
    if (mkdir(path, S_IRWXU) == 0 || errno == EEXIST)
        return ERR_OK;
    buf_printf(error, "%s: can't create directory: %s\n", path, strerror(errno));
    return ERR_IO;
}

static enum err move(const char *from, const char *to, struct buf *error)
{
    if (rename(from, to) == 0)
        return ERR_OK;
    buf_printf(error, "%s can't be moved to %s: %s\n", from, to, strerror(errno));
    return ERR_IO;
}
