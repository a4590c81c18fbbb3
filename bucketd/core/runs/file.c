/* Reads a run's file.
 *
 * The directory has two levels. The first hash of each page stays in memory, and is searched by
 * bisection. A page is searched by interpolation. Each page is validated when it is read: its
 * hashes ascend, and its slots lie before the directory. So no later step checks bounds again. */
#include "bucketd/core/runs/file.h"

#include <inttypes.h>
#include <stdio.h>

#include "bucketd/core/index/format.h"
#include "bucketd/core/log/decode.h"
#include "bucketd/core/log/segment.h"
#include "common/crc32c.h"

#define WINDOW_BYTES (256U << 10)
/* One read of so many pages costs a disk little more than that of one. */
#define AROUND_PAGES 32U

static enum err read_header(struct disk *disk, struct file *handle, struct run_file *file);
static bool is_ascending(const struct run_file *file, const struct run_page *page);
static enum err check_slot(const struct run_file *file, struct run_slot slot, const uint8_t *bytes,
                           struct span *ret_records);
static enum err next_slot(struct run_reader *reader, struct disk *disk);
static enum err fill_reader(struct run_reader *reader, struct disk *disk);

static enum err read_all(struct disk *disk, struct file *handle, uint64_t offset, void *to,
                         size_t len)
{
    size_t got = 0;
    const enum err err = disk->ops->pread(disk, handle, offset, to, len, &got);
    return err == ERR_OK && got < len ? ERR_CORRUPT : err;
}

static uint64_t page_offset(const struct run_file *file, uint32_t number)
{
    return file->header.directory + (uint64_t)number * sizeof(struct run_page);
}

static struct run_slot slot_of_page(const struct run_page *page, uint32_t i)
{
    const uint32_t offset = page->entries[i].offset;
    return (struct run_slot){offset, page->entries[i + 1].offset - offset};
}

/* A segment's stream.sidx is sorted by the same hash, so a merge needn't sort it. */
uint32_t run_hash(const struct format_salt *salt, uint32_t partition, struct span stream)
{
    return (uint32_t)(index_hash_stream(index_file_seed(salt), partition, stream) >> 32);
}

void run_file_path(const struct run_header *header, char path[static RUN_PATH_LEN])
{
    snprintf(path, RUN_PATH_LEN, RUNS_DIR "/%010" PRIu32 "-%010" PRIu32 "-%08" PRIx32 ".run",
             (uint32_t)header->id.from, (uint32_t)header->id.to, (uint32_t)header->hash_from);
}

bool run_file_is_name(const char *name)
{
    char path[RUN_PATH_LEN];
    return run_file_path_of_name(name, path) || strcmp(name, RUN_NEW_NAME) == 0;
}

bool run_file_path_of_name(const char *name, char path[static RUN_PATH_LEN])
{
    const int len = snprintf(path, RUN_PATH_LEN, RUNS_DIR "/%s", name);
    return (size_t)len < RUN_PATH_LEN && strcmp(path + len - 4, ".run") == 0;
}

uint32_t run_edition_families(struct disk *disk, const struct run_id *id, uint64_t from,
                              uint64_t to)
{
    struct format_salt salt = {.cluster_id = id->cluster_id, .bucket = id->bucket};
    struct segment_header header;
    uint32_t sum = 0;
    for (salt.segment = from; salt.segment < to; salt.segment++)
        sum += wal_header_peek(disk, &salt, &header) == ERR_OK ? run_edition_family(header.edition)
                                                               : 0;
    return sum;
}

uint32_t run_file_base(const struct run_header *header)
{
    return crc32c(crc32c(0, &header->id, sizeof header->id), &header->hash_from,
                  sizeof header->hash_from);
}

uint32_t run_header_crc(const struct run_header *header, struct span first_hashes)
{
    const uint32_t crc = wal_crc_struct(run_file_base(header), 0, header, sizeof *header,
                                        offsetof(struct run_header, crc));
    return first_hashes.len > 0 ? crc32c(crc, first_hashes.ptr, first_hashes.len) : crc;
}

enum err run_file_open(struct disk *disk, const char *path, struct run_file **ret_file)
{
    struct file *handle;
    enum err err = disk->ops->open(disk, path, OPEN_RANDOM, &handle);
    if (err != ERR_OK)
        return err;
    struct run_file *file = calloc(1, sizeof *file);
    ASSERT(file != NULL);
    snprintf(file->path, sizeof file->path, "%s", path);
    err = read_header(disk, handle, file);
    disk->ops->close(disk, handle);
    if (err == ERR_OK)
        *ret_file = file;
    else
        run_file_free(file);
    return err;
}

