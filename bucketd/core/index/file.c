/* Reads one index file of a sealed segment, and gives checked access to its entries. Opening
 * verifies the header and the table of CRCs. Nothing else is believed before its page's CRC was
 * checked, and no count or offset is used before it was compared with the section it points into.
 *
 * An entry describes a stream, a partition or a term, and has a list of its events' offsets. A
 * `bucket` here is a range of entries in the file's hash fanout. */
#include "bucketd/core/index/file.h"

#include <stdio.h>
#include <stdlib.h>

#include "bucketd/core/log/log.h"
#include "common/assert.h"

/* Once a quarter of a large file is in memory, the rest is likely to follow, if it fits. Then a
 * page comes from the disk with its neighbours: one read of 64 KiB costs little more than one of 4.
 */
#define POPULAR_SHARE 4ULL
#define AROUND_BYTES  (64ULL << 10)

static enum err take_header(struct index_file *file, const uint8_t *page, uint64_t size,
                            const struct format_salt *salt);
static enum err check_crcs(const struct index_file *file);
static const uint8_t *load_range(struct index_file *file, uint64_t offset, uint64_t len);
static const uint8_t *join_cached(struct index_file *file, uint64_t offset, uint64_t len);
static const uint8_t *load_cached(struct index_file *file, uint64_t page);
static bool load_own(struct index_file *file, uint64_t from, uint64_t to);
static bool read_pages(struct index_file *file, uint64_t from, uint64_t to, uint8_t *memory);
static bool is_popular(const struct index_file *file);
static void hold(struct index_file *file, uint64_t more);

static bool is_checked(const struct index_file *file, uint64_t page)
{
    return (file->checked[page / 8] >> page % 8 & 1) != 0;
}

static bool is_whole(const struct index_file *file, uint64_t page, const uint8_t *bytes)
{
    return index_page_crc(&file->salt, file->kind, page, bytes) == file->page_crcs[page];
}

const char *index_file_path(uint64_t segment, const char *name,
                            char path[static INDEX_PATH_LEN_MAX])
{
    char dir[32];
    const int len =
        snprintf(path, INDEX_PATH_LEN_MAX, "%s/%s", wal_segment_dir(segment, dir), name);
    ASSERT(len > 0 && (size_t)len < INDEX_PATH_LEN_MAX);
    return path;
}

enum err index_file_open(struct index_file *file, enum index_kind kind, struct disk *disk,
                         const char *path, const struct format_salt *salt)
{
    enum err err = index_file_peek(file, kind, disk, path, salt);
    if (err == ERR_OK)
        file->bytes = file->memory = disk->ops->reserve(disk, file->layout.page_crcs);
    return err;
}

enum err index_file_peek(struct index_file *file, enum index_kind kind, struct disk *disk,
                         const char *path, const struct format_salt *salt)
{
    struct index_file new = {.kind = kind, .disk = disk};
    uint8_t page[INDEX_PAGE];
    struct file *handle;
    enum err err = disk->ops->open(disk, path, OPEN_READ, &handle);
    if (err != ERR_OK)
        return err;
    uint64_t size = 0;
    size_t len = 0;
    err = disk->ops->size(disk, handle, &size);
    if (err == ERR_OK)
        err = disk->ops->pread(disk, handle, 0, page, sizeof page, &len);
    if (err == ERR_OK)
        err = len < sizeof page ? ERR_CORRUPT : take_header(&new, page, size, salt);
    if (err == ERR_OK)
        err = disk->ops->pread(disk, handle, new.layout.page_crcs, new.page_crcs,
                               new.layout.pages * sizeof(uint32_t), &len);
    disk->ops->close(disk, handle);
    if (err == ERR_IO) /* an unreadable sector: the file is to be made anew, like a damaged one */
        err = ERR_CORRUPT;
    if (err == ERR_OK)
        err = check_crcs(&new);
    if (err != ERR_OK) {
        index_file_release(&new);
        return err;
    }
    size_t path_len = strlen(path);
    ASSERT(path_len < sizeof new.path);
    memcpy(new.path, path, path_len);
    *file = new;
    return ERR_OK;
}

