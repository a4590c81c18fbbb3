/* A lookup table with right checksums may still lack a key. So `verify` adds up the hashes of each
 * segment's entries, and compares that with what the segment's index gives now. */
#include "supervisor/files/table_files.h"

#include <inttypes.h>
#include <jansson.h>
#include <stdio.h>

#include "bucketd/core/log/log.h"
#include "bucketd/core/tables/file.h"
#include "bucketd/core/tables/load.h"
#include "bucketd/readonly/disk_read.h"
#include "common/assert.h"
#include "common/json_line.h"

struct verifying {
    struct disk *disk;
    void (*on_wrong)(void *ctx, const char *name, bool is_outdated);
    void *ctx;
};

static void verify_name(void *ctx, const char *name);
static enum err check_entries(struct disk *disk, const struct table_file *file);
static enum err compare_with_index(struct disk *disk, const struct table_file *file, uint32_t i,
                                   uint64_t sum);
static void print_header(const struct table_file *file, bool json);
static void print_entry(const struct table_id *id, const struct table_entry *entry, bool json);

static uint64_t hash_of(const struct table_entry *entry)
{
    return (uint64_t)entry->hash << 16 | entry->more;
}

void table_files_verify(struct disk *disk,
                        void (*on_wrong)(void *ctx, const char *name, bool is_outdated), void *ctx)
{
    struct verifying verifying = {disk, on_wrong, ctx};
    const enum err err = disk->ops->list(disk, TABLES_DIR, verify_name, &verifying);
    /* The check of the sorted runs reports this error, since they share the directory. */
    (void)err;
}

static void verify_name(void *ctx, const char *name)
{
    const struct verifying *verifying = ctx;
    struct disk *disk = verifying->disk;
    struct table_file file;
    struct file *handle;
    char path[TABLE_PATH_LEN];
    if (!table_path_of_name(name, path))
        return;
    enum err err = table_file_open(disk, path, UINT64_MAX, &file);
    if (err == ERR_OK) {
        err = check_entries(disk, &file);
        table_file_release(&file);
    }
    if (err == ERR_OK)
        return;
    const bool is_outdated = err == ERR_CHANGED;
    err = disk->ops->open(disk, path, OPEN_READ, &handle);
    if (err == ERR_OK)
        disk->ops->close(disk, handle);
    if (err != ERR_NOTFOUND)
        verifying->on_wrong(verifying->ctx, name, is_outdated);
}

static enum err check_entries(struct disk *disk, const struct table_file *file)
{
    const struct table_header *header = &file->header;
    const uint32_t width = table_width(&header->id);
    struct table_reader reader = {.file = file};
    const struct table_page *page;
    uint64_t *sums = calloc(width, sizeof *sums);
    ASSERT(sums != NULL);
    enum err err;
    while ((err = table_reader_next(&reader, disk, &page)) == ERR_OK) {
        for (uint32_t i = 0; i < page->count; i++)
            sums[page->entries[i].segment] += hash_of(&page->entries[i]);
    }
    /* The hash chain tells whether the table is of this log. If not, the next start removes it, so
     * it isn't compared. */
    uint64_t chain = 0;
    const bool is_of_log =
        wal_peek_chain(disk, header->id.to, &chain) == ERR_OK && chain == header->chain;
    err = err == ERR_NOTFOUND ? ERR_OK : err;
    for (uint32_t i = 0; i < width && is_of_log && err == ERR_OK; i++)
        err = compare_with_index(disk, file, i, sums[i]);
    table_reader_release(&reader);
    free(sums);
    return err;
}

/* Compares the table's i-th segment with its index. A corrupt index is skipped, because it is
 * reported with its segment. In another edition of the segment the offsets differ, so only the
 * number of terms counts. If that has fallen, compaction should have removed the table first, and
 * ERR_CHANGED says that it is outdated. */
