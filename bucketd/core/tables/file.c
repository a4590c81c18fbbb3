/* Reads and verifies the file of a lookup table. The fences stay in memory, so a lookup bisects
 * them and reads one page.
 *
 * Every section is verified before it is used:
 * 1. Opening checks the header's CRC and the file's size, then the CRCs of the directory and the
 *    filter.
 * 2. Each read of a page checks its CRC, its count, and that it begins with its fence.
 * 3. table_reader_next, which merges and background checks use, also verifies that a lookup would
 *    find each entry. */
#include "bucketd/core/tables/file.h"

#include <inttypes.h>
#include <stdio.h>

#include "bucketd/core/index/bloom.h"
#include "bucketd/core/log/decode.h"
#include "common/assert.h"
#include "common/crc32c.h"

/* A table_reader reads this many pages at a time. */
#define WINDOW_PAGES 16U

static enum err read_header(struct disk *disk, struct file *handle, struct table_file *file);
static enum err read_directory(struct disk *disk, struct file *handle, struct table_file *file);
static enum err read_filter(struct disk *disk, struct file *handle, struct table_file *file);
static bool is_in_order(const struct table_file *file, uint32_t number,
                        const struct table_page *page);

static enum err read_all(struct disk *disk, struct file *handle, uint64_t offset, void *to,
                         size_t len)
{
    size_t got = 0;
    const enum err err = len > 0 ? disk->ops->pread(disk, handle, offset, to, len, &got) : ERR_OK;
    return err == ERR_OK && got < len ? ERR_CORRUPT : err;
}

const char *table_kind_name(enum table_kind kind)
{
    static const char *const names[TABLE_KINDS] = {[TABLE_IDS] = "ids", [TABLE_TERMS] = "terms"};
    return names[kind];
}

void table_path(const struct table_id *id, char path[static TABLE_PATH_LEN])
{
    snprintf(path, TABLE_PATH_LEN, TABLES_DIR "/%s-%010" PRIu32 "-%010" PRIu32 TABLE_SUFFIX,
             table_kind_name(id->kind), id->from, id->to);
}

bool table_path_of_name(const char *name, char path[static TABLE_PATH_LEN])
{
    const int len = snprintf(path, TABLE_PATH_LEN, TABLES_DIR "/%s", name);
    return (size_t)len < TABLE_PATH_LEN &&
           strcmp(path + len - strlen(TABLE_SUFFIX), TABLE_SUFFIX) == 0;
}

uint32_t table_crc_base(const struct table_id *id)
{
    return crc32c(0, id, sizeof *id);
}

uint32_t table_header_crc(const struct table_header *header)
{
    return wal_crc_struct(table_crc_base(&header->id), 0, header, sizeof *header,
                          offsetof(struct table_header, crc));
}

uint32_t table_directory_crc(const struct table_file *file)
{
    const struct table_header *header = &file->header;
    const uint32_t crc =
        crc32c(file->base, file->segments, table_width(&header->id) * sizeof *file->segments);
    return crc32c(crc, file->fences, header->pages * sizeof *file->fences);
}

uint64_t table_directory_bytes(const struct table_header *header)
{
    return table_width(&header->id) * sizeof(struct table_segment) +
           header->pages * sizeof(uint64_t);
}

uint64_t table_filter_bytes(const struct table_header *header)
{
    return (uint64_t)header->filter_lines * BLOOM_LINE_BYTES;
}

uint64_t table_file_bytes(const struct table_header *header)
{
    return table_page_offset(header->pages) + table_directory_bytes(header) +
           table_filter_bytes(header);
}

enum err table_file_open(struct disk *disk, const char *path, uint64_t filter_bytes_max,
                         struct table_file *ret_file)
{
    struct table_file file = {0};
    struct file *handle;
    enum err err = disk->ops->open(disk, path, OPEN_RANDOM, &handle);
    if (err != ERR_OK)
        return err;
    snprintf(file.path, sizeof file.path, "%s", path);
    err = read_header(disk, handle, &file);
    if (err == ERR_OK)
        err = read_directory(disk, handle, &file);
    if (err == ERR_OK && file.header.filter_lines > 0 &&
        table_filter_bytes(&file.header) <= filter_bytes_max)
        err = read_filter(disk, handle, &file);
    disk->ops->close(disk, handle);
    if (err == ERR_OK)
        *ret_file = file;
    else
        table_file_release(&file);
    return err;
}

void table_file_release(struct table_file *file)
{
    free(file->segments);
    free(file->fences);
    free(file->filter);
    *file = (struct table_file){0};
}

static enum err read_header(struct disk *disk, struct file *handle, struct table_file *file)
{
    const struct table_header *header = &file->header;
    uint64_t size = 0;
    enum err err = disk->ops->size(disk, handle, &size);
    if (err == ERR_OK)
        err = read_all(disk, handle, 0, &file->header, sizeof *header);
    if (err != ERR_OK)
        return err;
    file->base = table_crc_base(&header->id);
    const bool is_valid = header->magic == TABLE_MAGIC && header->version == TABLE_VERSION &&
                          header->crc == table_header_crc(header) &&
                          header->id.kind < TABLE_KINDS && header->id.from < header->id.to &&
                          table_width(&header->id) <= TABLE_SEGMENTS_MAX &&
                          table_file_bytes(header) == size;
    return is_valid ? ERR_OK : ERR_CORRUPT;
}

