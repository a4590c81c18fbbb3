/* The form of the index in files: opening and lookups. Nothing in a file is believed before its
 * page's CRC was checked, and no count or offset is used before it was compared with the section it
 * points into. */
#include <stdio.h>
#include <stdlib.h>

#include "bucketd/core/index/bloom.h"
#include "bucketd/core/index/file.h"
#include "bucketd/core/log/log.h"
#include "common/assert.h"

/* Once a quarter of a large file is in memory, the rest is likely to follow. Then a page comes from
 * the disk with its neighbours: one read of 64 KiB costs little more than one of 4. */
#define POPULAR_SHARE 4ull
#define AROUND_BYTES  (64ull << 10)

static bool counts_agree(const struct index_files *files, const struct index_file *file);
static enum err take_header(struct index_file *file, const uint8_t *page, uint64_t size,
                            const struct format_salt *salt);
static enum err check_crcs(const struct index_file *file);
static const uint8_t *load_range(struct index_file *file, uint64_t offset, uint64_t len);
static bool load_pages(struct index_file *file, uint64_t from, uint64_t to);
static bool is_popular(const struct index_file *file);
static void hold(struct index_file *file, uint64_t more);

enum err index_open(struct disk *disk, const char *dir, const struct format_salt *salt,
                    struct index **ret_index)
{
    struct index_files *files = calloc(1, sizeof *files);
    ASSERT(files != NULL);
    enum err err = ERR_OK;
    bool waits = false; /* for all files at once */
    for (enum index_kind kind = INDEX_EVENTS; kind < INDEX_FILES && err == ERR_OK; kind++) {
        char path[INDEX_PATH_LEN_MAX];
        int len = snprintf(path, sizeof path, "%s/%s", dir, index_file_names[kind]);
        ASSERT(len > 0 && (size_t)len < sizeof path);
        err = index_file_open(&files->file[kind], kind, disk, path, salt);
        waits |= err == ERR_AGAIN;
        err = err == ERR_AGAIN ? ERR_OK : err;
    }
    if (err == ERR_OK && waits)
        err = ERR_AGAIN;
    if (err == ERR_OK && (!counts_agree(files, &files->file[INDEX_STREAMS]) ||
                          !counts_agree(files, &files->file[INDEX_PARTITIONS])))
        err = ERR_CORRUPT;
    if (err != ERR_OK) {
        index_files_free(files);
        return err;
    }
    struct index *index = calloc(1, sizeof *index);
    ASSERT(index != NULL);
    index->files = files;
    *ret_index = index;
    return ERR_OK;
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

enum err index_peek(struct disk *disk, const struct format_salt *salt,
                    struct index_counts *ret_counts)
{
    struct index_file file;
    char path[INDEX_PATH_LEN_MAX];
    index_file_path(salt->segment, index_file_names[INDEX_STREAMS], path);
    const enum err err = index_file_peek(&file, INDEX_STREAMS, disk, path, salt);
    if (err != ERR_OK)
        return err;
    *ret_counts = (struct index_counts){file.header.begun, file.header.terms};
    index_file_release(&file);
    return ERR_OK;
}

enum err index_files_open_terms(struct index_files *files)
{
    const enum err err = index_files_try_terms(files);
    return err == ERR_NOTFOUND ? ERR_CORRUPT : err;
}

/* It lies beside index.eidx. */
enum err index_files_try_terms(struct index_files *files)
{
    if (files->terms_open)
        return ERR_OK;
    const struct index_file *events = &files->file[INDEX_EVENTS];
    struct index_file *file = &files->terms;
    char path[INDEX_PATH_LEN_MAX];
    snprintf(path, sizeof path, "%.*s/" INDEX_TERMS_FILE,
             (int)(strrchr(events->path, '/') - events->path), events->path);
    const enum err err = index_file_open(file, INDEX_TERMS, events->disk, path, &events->salt);
    if (err != ERR_OK)
        return err;
    if (!counts_agree(files, file) || file->header.made_for != events->header.pages_crc) {
        index_file_release(file);
        return ERR_CORRUPT;
    }
    if (files->held_by_all != NULL)
        index_file_count_in(file, files->held_by_all);
    files->terms_open = true;
    return ERR_OK;
}

static bool counts_agree(const struct index_files *files, const struct index_file *file)
{
    const struct index_header *own = &files->file[INDEX_EVENTS].header;
    return file->header.events == own->events && file->header.terms == own->terms;
}

void index_files_free(struct index_files *files)
{
    for (enum index_kind kind = INDEX_EVENTS; kind < INDEX_FILES; kind++)
        index_file_release(&files->file[kind]);
    if (files->names_open)
        index_file_release(&files->names);
    if (files->terms_open)
        index_file_release(&files->terms);
    free(files);
}

uint32_t index_files_events(const struct index_files *files)
{
    return files->file[INDEX_EVENTS].header.events;
}

size_t index_files_memory(const struct index_files *files)
{
    size_t bytes = 0;
    for (enum index_kind kind = INDEX_EVENTS; kind < INDEX_FILES; kind++)
        bytes += files->file[kind].held;
    return bytes + files->names.held + files->terms.held;
}

/* --- lookups
 * -------------------------------------------------------------------------------------- */

/* The bucket to search; ERR_NOTFOUND where the bloom filter knows that the key isn't there. */
static enum err find_bucket(struct index_file *file, uint64_t hash, uint32_t *ret_from,
                            uint32_t *ret_to)
{
    const struct index_layout *layout = &file->layout;
    uint64_t line = layout->bloom + bloom_line(layout->bloom_lines, hash) * BLOOM_LINE_BYTES;
    const uint8_t *bloom = index_file_at(file, line, BLOOM_LINE_BYTES);
    if (bloom == NULL)
        return ERR_CORRUPT;
    if (!bloom_has(bloom, hash))
        return ERR_NOTFOUND;
    return index_file_bucket(file, index_bucket(layout, hash), ret_from, ret_to);
}

enum err index_files_find_event(struct index_files *files, const struct uuid *event_id,
                                uint32_t skip, uint32_t *ret_position)
{
    struct index_file *file = &files->file[INDEX_EVENTS];
    uint64_t hash = index_hash_event(file->header.hash_seed, event_id);
    uint32_t from, to;
    enum err err = find_bucket(file, hash, &from, &to);
    if (err != ERR_OK)
        return err;
    const size_t entry_bytes = sizeof(struct eidx_entry);
    const uint8_t *at =
        index_file_at(file, file->layout.entries + from * entry_bytes, (to - from) * entry_bytes);
    if (at == NULL)
        return ERR_CORRUPT;
    uint32_t tag = index_tag(&file->layout, hash);
    for (uint32_t i = from; i < to; i++, at += entry_bytes) {
        struct eidx_entry entry;
        memcpy(&entry, at, sizeof entry);
        if (entry.tag != tag || skip-- > 0)
            continue;
        *ret_position = entry.position;
        return ERR_OK;
    }
    return ERR_NOTFOUND;
}

enum err index_files_find_stream(struct index_files *files, uint32_t partition, struct span stream,
                                 struct index_stream *ret_stream)
{
    struct index_file *file = &files->file[INDEX_STREAMS];
    uint64_t hash = index_hash_stream(file->header.hash_seed, partition, stream);
    uint32_t from, to;
    enum err err = find_bucket(file, hash, &from, &to);
    if (err != ERR_OK)
        return err;
    const size_t tag_bytes = sizeof(uint32_t);
    const uint8_t *at =
        index_file_at(file, file->layout.tags + from * tag_bytes, (to - from) * tag_bytes);
    if (at == NULL)
        return ERR_CORRUPT;
    uint32_t tag = index_tag(&file->layout, hash);
    for (uint32_t i = from; i < to; i++, at += tag_bytes) {
        if (load_u32(at) != tag)
            continue;
        struct sidx_entry entry;
        if (index_file_stream(file, i, &entry) != ERR_OK)
            return ERR_CORRUPT;
        struct span name = index_file_name(file, &entry);
        if (name.ptr == NULL)
            return ERR_CORRUPT;
        if (entry.partition != partition || !span_equal(name, stream))
            continue;
        *ret_stream = (struct index_stream){entry.partition_key,
                                            entry.first_version,
                                            entry.count,
                                            i,
                                            index_file_first(&entry, name),
                                            {entry.list, entry.count}};
        return ERR_OK;
    }
    return ERR_NOTFOUND;
}

enum err index_file_find_term(struct index_file *file, uint64_t term, struct tidx_entry *ret_entry)
{
    uint32_t from, to;
    const enum err err = find_bucket(file, term, &from, &to);
    if (err != ERR_OK)
        return err;
    while (from < to) {
        const uint32_t middle = from + (to - from) / 2;
        struct tidx_entry entry;
        if (index_file_term(file, middle, &entry) != ERR_OK)
            return ERR_CORRUPT;
        if (entry.term == term) {
            *ret_entry = entry;
            return ERR_OK;
        }
        if (entry.term < term)
            from = middle + 1;
        else
            to = middle;
    }
    return ERR_NOTFOUND;
}

enum err index_files_next_stream(struct index_files *files, struct stream_cursor *cursor,
                                 struct span *ret_name)
{
    struct index_file *file = &files->file[INDEX_STREAMS];
    struct sidx_entry entry;
    if (cursor->at >= file->header.keys)
        return ERR_NOTFOUND;
    if (index_file_stream(file, cursor->at, &entry) != ERR_OK)
        return ERR_CORRUPT;
    *ret_name = index_file_name(file, &entry);
    if (ret_name->ptr == NULL)
        return ERR_CORRUPT;
    cursor->partition = entry.partition;
    cursor->stream = (struct index_stream){entry.partition_key,
                                           entry.first_version,
                                           entry.count,
                                           cursor->at++,
                                           index_file_first(&entry, *ret_name),
                                           {entry.list, entry.count}};
    return ERR_OK;
}

enum err index_files_find_partition(struct index_files *files, uint32_t partition,
                                    struct index_partition *ret_partition)
{
    struct index_file *file = &files->file[INDEX_PARTITIONS];
    uint32_t from = 0, to = file->header.keys;
    while (from < to) {
        uint32_t middle = from + (to - from) / 2;
        struct pidx_entry entry;
        if (index_file_partition(file, middle, &entry) != ERR_OK)
            return ERR_CORRUPT;
        if (entry.partition == partition) {
            *ret_partition = (struct index_partition){
                entry.first_seq, entry.count, middle, {entry.list, entry.count}};
            return ERR_OK;
        }
        if (entry.partition < partition)
            from = middle + 1;
        else
            to = middle;
    }
    return ERR_NOTFOUND;
}

enum err index_files_stream_position(struct index_files *files, const struct index_stream *stream,
                                     uint32_t i, uint32_t *ret_position)
{
    return index_file_position(&files->file[INDEX_STREAMS], stream->list.at, stream->list.count, i,
                               ret_position);
}

enum err index_files_partition_position(struct index_files *files,
                                        const struct index_partition *partition, uint32_t i,
                                        uint32_t *ret_position)
{
    return index_file_position(&files->file[INDEX_PARTITIONS], partition->list.at,
                               partition->list.count, i, ret_position);
}

/* --- one file
 * ------------------------------------------------------------------------------------- */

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

/* Checks the header's page and makes room for what it announces. salt NULL: as the header says. */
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
    if (file->held_by_all != NULL)
        *file->held_by_all -= file->held;
    free(file->checked);
    free(file->page_crcs);
    *file = (struct index_file){0};
}