void run_file_free(struct run_file *file)
{
    free(file->first_hashes);
    free((void *)file->pages);
    free(file);
}

static enum err read_header(struct disk *disk, struct file *handle, struct run_file *file)
{
    const struct run_header *header = &file->header;
    uint64_t size = 0;
    enum err err = disk->ops->size(disk, handle, &size);
    if (err == ERR_OK)
        err = read_all(disk, handle, 0, &file->header, sizeof *header);
    if (err != ERR_OK)
        return err;
    file->page_count = (uint32_t)(((uint64_t)header->slots + RUN_PAGE_SLOTS - 1) / RUN_PAGE_SLOTS);
    if (header->magic != RUN_MAGIC || header->version != RUN_VERSION ||
        run_file_bytes(file) != size || header->id.from >= header->id.to ||
        header->hash_from >= header->hash_end || header->hash_end > RUN_HASH_END)
        return ERR_CORRUPT;
    const size_t len = file->page_count * sizeof(uint32_t);
    file->base = run_file_base(header);
    file->first_hashes = malloc(len + 1);
    file->pages = (struct cached_page **)calloc(file->page_count + 1, sizeof(void *));
    ASSERT(file->first_hashes != NULL && file->pages != NULL);
    err = read_all(disk, handle, page_offset(file, file->page_count), file->first_hashes, len);
    if (err == ERR_OK && header->crc != run_header_crc(header, span_of(file->first_hashes, len)))
        err = ERR_CORRUPT;
    return err;
}

/* --- lookups --- */

bool run_file_find_page(const struct run_file *file, uint32_t hash, uint32_t *ret_number)
{
    uint32_t low = 0, high = file->page_count;
    while (low < high) {
        const uint32_t middle = low + (high - low) / 2;
        if (file->first_hashes[middle] <= hash)
            low = middle + 1;
        else
            high = middle;
    }
    if (low > 0)
        *ret_number = low - 1;
    return low > 0;
}

enum err run_file_read_page(struct disk *disk, struct file *handle, const struct run_file *file,
                            uint32_t number, struct run_page *page)
{
    const uint64_t offset = page_offset(file, number);
    const enum err err = read_all(disk, handle, offset, page, sizeof *page);
    if (err == ERR_AGAIN) /* Every page of a directory is as likely to be needed. */
        disk->ops->prefetch(disk, handle, page_offset(file, number - number % AROUND_PAGES),
                            AROUND_PAGES * sizeof *page);
    if (err != ERR_OK)
        return err;
    const bool is_whole =
        page->crc == wal_record_crc(file->base, offset, (uint8_t *)page, sizeof *page) &&
        page->count >= 1 && page->count <= RUN_PAGE_SLOTS &&
        page->entries[0].hash == file->first_hashes[number] && is_ascending(file, page);
    return is_whole ? ERR_OK : ERR_CORRUPT;
}

static bool is_ascending(const struct run_file *file, const struct run_page *page)
{
    bool is_right = page->entries[page->count].offset <= file->header.directory &&
                    page->entries[page->count - 1].hash < file->header.hash_end;
    for (uint32_t i = 0; i < page->count; i++) {
        const uint32_t len = slot_of_page(page, i).len;
        is_right &= len > sizeof(uint32_t) && len <= RUN_SLOT_BYTES_MAX &&
                    (i == 0 || page->entries[i - 1].hash < page->entries[i].hash);
    }
    return is_right;
}

/* Hashes are spread evenly, so the entry is a few places from where it is expected. */
bool run_page_find(const struct run_page *page, uint32_t hash, struct run_slot *ret_slot)
{
    const uint32_t first = page->entries[0].hash, last = page->entries[page->count - 1].hash;
    if (hash < first || hash > last)
        return false;
    uint32_t i = (uint32_t)((uint64_t)(hash - first) * page->count / (last - first + 1ULL));
    while (page->entries[i].hash < hash)
        i++;
    while (page->entries[i].hash > hash)
        i--;
    if (page->entries[i].hash == hash)
        *ret_slot = slot_of_page(page, i);
    return page->entries[i].hash == hash;
}

