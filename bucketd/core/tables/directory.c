/* Decides which files of lookup tables a start uses, and sweeps all others away.
 *
 * A crash may have left the inputs of a merge beside its output, or a file that was being written.
 * A start uses a file only if all of these hold:
 * 1. It has a complete table's name, and its header and directory are intact.
 * 2. It belongs to this cluster, bucket and disk, and covers only sealed segments.
 * 3. Its hash chain is the log's at the end of those segments, so it describes the same events.
 * 4. No wider table covers it.
 *
 * Tables are derived data, so rejecting a file is always safe. A start reads one checkpoint for
 * each table, whatever the number of segments. */
#include "bucketd/core/tables/tables.h"

struct listing {
    const struct tables *tables;
    struct buf paths; /* the paths of this kind's files, each with its terminator */
};

static enum err list_files(struct listing *listing, struct disk *disk);
static void take(struct tables *tables, const char *path);
static bool fits(const struct tables *tables, const struct table_file *file);
static bool is_kept(const struct tables *tables, const char *const *kept, const char *path);

/* The listing is sorted by name. So of the tables that begin with the same segment, the widest
 * comes last and replaces the others. Its other inputs come after it, and are already covered. */
bool tables_open(struct tables *tables)
{
    struct listing listing = {.tables = tables};
    const enum err err = list_files(&listing, tables->segments->config.env->disk);
    uint32_t files = 0;
    for (size_t at = 0; at < listing.paths.len; files++) {
        const char *path = (const char *)listing.paths.ptr + at;
        take(tables, path);
        at += strlen(path) + 1;
    }
    buf_release(&listing.paths);
    return err != ERR_OK || files > tables->count;
}

enum err tables_sweep(const struct tables *tables, struct disk *disk, const char *const *kept)
{
    struct listing listing = {.tables = tables};
    enum err err = list_files(&listing, disk);
    for (size_t at = 0; at < listing.paths.len;) {
        const char *path = (const char *)listing.paths.ptr + at;
        const enum err removed =
            is_kept(tables, kept, path) ? ERR_OK : disk->ops->unlink(disk, path);
        err = removed == ERR_OK || removed == ERR_NOTFOUND ? err : removed;
        at += strlen(path) + 1;
    }
    buf_release(&listing.paths);
    if (err == ERR_OK)
        err = disk->ops->sync_dir(disk, TABLES_DIR);
    return err == ERR_NOTFOUND ? ERR_OK : err;
}

static void on_name(void *ctx, const char *name)
{
    struct listing *listing = ctx;
    const char *kind = table_kind_name(listing->tables->kind);
    if (strncmp(name, kind, strlen(kind)) != 0 || strstr(name, TABLE_SUFFIX) == NULL)
        return;
    buf_printf(&listing->paths, TABLES_DIR "/%s", name);
    buf_append_zeros(&listing->paths, 1);
}

static enum err list_files(struct listing *listing, struct disk *disk)
{
    const enum err err = disk->ops->list(disk, TABLES_DIR, on_name, listing);
    return err == ERR_NOTFOUND ? ERR_OK : err;
}

static void take(struct tables *tables, const char *path)
{
    struct disk *disk = tables->segments->config.env->disk;
    struct table_file file;
    char complete[TABLE_PATH_LEN];
    if (!table_path_of_name(strrchr(path, '/') + 1, complete))
        return;
    const enum err err = table_file_open(disk, path, tables_filter_bytes_max(tables), &file);
    if (err != ERR_OK) {
        tables_note_damage(tables, path, err);
        return;
    }
    const struct table_range last = tables->count > 0
                                        ? table_range_of(tables->list[tables->count - 1])
                                        : (struct table_range){0};
    const uint32_t from = file.header.id.from;
    if ((from == last.from || from >= last.to) && fits(tables, &file))
        tables_add(tables, &file);
    else
        table_file_release(&file);
}

/* Conditions 2 and 3. Compaction doesn't change the chain, so a table outlives it. */
static bool fits(const struct tables *tables, const struct table_file *file)
{
    const struct segments *segments = tables->segments;
    const struct table_header *header = &file->header;
    const struct table_id id =
        tables_id_of(tables, (struct table_range){header->id.from, header->id.to});
    char path[TABLE_PATH_LEN];
    uint64_t chain = 0;
    table_path(&id, path);
    return memcmp(&header->id, &id, sizeof id) == 0 && strcmp(path, file->path) == 0 &&
           id.to <= segments->list[segments->count - 1].number &&
           wal_peek_chain(segments->config.env->disk, id.to, &chain) == ERR_OK &&
           chain == header->chain;
}

static bool is_kept(const struct tables *tables, const char *const *kept, const char *path)
{
    for (uint32_t i = 0; i < tables->count; i++) {
        if (strcmp(tables->list[i]->file.path, path) == 0)
            return true;
    }
    while (*kept != NULL && strcmp(*kept, path) != 0)
        kept++;
    return *kept != NULL;
}
