/* A data directory counts as unused only if each log has one segment, can be read to its recorded
 * end without a problem, and has no data: no event, and unless a store replaces it, no group or
 * prepare either. Any doubt keeps the data. The check is made under the directory's lock, and the
 * removal is ordered so that the next start can finish an interrupted one. */
#include "supervisor/files/unused.h"

#include <errno.h>
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <unistd.h>

#include "bucketd/core/log/log.h"
#include "bucketd/readonly/disk_read.h"
#include "common/generation.h"
#include "common/layout.h"
#include "supervisor/files/tree.h"
#include "supervisor/node/datadir.h"
#include "supervisor/node/first_start.h"
#include "supervisor/node/meta.h"
#include "supervisor/node/swap.h"

/* Sets the bool at ctx if the record shows that the log was used. */
typedef void on_record_fn(void *ctx, uint64_t offset, const struct wal_record *record);

static enum err open_unused(const struct config *config, struct meta **ret_meta, struct buf *error);
static bool is_backup(const char *dir);
static bool is_unused(const struct meta *meta, uint32_t bucket, on_record_fn *on_record);
static on_record_fn find_data, find_event;
static enum err clear(struct meta *meta, struct buf *error);

enum err unused_check(const struct config *config, struct buf *error)
{
    struct meta *meta;
    enum err err = open_unused(config, &meta, error);
    if (err == ERR_OK)
        meta_close(meta);
    return err;
}

enum err unused_clear(const struct config *config, struct buf *error)
{
    struct datadir *datadir;
    struct meta *meta;
    enum err err = unused_check(config, error);
    if (err == ERR_OK)
        err = datadir_open(config, &datadir, error);
    if (err != ERR_OK)
        return err == ERR_NOTFOUND ? ERR_OK : err;
    err = open_unused(config, &meta, error); /* a node may have run until the lock was ours */
    if (err == ERR_OK) {
        err = clear(meta, error);
        meta_close(meta);
    }
    if (err == ERR_OK)
        fprintf(stderr, "sierradb: %s was of a single node without data, and is cleared\n",
                config->dir);
    datadir_close(datadir);
    return err == ERR_NOTFOUND ? ERR_OK : err;
}

enum err unused_clear_eventless(const char *dir, struct buf *error)
{
    struct meta *meta;
    enum err err = meta_read(dir, &meta, error);
    if (err != ERR_OK)
        return err == ERR_NOTFOUND ? ERR_OK : err;
    for (uint32_t bucket = 0; bucket < meta->bucket_count && err == ERR_OK; bucket++)
        err = is_unused(meta, bucket, find_event) ? ERR_OK : ERR_EXISTS;
    if (err == ERR_OK)
        err = clear(meta, error);
    meta_close(meta);
    return err;
}

/* Reads meta.json if the directory is that of an unused single node, and is to be cleared. Returns
 * ERR_CONFIG if a node with data is configured for a cluster, and otherwise ERR_NOTFOUND. */
static enum err open_unused(const struct config *config, struct meta **ret_meta, struct buf *error)
{
    struct meta *meta;
    struct buf ignored = {0}; /* the start reads the file again, and reports it */
    enum err err = is_backup(config->dir) ? ERR_NOTFOUND : meta_read(config->dir, &meta, &ignored);
    buf_release(&ignored);
    if (err != ERR_OK)
        return ERR_NOTFOUND;
    /* The logs are read only if the decision depends on them. */
    const struct first_start_facts if_unused = {
        .holding = meta_is_provisional(meta) ? HOLDS_PROVISIONAL : HOLDS_UNUSED,
        .bucket_count = meta->bucket_count};
    if (meta->listed || meta->node_count > 1 ||
        first_start_decide(config, &if_unused) != START_CLEAR)
        err = ERR_NOTFOUND;
    const enum err if_used =
        config_joins(config) || config->node.count > 1 ? ERR_CONFIG : ERR_NOTFOUND;
    for (uint32_t bucket = 0; bucket < meta->bucket_count && err == ERR_OK; bucket++)
        err = is_unused(meta, bucket, find_data) ? ERR_OK : if_used;
    if (err == ERR_CONFIG)
        buf_printf(error,
                   "the configuration is for node %u of a cluster, but %s has the data of a single "
                   "node.\nTo keep the data, start this node as before, and let others join it "
                   "(`sierradb cluster add`). To give it up, empty the directory.\n",
                   config->node.index, config->dir);
    if (err == ERR_OK)
        *ret_meta = meta;
    else
        meta_close(meta);
    return err;
}

