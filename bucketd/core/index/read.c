/* The form of a segment's index in files: which of them are open, and lookups. Each file is opened
 * by the first lookup that needs it, and is then compared with the data and the other files. */
#include <stdio.h>
#include <stdlib.h>

#include "bucketd/core/index/bloom.h"
#include "bucketd/core/index/file.h"
#include "bucketd/core/index/origin.h"
#include "common/assert.h"

/* Of an index in files, without any of them. */
#define FILES_BYTES (sizeof(struct index) + sizeof(struct index_files))

static enum err open_file(struct index_files *files, enum index_kind kind);
static enum err check_origin(struct index_files *files, enum index_kind kind);
static enum err check_last_event(struct index_files *files, enum index_kind kind,
                                 uint64_t data_end);
static enum err find_at(struct index_files *files, enum index_kind kind,
                        const struct origin_event *last);
static bool fits_the_others(const struct index_files *files, const struct index_file *file);

struct index *index_attach(struct disk *disk, const char *dir, const struct format_salt *salt,
                           struct index_cache *cache)
{
    struct index *index = calloc(1, sizeof *index);
    struct index_files *files = malloc(sizeof *files);
    ASSERT(index != NULL && files != NULL && strlen(dir) < sizeof files->dir);
    *files = (struct index_files){.disk = disk, .cache = cache, .salt = *salt};
    memcpy(files->dir, dir, strlen(dir));
    if (cache != NULL)
        index_cache_pin(cache, FILES_BYTES);
    index->files = files;
    return index;
}

enum err index_open_files(struct index *index)
{
    enum err err = ERR_OK;
    for (enum index_kind kind = INDEX_EVENTS; kind < INDEX_FILES && err == ERR_OK; kind++)
        err = index_files_open(index->files, kind);
    return err;
}

enum err index_open(struct disk *disk, const char *dir, const struct format_salt *salt,
                    struct index **ret_index)
{
    struct index *index = index_attach(disk, dir, salt, NULL);
    const enum err err = index_open_files(index);
    if (err != ERR_OK) {
        index_files_free(index->files);
        free(index);
        return err;
    }
    *ret_index = index;
    return ERR_OK;
}

void index_set_own(struct index *index)
{
    index->files->origin = ORIGIN_OWN;
}

enum index_origin index_find_origin(struct disk *disk, const struct format_salt *salt)
{
    char dir[32];
    struct index *index = index_attach(disk, wal_segment_dir(salt->segment, dir), salt, NULL);
    const enum index_origin origin =
        index_open_files(index) == ERR_OK ? ORIGIN_OWN : index->files->origin;
    index_files_free(index->files);
    free(index);
    return origin;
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
    *ret_counts = (struct index_counts){file.header.begun, file.header.terms,
                                        file.header.version == INDEX_VERSION_TRIMMED};
    index_file_release(&file);
    return ERR_OK;
}

/* The files of names and of terms are made for one index.eidx, whose header proves that. */
enum err index_files_open(struct index_files *files, enum index_kind kind)
{
    const enum err err = kind < INDEX_FILES ? ERR_OK : open_file(files, INDEX_EVENTS);
    return err == ERR_OK ? open_file(files, kind) : err;
}

/* The few pages of the names lie side by side, because a listing keeps views of them. */
static enum err open_file(struct index_files *files, enum index_kind kind)
{
    if (files->file[kind] != NULL)
        return ERR_OK;
    struct index_file file;
    char path[INDEX_PATH_LEN_MAX];
    const char *name = kind == INDEX_NAMES   ? INDEX_NAMES_FILE
                       : kind == INDEX_TERMS ? INDEX_TERMS_FILE
                                             : index_file_names[kind];
    const int len = snprintf(path, sizeof path, "%s/%s", files->dir, name);
    ASSERT(len > 0 && (size_t)len < sizeof path);
    enum err err = files->cache != NULL && kind != INDEX_NAMES
                       ? index_file_peek(&file, kind, files->disk, path, &files->salt)
                       : index_file_open(&file, kind, files->disk, path, &files->salt);
    if (err != ERR_OK)
        return err;
    if (files->cache != NULL)
        index_file_use_cache(&file, files->cache);
    files->file[kind] = malloc(sizeof file);
    ASSERT(files->file[kind] != NULL);
    *files->file[kind] = file;
    if (kind < INDEX_FILES && files->origin != ORIGIN_OWN)
        err = check_origin(files, kind);
    if (err == ERR_OK && !fits_the_others(files, &file))
        err = ERR_CORRUPT;
    if (err != ERR_OK)
        index_files_close(files, kind);
    return err;
}