void index_file_forget(struct index_file *file)
{
    struct disk *disk = file->disk;
    uint64_t pages = 0;
    for (uint64_t page = 0; page < file->layout.pages; page++)
        pages += index_file_has(file, page);
    disk->ops->unreserve(disk, file->memory, file->layout.page_crcs);
    file->bytes = file->memory = disk->ops->reserve(disk, file->layout.page_crcs);
    memset(file->checked, 0, (file->layout.pages + 7) / 8);
    hold(file, -pages * INDEX_PAGE);
}

void index_file_count_in(struct index_file *file, uint64_t *held_by_all)
{
    file->held_by_all = held_by_all;
    *held_by_all += file->held;
}

const uint8_t *index_file_at(struct index_file *file, uint64_t offset, uint64_t len)
{
    if (offset < INDEX_PAGE || offset > file->layout.page_crcs ||
        len > file->layout.page_crcs - offset)
        return NULL;
    bool in_one_page = len > 0 && offset % INDEX_PAGE + len <= INDEX_PAGE;
    if (in_one_page && index_file_has(file, offset / INDEX_PAGE))
        return file->bytes + offset;
    return load_range(file, offset, len);
}

/* Apart, so that the usual case saves no registers for it. */
__attribute__((noinline)) static const uint8_t *load_range(struct index_file *file, uint64_t offset,
                                                           uint64_t len)
{
    uint64_t end = align_up(offset + len, INDEX_PAGE) / INDEX_PAGE;
    for (uint64_t page = offset / INDEX_PAGE; page < end; page++) {
        if (index_file_has(file, page))
            continue;
        uint64_t to = page + 1;
        while (to < end && !index_file_has(file, to))
            to++;
        if (!load_pages(file, page, to))
            return NULL;
        page = to - 1;
    }
    return file->bytes + offset;
}