static enum err read_directory(struct disk *disk, struct file *handle, struct table_file *file)
{
    const struct table_header *header = &file->header;
    const uint32_t width = table_width(&header->id);
    const uint64_t offset = table_page_offset(header->pages);
    const size_t segments_len = width * sizeof *file->segments;
    file->segments = calloc(width, sizeof *file->segments);
    file->fences = calloc((size_t)header->pages + 1, sizeof *file->fences);
    ASSERT(file->segments != NULL && file->fences != NULL);
    enum err err = read_all(disk, handle, offset, file->segments, segments_len);
    if (err == ERR_OK)
        err = read_all(disk, handle, offset + segments_len, file->fences,
                       header->pages * sizeof *file->fences);
    if (err != ERR_OK)
        return err;
    uint64_t entries = 0;
    for (uint32_t i = 0; i < width; i++)
        entries += file->segments[i].entries;
    return header->directory_crc == table_directory_crc(file) && entries == header->entries
               ? ERR_OK
               : ERR_CORRUPT;
}

static enum err read_filter(struct disk *disk, struct file *handle, struct table_file *file)
{
    const struct table_header *header = &file->header;
    const size_t len = table_filter_bytes(header);
    file->filter = malloc(len);
    ASSERT(file->filter != NULL);
    const enum err err = read_all(disk, handle, table_file_bytes(header) - len, file->filter, len);
    if (err != ERR_OK)
        return err;
    return header->filter_crc == crc32c(file->base, file->filter, len) ? ERR_OK : ERR_CORRUPT;
}

/* --- lookups --- */

uint8_t *table_filter_line(const struct table_file *file, uint32_t hash)
{
    return file->filter +
           bloom_line(file->header.filter_lines, table_filter_key(hash)) * BLOOM_LINE_BYTES;
}

bool table_file_may_have(const struct table_file *file, uint32_t hash)
{
    return file->filter == NULL || bloom_has(table_filter_line(file, hash), table_filter_key(hash));
}

uint32_t table_file_pages_up_to(const struct table_file *file, uint64_t key)
{
    uint32_t low = 0, high = file->header.pages;
    while (low < high) {
        const uint32_t middle = low + (high - low) / 2;
        if (file->fences[middle] <= key)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

uint32_t table_page_crc(const struct table_file *file, uint32_t number,
                        const struct table_page *page)
{
    return wal_record_crc(file->base, table_page_offset(number), (const uint8_t *)page,
                          sizeof *page);
}

enum err table_file_read(struct disk *disk, const struct table_file *file, uint32_t first,
                         uint32_t count, struct table_page *pages)
{
    struct file *handle;
    ASSERT(first + count <= file->header.pages);
    enum err err = disk->ops->open(disk, file->path, OPEN_READ, &handle);
    if (err == ERR_OK) {
        err = read_all(disk, handle, table_page_offset(first), pages, count * sizeof *pages);
        disk->ops->close(disk, handle);
    }
    for (uint32_t i = 0; i < count && err == ERR_OK; i++) {
        const struct table_page *page = &pages[i];
        if (page->crc != table_page_crc(file, first + i, page) || page->count == 0 ||
            page->count > TABLE_PAGE_ENTRIES ||
            table_entry_key(&page->entries[0]) != file->fences[first + i])
            err = ERR_CORRUPT;
    }
    return err == ERR_NOTFOUND ? ERR_CORRUPT : err;
}

/* --- all entries --- */

enum err table_reader_next(struct table_reader *reader, struct disk *disk,
                           const struct table_page **ret_page)
{
    const struct table_file *file = reader->file;
    if (reader->next_page == file->header.pages)
        return reader->entries == file->header.entries ? ERR_NOTFOUND : ERR_CORRUPT;
    if (reader->window_at == BUF_COUNT(struct table_page, &reader->window)) {
        const uint32_t count =
            (uint32_t)min_u64(WINDOW_PAGES, file->header.pages - reader->next_page);
        const size_t len = count * sizeof(struct table_page);
        reader->window.len = reader->window_at = 0;
        const enum err err = table_file_read(disk, file, reader->next_page, count,
                                             (void *)buf_reserve(&reader->window, len));
        if (err != ERR_OK)
            return err;
        reader->window.len = len;
    }
    const struct table_page *page =
        BUF_ITEMS(struct table_page, &reader->window) + reader->window_at;
    reader->entries += page->count;
    if (reader->entries > file->header.entries || !is_in_order(file, reader->next_page, page))
        return ERR_CORRUPT;
    reader->window_at++;
    reader->next_page++;
    *ret_page = page;
    return ERR_OK;
}

void table_reader_release(struct table_reader *reader)
{
    buf_release(&reader->window);
    *reader = (struct table_reader){0};
}

/* Returns true if a lookup would find each entry of this page: the keys ascend and stay below the
 * next fence, no group is too large, and the filter has each hash. */
static bool is_in_order(const struct table_file *file, uint32_t number,
                        const struct table_page *page)
{
    const uint32_t width = table_width(&file->header.id);
    uint64_t before = file->fences[number];
    uint32_t group = 0;
    for (uint32_t i = 0; i < page->count; i++) {
        const struct table_entry *entry = &page->entries[i];
        const uint64_t key = table_entry_key(entry);
        group = key == before ? group + 1 : 1;
        if (key < before || group > TABLE_GROUP_MAX || entry->segment >= width ||
            !table_file_may_have(file, entry->hash))
            return false;
        before = key;
    }
    return number + 1 == file->header.pages || before < file->fences[number + 1];
}