/* Returns ERR_CORRUPT for a foreign file, or ERR_AGAIN. */
static enum err check_origin(struct index_files *files, enum index_kind kind)
{
    const struct index_header *header = &files->file[kind]->header;
    struct segment_footer footer;
    enum err err = origin_read_footer(files->disk, files->dir, &files->salt, &footer);
    if (err != ERR_OK)
        return err == ERR_AGAIN ? err : ERR_OK;
    if (header->origin != 0)
        err = header->origin == footer.crc ? ERR_OK : ERR_NOTFOUND;
    else if (header->events != footer.events)
        err = ERR_NOTFOUND;
    else if (footer.events > 0)
        err = check_last_event(files, kind, footer.data_end);
    if (err != ERR_NOTFOUND)
        return err;
    files->origin = ORIGIN_FOREIGN;
    return ERR_CORRUPT;
}

/* Returns ERR_NOTFOUND if the file has that event elsewhere, or not at all. */
static enum err check_last_event(struct index_files *files, enum index_kind kind, uint64_t data_end)
{
    struct origin_event last = {0};
    enum err err = origin_read_last_event(files->disk, files->dir, &files->salt, data_end, &last);
    if (err == ERR_OK)
        err = index_file_outcome(files->file[kind], find_at(files, kind, &last));
    else if (err != ERR_AGAIN)
        err = ERR_OK;
    buf_release(&last.bytes);
    return err;
}

static enum err find_at(struct index_files *files, enum index_kind kind,
                        const struct origin_event *last)
{
    const struct event_view *event = &last->event.view;
    struct index_stream stream;
    struct index_partition partition;
    uint32_t offset = 0;
    enum err err = ERR_OK;
    if (kind == INDEX_EVENTS) {
        for (uint32_t skip = 0; err == ERR_OK && offset != last->offset; skip++)
            err = index_files_find_event(files, &event->event_id, skip, &offset);
    } else if (kind == INDEX_STREAMS) {
        err = index_files_find_stream(files, event->partition, event->stream, &stream);
        if (err == ERR_OK && event->version - stream.first_version < stream.count)
            err = index_files_stream_position(
                files, &stream, (uint32_t)(event->version - stream.first_version), &offset);
    } else {
        err = index_files_find_partition(files, event->partition, &partition);
        if (err == ERR_OK && event->sequence - partition.first_seq < partition.count)
            err = index_files_partition_position(
                files, &partition, (uint32_t)(event->sequence - partition.first_seq), &offset);
    }
    return err == ERR_OK && offset != last->offset ? ERR_NOTFOUND : err;
}

static bool fits_the_others(const struct index_files *files, const struct index_file *file)
{
    const struct index_header *header = &file->header;
    for (enum index_kind kind = INDEX_EVENTS; kind < INDEX_FILES; kind++) {
        const struct index_file *other = files->file[kind];
        if (other != NULL && (header->events != other->header.events ||
                              (header->terms != other->header.terms && file->kind != INDEX_NAMES)))
            return false;
    }
    return file->kind < INDEX_FILES ||
           header->made_for == files->file[INDEX_EVENTS]->header.pages_crc;
}

void index_files_close(struct index_files *files, enum index_kind kind)
{
    if (files->file[kind] != NULL)
        index_file_release(files->file[kind]);
    free(files->file[kind]);
    files->file[kind] = NULL;
}

void index_files_free(struct index_files *files)
{
    for (enum index_kind kind = INDEX_EVENTS; kind < INDEX_KINDS; kind++)
        index_files_close(files, kind);
    if (files->cache != NULL)
        index_cache_unpin(files->cache, FILES_BYTES);
    free(files);
}

uint32_t index_files_events(const struct index_files *files)
{
    return files->file[INDEX_EVENTS]->header.events;
}

size_t index_files_memory(const struct index_files *files)
{
    size_t bytes = sizeof *files;
    for (enum index_kind kind = INDEX_EVENTS; kind < INDEX_KINDS; kind++)
        bytes += files->file[kind] != NULL ? files->file[kind]->held : 0;
    return bytes;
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
    struct index_file *file = files->file[INDEX_EVENTS];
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
    struct index_file *file = files->file[INDEX_STREAMS];
    uint64_t hash = index_hash_stream(file->header.hash_seed, partition, stream);
    uint32_t from, to;
    enum err err = find_bucket(file, hash, &from, &to);
    if (err != ERR_OK)
        return err;
    const uint32_t tag = index_tag(&file->layout, hash);
    for (uint32_t i = from; i < to; i++) {
        const uint8_t *at = index_file_at(file, file->layout.tags + i * sizeof tag, sizeof tag);
        if (at == NULL)
            return ERR_CORRUPT;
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
    struct index_file *file = files->file[INDEX_STREAMS];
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
    struct index_file *file = files->file[INDEX_PARTITIONS];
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
    return index_file_position(files->file[INDEX_STREAMS], stream->list.at, stream->list.count, i,
                               ret_position);
}

enum err index_files_partition_position(struct index_files *files,
                                        const struct index_partition *partition, uint32_t i,
                                        uint32_t *ret_position)
{
    return index_file_position(files->file[INDEX_PARTITIONS], partition->list.at,
                               partition->list.count, i, ret_position);
}