enum err run_file_read_slot(struct disk *disk, struct file *handle, const struct run_file *file,
                            struct run_slot slot, struct buf *out, struct span *ret_records)
{
    uint8_t *to = buf_reserve(out, slot.len);
    enum err err = read_all(disk, handle, slot.offset, to, slot.len);
    if (err == ERR_OK)
        err = check_slot(file, slot, to, ret_records);
    out->len += err == ERR_OK ? slot.len : 0;
    return err;
}

void run_slot_seal(uint32_t base, struct run_slot slot, uint8_t *bytes)
{
    store_u32(bytes, wal_record_crc(base, slot.offset, bytes, slot.len));
}

static enum err check_slot(const struct run_file *file, struct run_slot slot, const uint8_t *bytes,
                           struct span *ret_records)
{
    if (load_u32(bytes) != wal_record_crc(file->base, slot.offset, bytes, slot.len))
        return ERR_CORRUPT;
    *ret_records = span_of(bytes + sizeof(uint32_t), slot.len - sizeof(uint32_t));
    return ERR_OK;
}

/* --- sequential reads --- */

void run_reader_begin(struct run_reader *reader, const struct run_file *file, uint64_t hash)
{
    reader->file = file;
    reader->hash_from = hash;
    reader->next_page = reader->next_slot = reader->page.count = 0;
    reader->window.len = reader->records.len = 0;
    (void)run_file_find_page(file, (uint32_t)hash, &reader->next_page);
}

enum err run_reader_next(struct run_reader *reader, struct disk *disk,
                         struct stream_record *ret_record)
{
    enum err err;
    while ((err = stream_record_read(&reader->records, ret_record)) == ERR_NOTFOUND &&
           (err = next_slot(reader, disk)) == ERR_OK)
        continue;
    return err;
}

void run_reader_release(struct run_reader *reader)
{
    buf_release(&reader->window);
}

static enum err next_slot(struct run_reader *reader, struct disk *disk)
{
    const struct run_page *page = &reader->page;
    for (;;) {
        while (reader->next_slot < page->count &&
               page->entries[reader->next_slot].hash < reader->hash_from)
            reader->next_slot++;
        if (reader->next_slot == page->count && reader->next_page == reader->file->page_count)
            return ERR_NOTFOUND;
        if (reader->next_slot < page->count && reader->window.len > 0 &&
            page->entries[reader->next_slot + 1].offset <=
                reader->window_offset + reader->window.len)
            break;
        const enum err err = fill_reader(reader, disk);
        if (err != ERR_OK)
            return err;
    }
    const struct run_slot slot = slot_of_page(page, reader->next_slot);
    reader->hash = page->entries[reader->next_slot++].hash;
    reader->read_bytes += slot.len;
    return check_slot(reader->file, slot,
                      reader->window.ptr + (slot.offset - reader->window_offset), &reader->records);
}

/* Fills the reader with the next directory page, or with the next slots of its page. */
static enum err fill_reader(struct run_reader *reader, struct disk *disk)
{
    struct run_page *page = &reader->page;
    struct file *handle;
    enum err err = disk->ops->open(disk, reader->file->path, OPEN_READ, &handle);
    if (err != ERR_OK)
        return err == ERR_NOTFOUND ? ERR_CORRUPT : err;
    reader->window.len = 0;
    if (reader->next_slot == page->count) {
        err = run_file_read_page(disk, handle, reader->file, reader->next_page++, page);
        reader->next_slot = 0;
    } else {
        const struct run_slot slot = slot_of_page(page, reader->next_slot);
        const size_t len = max_u64(
            slot.len, min_u64(WINDOW_BYTES, page->entries[page->count].offset - slot.offset));
        reader->window_offset = slot.offset;
        err = read_all(disk, handle, slot.offset, buf_extend(&reader->window, len), len);
    }
    disk->ops->close(disk, handle);
    return err;
}

enum err run_file_check(struct disk *disk, const struct run_file *file, uint64_t bytes,
                        uint64_t *hash)
{
    struct run_reader reader = {0};
    struct buf items = {0};
    struct stream_record record;
    enum err err;
    run_reader_begin(&reader, file, *hash);
    while ((err = run_reader_next(&reader, disk, &record)) == ERR_OK &&
           (reader.read_bytes <= bytes || reader.hash == *hash)) {
        *hash = reader.hash;
        items.len = 0;
        err = stream_record_unpack(&record, &items);
        if (err != ERR_OK)
            break;
    }
    *hash = err == ERR_NOTFOUND ? file->header.hash_end : reader.hash;
    buf_release(&items);
    run_reader_release(&reader);
    return err == ERR_NOTFOUND ? ERR_OK : err;
}