enum err index_file_init(struct index_file *file, enum index_kind kind, struct span bytes)
{
    if (bytes.len < INDEX_PAGE)
        return ERR_CORRUPT;
    struct index_file new = {.kind = kind, .bytes = bytes.ptr};
    enum err err = take_header(&new, bytes.ptr, bytes.len, NULL);
    if (err == ERR_OK) {
        memcpy(new.page_crcs, bytes.ptr + new.layout.page_crcs,
               new.layout.pages * sizeof(uint32_t));
        err = check_crcs(&new);
    }
    if (err != ERR_OK) {
        index_file_release(&new);
        return err;
    }
    *file = new;
    return ERR_OK;
}

/* Checks the header's page and makes room for what it announces. If `salt` is NULL, the file may
 * belong to any segment. */
static enum err take_header(struct index_file *file, const uint8_t *page, uint64_t size,
                            const struct format_salt *salt)
{
    struct index_header *header = &file->header;
    memcpy(header, page, sizeof *header);
    file->salt = (struct format_salt){header->cluster_id, header->bucket, header->segment, 0};
    bool own = salt == NULL || (uuid_equal(&salt->cluster_id, &header->cluster_id) &&
                                salt->bucket == header->bucket && salt->segment == header->segment);
    bool known = header->version == INDEX_VERSION ||
                 (header->version == INDEX_VERSION_TRIMMED && file->kind == INDEX_STREAMS);
    if (!own || header->magic != index_magic(file->kind) || !known ||
        header->crc != index_header_crc(&file->salt, file->kind, page) ||
        !index_layout(header, file->kind, &file->layout) || header->file_bytes != size ||
        file->layout.file_bytes != size)
        return ERR_CORRUPT;
    size_t bits = (file->layout.pages + 7) / 8, crcs = file->layout.pages * sizeof(uint32_t);
    file->checked = calloc(1, bits);
    file->page_crcs = calloc(1, crcs);
    ASSERT(file->checked != NULL && file->page_crcs != NULL);
    file->held = sizeof *file + bits + crcs;
    return ERR_OK;
}

static enum err check_crcs(const struct index_file *file)
{
    struct span crcs = span_of(file->page_crcs, file->layout.pages * sizeof(uint32_t));
    bool right = index_pages_crc(&file->salt, file->kind, crcs) == file->header.pages_crc;
    return right ? ERR_OK : ERR_CORRUPT;
}

void index_file_release(struct index_file *file)
{
    if (file->memory != NULL)
        file->disk->ops->unreserve(file->disk, file->memory, file->layout.page_crcs);
    if (file->pages != NULL)
        index_cache_drop(file->cache, file->pages, file->layout.pages);
    if (file->cache != NULL)
        index_cache_unpin(file->cache, file->held);
    free((void *)file->pages);
    free(file->checked);
    free(file->page_crcs);
    *file = (struct index_file){0};
}

void index_file_forget(struct index_file *file)
{
    struct disk *disk = file->disk;
    uint64_t pages = 0;
    ASSERT(file->memory != NULL);
    for (uint64_t page = 0; page < file->layout.pages; page++)
        pages += is_checked(file, page);
    disk->ops->unreserve(disk, file->memory, file->layout.page_crcs);
    file->bytes = file->memory = disk->ops->reserve(disk, file->layout.page_crcs);
    memset(file->checked, 0, (file->layout.pages + 7) / 8);
    hold(file, -pages * INDEX_PAGE);
}

void index_file_use_cache(struct index_file *file, struct index_cache *cache)
{
    ASSERT(file->cache == NULL);
    if (file->bytes == NULL) {
        file->pages = (struct cached_page **)calloc(file->layout.pages, sizeof(void *));
        ASSERT(file->pages != NULL);
        file->held += file->layout.pages * sizeof(void *);
    }
    file->cache = cache;
    index_cache_pin(cache, file->held);
}

/* Bytes that were joined from cached pages lie in the cache's scratch buffer, until the next such
 * call. */
const uint8_t *index_file_at(struct index_file *file, uint64_t offset, uint64_t len)
{
    if (offset < INDEX_PAGE || offset > file->layout.page_crcs ||
        len > file->layout.page_crcs - offset)
        return NULL;
    const uint64_t page = offset / INDEX_PAGE;
    const bool in_one_page = len > 0 && offset % INDEX_PAGE + len <= INDEX_PAGE;
    if (file->pages == NULL)
        return in_one_page && is_checked(file, page) ? file->bytes + offset
                                                     : load_range(file, offset, len);
    const uint8_t *bytes = in_one_page ? index_cache_use(file->pages[page]) : NULL;
    return bytes != NULL ? bytes + offset % INDEX_PAGE : join_cached(file, offset, len);
}