static enum err compare_with_index(struct disk *disk, const struct table_file *file, uint32_t i,
                                   uint64_t sum)
{
    const struct table_id *id = &file->header.id;
    const struct format_salt salt = {
        .cluster_id = id->cluster_id, .bucket = id->bucket, .segment = id->from + i};
    struct table_segment now;
    struct buf entries = {0};
    const enum err err = table_load_segment(disk, id->kind, &salt, &entries, &now);
    for (size_t k = 0; k < BUF_COUNT(struct table_entry, &entries); k++)
        sum -= hash_of(BUF_ITEMS(struct table_entry, &entries) + k);
    buf_release(&entries);
    if (err != ERR_OK)
        return ERR_OK;
    if (now.edition != file->segments[i].edition)
        return now.terms < file->segments[i].terms ? ERR_CHANGED : ERR_OK;
    return sum == 0 && memcmp(&now, &file->segments[i], sizeof now) == 0 ? ERR_OK : ERR_CORRUPT;
}

int table_files_dump(const char *path, bool json)
{
    struct disk *disk = disk_read_open_one("table", path);
    struct table_file file = {0};
    struct table_reader reader = {.file = &file};
    const struct table_page *page;
    enum err err = table_file_open(disk, "table", UINT64_MAX, &file);
    if (err == ERR_OK)
        print_header(&file, json);
    while (err == ERR_OK && (err = table_reader_next(&reader, disk, &page)) == ERR_OK) {
        for (uint32_t i = 0; i < page->count; i++)
            print_entry(&file.header.id, &page->entries[i], json);
    }
    table_reader_release(&reader);
    table_file_release(&file);
    disk_read_close(disk);
    if (err == ERR_NOTFOUND)
        return 0;
    if (json)
        json_line_print(json_pack("{s:s, s:s}", "type", "problem", "what", err_text(err)));
    else
        printf("DAMAGED: %s\n", err_text(err));
    return 1;
}

static void print_header(const struct table_file *file, bool json)
{
    const struct table_header *header = &file->header;
    const struct table_id *id = &header->id;
    const char *kind = table_kind_name(id->kind);
    if (json)
        json_line_print(json_pack("{s:s, s:s, s:I, s:I, s:I, s:I, s:I}", "type", "table", "kind",
                                  kind, "bucket", (json_int_t)id->bucket, "first_segment",
                                  (json_int_t)id->from, "last_segment", (json_int_t)id->to - 1,
                                  "entries", (json_int_t)header->entries, "filter_bytes",
                                  (json_int_t)table_filter_bytes(header)));
    else
        printf("lookup table of %s: bucket %" PRIu64 ", segments %" PRIu32 "..%" PRIu32
               ", entries %" PRIu64 ", filter bytes %" PRIu64 ", disk %016" PRIx64 "\n",
               kind, id->bucket, id->from, id->to - 1, header->entries, table_filter_bytes(header),
               id->disk_id);
    for (uint32_t i = 0; i < table_width(id); i++) {
        const struct table_segment *segment = &file->segments[i];
        if (json)
            json_line_print(json_pack("{s:s, s:I, s:I, s:I}", "type", "table_segment", "segment",
                                      (json_int_t)id->from + i, "entries",
                                      (json_int_t)segment->entries, "edition",
                                      (json_int_t)segment->edition));
        else
            printf("segment %" PRIu32 ": entries %" PRIu32 ", edition %08" PRIx32 "\n",
                   id->from + i, segment->entries, segment->edition);
    }
}

static void print_entry(const struct table_id *id, const struct table_entry *entry, bool json)
{
    char hash[16];
    snprintf(hash, sizeof hash, "%08" PRIx32 "%04" PRIx16, entry->hash, entry->more);
    if (json)
        json_line_print(json_pack("{s:s, s:s, s:I, s:I}", "type", "table_entry", "hash", hash,
                                  "segment", (json_int_t)id->from + entry->segment, "offset",
                                  (json_int_t)entry->offset));
    else
        printf("hash %s: segment %" PRIu32 ", offset %" PRIu32 "\n", hash,
               id->from + entry->segment, entry->offset);
}