/* Pages from..to - 1, none of which was checked yet. */
static bool load_pages(struct index_file *file, uint64_t from, uint64_t to)
{
    const uint8_t *at = file->bytes + from * INDEX_PAGE;
    if (file->disk != NULL) {
        size_t want = (to - from) * INDEX_PAGE, len = 0;
        struct file *handle;
        if (file->disk->ops->open(file->disk, file->path, OPEN_READ, &handle) != ERR_OK)
            return false;
        enum err err = file->disk->ops->pread(file->disk, handle, from * INDEX_PAGE,
                                              file->memory + from * INDEX_PAGE, want, &len);
        if (err == ERR_AGAIN && is_popular(file))
            file->disk->ops->prefetch(
                file->disk, handle, from * INDEX_PAGE / AROUND_BYTES * AROUND_BYTES, AROUND_BYTES);
        file->disk->ops->close(file->disk, handle);
        file->waits = err == ERR_AGAIN;
        if (err != ERR_OK || len < want)
            return false;
    }
    for (uint64_t page = from; page < to; page++, at += INDEX_PAGE) {
        if (index_page_crc(&file->salt, file->kind, page, at) != file->page_crcs[page])
            return false;
        file->checked[page / 8] = (uint8_t)(file->checked[page / 8] | 1u << page % 8);
        hold(file, file->disk != NULL ? INDEX_PAGE : 0);
    }
    return true;
}

static bool is_popular(const struct index_file *file)
{
    return file->held >= file->layout.file_bytes / POPULAR_SHARE &&
           file->layout.file_bytes >= POPULAR_SHARE * AROUND_BYTES;
}

static void hold(struct index_file *file, uint64_t more)
{
    file->held += more;
    if (file->held_by_all != NULL)
        *file->held_by_all += more;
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