/* load_range and join_cached aren't inlined, so that the fast path of index_file_at saves no
 * registers for them. */
__attribute__((noinline)) static const uint8_t *load_range(struct index_file *file, uint64_t offset,
                                                           uint64_t len)
{
    uint64_t end = align_up(offset + len, INDEX_PAGE) / INDEX_PAGE;
    for (uint64_t page = offset / INDEX_PAGE; page < end; page++) {
        if (is_checked(file, page))
            continue;
        uint64_t to = page + 1;
        while (to < end && !is_checked(file, to))
            to++;
        if (!load_own(file, page, to))
            return NULL;
        page = to - 1;
    }
    return file->bytes + offset;
}

/* Copies the bytes together from their pages. It goes on after a miss, so that all missing pages
 * come in one round trip. */
__attribute__((noinline)) static const uint8_t *join_cached(struct index_file *file,
                                                            uint64_t offset, uint64_t len)
{
    uint8_t *joined = buf_reserve(&file->cache->scratch, len + 1);
    bool waits = false;
    for (uint64_t done = 0, piece; done < len; done += piece) {
        const uint64_t page = (offset + done) / INDEX_PAGE;
        const uint64_t at = (offset + done) % INDEX_PAGE;
        const uint8_t *bytes = file->pages[page] != NULL ? index_cache_use(file->pages[page])
                                                         : load_cached(file, page);
        piece = min_u64(len - done, INDEX_PAGE - at);
        if (bytes != NULL)
            memcpy(joined + done, bytes + at, piece);
        else if (file->waits)
            waits = true;
        else if (!waits)
            return NULL;
    }
    file->waits = waits;
    return waits ? NULL : joined;
}

static const uint8_t *load_cached(struct index_file *file, uint64_t page)
{
    uint8_t *bytes = index_cache_add(file->cache, &file->pages[page], INDEX_PAGE);
    if (read_pages(file, page, page + 1, bytes) && is_whole(file, page, bytes))
        return bytes;
    index_cache_drop(file->cache, &file->pages[page], 1);
    return NULL;
}

/* Loads the pages from..to - 1, none of which was checked yet. */
static bool load_own(struct index_file *file, uint64_t from, uint64_t to)
{
    if (file->disk != NULL && !read_pages(file, from, to, file->memory + from * INDEX_PAGE))
        return false;
    for (uint64_t page = from; page < to; page++) {
        if (!is_whole(file, page, file->bytes + page * INDEX_PAGE))
            return false;
        file->checked[page / 8] = (uint8_t)(file->checked[page / 8] | 1U << page % 8);
        hold(file, file->disk != NULL ? INDEX_PAGE : 0);
    }
    return true;
}

static bool read_pages(struct index_file *file, uint64_t from, uint64_t to, uint8_t *memory)
{
    struct disk *disk = file->disk;
    const size_t want = (to - from) * INDEX_PAGE;
    size_t len = 0;
    struct file *handle;
    file->waits = false;
    if (disk->ops->open(disk, file->path, OPEN_READ, &handle) != ERR_OK)
        return false;
    const enum err err = disk->ops->pread(disk, handle, from * INDEX_PAGE, memory, want, &len);
    if (err == ERR_AGAIN && is_popular(file))
        disk->ops->prefetch(disk, handle, from * INDEX_PAGE / AROUND_BYTES * AROUND_BYTES,
                            AROUND_BYTES);
    disk->ops->close(disk, handle);
    file->waits = err == ERR_AGAIN;
    return err == ERR_OK && len == want;
}

static bool is_popular(const struct index_file *file)
{
    const uint64_t bytes = file->layout.file_bytes;
    if (file->pages == NULL || bytes < POPULAR_SHARE * AROUND_BYTES ||
        file->cache->bytes + bytes > file->cache->bytes_max)
        return false;
    uint64_t cached = 0;
    for (uint64_t page = 0; page < file->layout.pages; page++)
        cached += file->pages[page] != NULL;
    return cached >= file->layout.pages / POPULAR_SHARE;
}