/* A backup is never cleared. The start refuses it, and says what it is. */
static bool is_backup(const char *dir)
{
    char path[PATH_MAX];
    (void)snprintf(path, sizeof path, "%s/" DATADIR_BACKUP_FILE, dir);
    return access(path, F_OK) == 0;
}

static bool is_unused(const struct meta *meta, uint32_t bucket, on_record_fn *on_record)
{
    const struct layout_path path = layout_bucket(meta->dir, bucket);
    if (access(path.text, F_OK) != 0)
        return errno == ENOENT && !meta_had_log(meta, bucket);
    bool used = false;
    struct wal_scan_result result;
    struct format_salt salt = {.cluster_id = meta->cluster_id, .bucket = bucket};
    struct newest_record newest;
    struct wal_ends ends;
    bool is_inferred;
    struct wal_scan scan = {.ctx = &used, .on_record = on_record, .ends = &ends};
    struct disk *disk = disk_read_open(path.text);
    enum err err = wal_ends_read(disk, &salt, &ends);
    if (wal_newest_find(disk, &salt, &newest, &is_inferred) == ERR_OK && newest.segment > 0)
        err = ERR_EXISTS;
    if (err == ERR_OK)
        err = wal_scan_segment(disk, 0, &salt, &scan, &result);
    disk_read_close(disk);
    if (err == ERR_NOTFOUND)
        return !meta_had_log(meta, bucket);
    return err == ERR_OK && !used && !result.sealed && result.problems == 0;
}

static void find_event(void *ctx, uint64_t, const struct wal_record *record)
{
    *(bool *)ctx |= record->kind == ENTRY_TX;
}

static void find_data(void *ctx, uint64_t, const struct wal_record *record)
{
    *(bool *)ctx |= entry_traits(record->kind).is_data || record->kind == ENTRY_PREPARE;
}

/* Removes the node's data. meta.json first forgets the logs, so that their absence isn't taken for
 * a loss. It is itself removed last, because a start refuses buckets without it. */
static enum err clear(struct meta *meta, struct buf *error)
{
    char buckets[PATH_MAX], file[PATH_MAX];
    (void)snprintf(buckets, sizeof buckets, "%s/buckets", meta->dir);
    (void)snprintf(file, sizeof file, "%s/meta.json", meta->dir);
    for (uint32_t bucket = 0; bucket < meta->bucket_count; bucket++)
        meta_drop_log(meta, bucket);
    enum err err = meta_save(meta, error);
    if (err != ERR_OK)
        return err;
    (void)unlink(layout_path(meta->dir, "last-backup").text);
    const bool is_tidy = /* A split may have left these, and only this meta.json knows of them. */
        (meta->split.next_generation == GENERATION_NONE ||
         tree_remove(layout_path(meta->dir, SPLIT_DIR_NEXT).text)) &&
        (!meta->split.has_previous || swap_remove_parents(meta->dir, error) == ERR_OK);
    if (!is_tidy || !tree_remove(buckets) || !tree_sync(meta->dir) || unlink(file) != 0) {
        buf_printf(error, "%s is of a node without data, but can't be cleared: empty it\n",
                   meta->dir);
        return ERR_IO;
    }
    return ERR_OK;
}