/* Counts memory that the file holds outside the cache's pages. `more` may be negative, modulo
 * 2^64. */
static void hold(struct index_file *file, uint64_t more)
{
    file->held += more;
    if (file->cache != NULL)
        index_cache_pin(file->cache, more);
}

enum err index_file_bucket(struct index_file *file, uint32_t bucket, uint32_t *ret_from,
                           uint32_t *ret_to)
{
    const uint8_t *at =
        index_file_at(file, file->layout.fanout + bucket * sizeof(uint32_t), 2 * sizeof(uint32_t));
    if (at == NULL)
        return ERR_CORRUPT;
    uint32_t from = load_u32(at), to = load_u32(at + sizeof from);
    if (from > to || to > file->header.keys)
        return ERR_CORRUPT;
    *ret_from = from;
    *ret_to = to;
    return ERR_OK;
}

static bool list_fits(const struct index_file *file, uint64_t first, uint32_t list, uint32_t count)
{
    if (count == 0 || first > UINT64_MAX - count)
        return false;
    return count == 1 || (list <= file->header.listed && count <= file->header.listed - list);
}

enum err index_file_stream(struct index_file *file, uint32_t slot, struct sidx_entry *ret_entry)
{
    ASSERT(slot < file->header.keys);
    struct sidx_entry entry;
    const uint8_t *at =
        index_file_at(file, file->layout.entries + slot * sizeof entry, sizeof entry);
    if (at == NULL)
        return ERR_CORRUPT;
    memcpy(&entry, at, sizeof entry);
    /* A stream that was only trimmed in this segment has an entry without events. */
    bool only_trimmed = entry.count == 0 && entry.trimmed && entry.first_version > 0;
    if (!only_trimmed && !list_fits(file, entry.first_version, entry.list, entry.count))
        return ERR_CORRUPT;
    *ret_entry = entry;
    return ERR_OK;
}

enum err index_file_partition(struct index_file *file, uint32_t slot, struct pidx_entry *ret_entry)
{
    ASSERT(slot < file->header.keys);
    struct pidx_entry entry;
    const uint8_t *at =
        index_file_at(file, file->layout.entries + slot * sizeof entry, sizeof entry);
    if (at == NULL)
        return ERR_CORRUPT;
    memcpy(&entry, at, sizeof entry);
    if (!list_fits(file, entry.first_seq, entry.list, entry.count))
        return ERR_CORRUPT;
    *ret_entry = entry;
    return ERR_OK;
}

enum err index_file_term(struct index_file *file, uint32_t slot, struct tidx_entry *ret_entry)
{
    ASSERT(slot < file->header.keys);
    struct tidx_entry entry;
    const uint8_t *at =
        index_file_at(file, file->layout.entries + slot * sizeof entry, sizeof entry);
    if (at == NULL)
        return ERR_CORRUPT;
    memcpy(&entry, at, sizeof entry);
    if (!list_fits(file, 0, entry.list, entry.count))
        return ERR_CORRUPT;
    *ret_entry = entry;
    return ERR_OK;
}

/* A trimmed stream's first version follows its name, so those 8 bytes are loaded too. */
struct span index_file_name(struct index_file *file, const struct sidx_entry *entry)
{
    uint64_t offset = entry->name * (uint64_t)INDEX_NAME_UNIT;
    uint64_t len = entry->name_len + (entry->trimmed ? sizeof(uint64_t) : 0);
    if (offset > file->header.name_bytes || len > file->header.name_bytes - offset)
        return span_of(NULL, 0);
    return span_of(index_file_at(file, file->layout.names + offset, len), entry->name_len);
}

enum err index_file_position(struct index_file *file, uint32_t list, uint32_t count, uint32_t i,
                             uint32_t *ret_position)
{
    if (i >= count)
        return ERR_CORRUPT;
    if (count == 1) {
        *ret_position = list;
        return ERR_OK;
    }
    uint64_t number = (uint64_t)list + i;
    const uint8_t *at =
        index_file_at(file, file->layout.lists + number * sizeof(uint32_t), sizeof(uint32_t));
    if (at == NULL)
        return ERR_CORRUPT;
    *ret_position = load_u32(at);
    return ERR_OK;
}
