/* Summaries of many segments' index files: bloom filters in a file of the same make. */
#include <stdio.h>
#include <stdlib.h>

#include "bucketd/core/index/bloom.h"
#include "bucketd/core/index/file.h"
#include "bucketd/core/index/image.h"
#include "bucketd/core/index/terms.h"
#include "bucketd/core/log/log.h"
#include "common/assert.h"

/* Of a tag.tidx, so many entries are in memory at a time. */
#define TERMS_AT_ONCE 65536u

struct index_summary {
    struct index_file file; /* zeros until it is open */
    struct disk *disk;
    struct index_cache *cache;
    struct format_salt salt;
    uint64_t disk_id;
    enum err fault;
};

static enum err count_keys(struct disk *disk, const struct format_salt *salt,
                           struct index_header *header);
static enum err open_segment(struct disk *disk, const struct format_salt *salt, uint32_t i,
                             struct index **ret_index);
static enum err add_keys(struct index_file *file, bool tags_apart, uint8_t *bloom,
                         uint64_t bloom_lines);
static enum err add_terms(struct index_files *files, uint8_t *bloom, uint64_t lines);
static enum err open_file(struct index_summary *summary);
static enum err check_origin(const struct index_summary *summary);
static enum err find(struct index_summary *summary, uint64_t bloom, uint64_t lines, uint64_t hash);
static enum err fail(struct index_summary *summary, enum err err);

enum err index_summary_write(struct disk *disk, const struct format_salt *salt, uint64_t disk_id)
{
    ASSERT(salt->segment % INDEX_SUMMARY_SEGMENTS == 0);
    struct index_image image = {.disk = disk, .header = {.hash_seed = index_file_seed(salt)}};
    uint64_t chain = 0;
    if (wal_peek_chain(disk, salt->segment + INDEX_SUMMARY_SEGMENTS, &chain) == ERR_OK)
        image.header.origin = (uint32_t)chain;
    enum err err = count_keys(disk, salt, &image.header);
    if (err == ERR_OK)
        index_image_begin(&image, INDEX_SUMMARY, salt);
    for (uint32_t i = 0; i < INDEX_SUMMARY_SEGMENTS && err == ERR_OK; i++) {
        struct index *index;
        if ((err = open_segment(disk, salt, i, &index)) != ERR_OK)
            break;
        struct index_file **files = index->files->file;
        err = add_keys(files[INDEX_EVENTS], false, image.bytes + image.layout.bloom,
                       image.layout.bloom_lines);
        if (err == ERR_OK)
            err = add_keys(files[INDEX_STREAMS], true, image.bytes + image.layout.streams_bloom,
                           image.layout.streams_bloom_lines);
        if (err == ERR_OK && index_term_count(index) > 0)
            err = add_terms(index->files, image.bytes + image.layout.terms_bloom,
                            image.layout.terms_bloom_lines);
        index_free(index);
    }
    if (err == ERR_OK) {
        char path[INDEX_SUMMARY_PATH];
        index_summary_path(salt->segment, disk_id, path);
        index_image_finish(&image, INDEX_SUMMARY, salt);
        err = disk->ops->mkdir(disk, INDEX_SUMMARY_DIR);
        if (err == ERR_OK)
            err = index_image_write(&image, disk, INDEX_SUMMARY_DIR, strrchr(path, '/') + 1);
        if (err == ERR_OK)
            err = disk->ops->sync_dir(disk, INDEX_SUMMARY_DIR);
    }
    index_image_release(&image);
    return err;
}

struct index_summary *index_summary_attach(struct disk *disk, const struct format_salt *salt,
                                           uint64_t disk_id, struct index_cache *cache)
{
    struct index_summary *summary = malloc(sizeof *summary);
    ASSERT(summary != NULL);
    *summary =
        (struct index_summary){.disk = disk, .cache = cache, .salt = *salt, .disk_id = disk_id};
    return summary;
}

enum err index_summary_open(struct disk *disk, const struct format_salt *salt, uint64_t disk_id,
                            struct index_summary **ret_summary)
{
    struct index_summary *summary = index_summary_attach(disk, salt, disk_id, NULL);
    const enum err err = open_file(summary);
    if (err == ERR_OK)
        *ret_summary = summary;
    else
        index_summary_free(summary);
    return err;
}

bool index_summary_exists(struct disk *disk, const struct format_salt *salt, uint64_t disk_id)
{
    struct index_summary *summary = NULL;
    if (index_summary_open(disk, salt, disk_id, &summary) != ERR_OK)
        return false;
    index_summary_free(summary);
    return true;
}

void index_summary_free(struct index_summary *summary)
{
    index_file_release(&summary->file);
    free(summary);
}

enum err index_summary_find_event(struct index_summary *summary, const struct uuid *event_id)
{
    const struct index_file *file = &summary->file;
    const enum err err = file->disk != NULL ? ERR_OK : open_file(summary);
    if (err != ERR_OK)
        return fail(summary, err);
    return find(summary, file->layout.bloom, file->layout.bloom_lines,
                index_summary_hash(index_hash_event(file->header.hash_seed, event_id)));
}

enum err index_summary_find_stream(struct index_summary *summary, uint32_t partition,
                                   struct span stream)
{
    const struct index_file *file = &summary->file;
    const enum err err = file->disk != NULL ? ERR_OK : open_file(summary);
    if (err != ERR_OK)
        return fail(summary, err);
    return find(summary, file->layout.streams_bloom, file->layout.streams_bloom_lines,
                index_summary_hash(index_hash_stream(file->header.hash_seed, partition, stream)));
}

enum err index_summary_find_term(struct index_summary *summary, uint64_t term)
{
    const struct index_layout *layout = &summary->file.layout;
    const enum err err = summary->file.disk != NULL ? ERR_OK : open_file(summary);
    if (err != ERR_OK)
        return fail(summary, err);
    if (layout->terms_bloom_lines == 0)
        return ERR_NOTFOUND;
    return find(summary, layout->terms_bloom, layout->terms_bloom_lines, term);
}

enum err index_summary_fault(const struct index_summary *summary)
{
    return summary->fault;
}

/* Adds up the segments' keys. */
static enum err count_keys(struct disk *disk, const struct format_salt *salt,
                           struct index_header *header)
{
    uint64_t events = 0, streams = 0, terms = 0;
    for (uint32_t i = 0; i < INDEX_SUMMARY_SEGMENTS; i++) {
        struct index *index;
        enum err err = open_segment(disk, salt, i, &index);
        if (err != ERR_OK)
            return err;
        struct index_file *const *files = index->files->file;
        bool seeds = files[INDEX_EVENTS]->header.hash_seed == header->hash_seed &&
                     files[INDEX_STREAMS]->header.hash_seed == header->hash_seed;
        events += files[INDEX_EVENTS]->header.keys;
        streams += files[INDEX_STREAMS]->header.keys;
        terms += index_term_count(index);
        index_free(index);
        if (!seeds)
            return ERR_CORRUPT;
    }
    if (events > UINT32_MAX || terms > UINT32_MAX)
        return ERR_MAXSIZE;
    header->events = header->keys = (uint32_t)events;
    header->listed = (uint32_t)streams;
    header->terms = (uint32_t)terms;
    return ERR_OK;
}

static enum err open_segment(struct disk *disk, const struct format_salt *salt, uint32_t i,
                             struct index **ret_index)
{
    char dir[32];
    struct format_salt own = *salt;
    own.segment += i;
    return index_open(disk, wal_segment_dir(own.segment, dir), &own, ret_index);
}

/* A bucket's number and an entry's tag are the top bits of the key's hash. */
static enum err add_keys(struct index_file *file, bool tags_apart, uint8_t *bloom, uint64_t lines)
{
    const struct index_layout *layout = &file->layout;
    uint64_t tags = tags_apart ? layout->tags : layout->entries;
    uint64_t stride = tags_apart ? sizeof(uint32_t) : sizeof(struct eidx_entry);
    /* All at once: else each page would be read by itself. */
    uint64_t end = tags + file->header.keys * stride;
    if (index_file_at(file, layout->fanout, end - layout->fanout) == NULL)
        return ERR_CORRUPT;
    for (uint64_t bucket = 0; bucket < 1ull << layout->fanout_bits; bucket++) {
        uint32_t from, to;
        enum err err = index_file_bucket(file, (uint32_t)bucket, &from, &to);
        if (err != ERR_OK)
            return err;
        for (uint64_t i = from; i < to; i++) {
            const uint8_t *at = index_file_at(file, tags + i * stride, sizeof(uint32_t));
            if (at == NULL)
                return ERR_CORRUPT;
            uint64_t top = bucket << 32 | load_u32(at);
            uint64_t hash = index_summary_hash(top << (32 - layout->fanout_bits));
            bloom_set(bloom + bloom_line(lines, hash) * BLOOM_LINE_BYTES, hash);
        }
    }
    return ERR_OK;
}

static enum err add_terms(struct index_files *files, uint8_t *bloom, uint64_t lines)
{
    /* No lines: the segment was replaced after the terms were counted. */
    const enum err err = lines > 0 ? index_files_need(files, INDEX_TERMS) : ERR_CORRUPT;
    if (err != ERR_OK)
        return err;
    struct index_file *file = files->file[INDEX_TERMS];
    struct tidx_entry entry;
    for (uint64_t from = 0; from < file->header.keys; from += TERMS_AT_ONCE) {
        const uint64_t count = min_u64(TERMS_AT_ONCE, file->header.keys - from);
        const uint8_t *at =
            index_file_at(file, file->layout.entries + from * sizeof entry, count * sizeof entry);
        if (at == NULL)
            return ERR_CORRUPT;
        for (uint64_t i = 0; i < count; i++, at += sizeof entry) {
            memcpy(&entry, at, sizeof entry);
            bloom_set(bloom + bloom_line(lines, entry.term) * BLOOM_LINE_BYTES, entry.term);
        }
        index_file_forget(file);
    }
    return ERR_OK;
}

void index_summary_path(uint64_t first, uint64_t disk_id, char path[static INDEX_SUMMARY_PATH])
{
    snprintf(path, INDEX_SUMMARY_PATH, INDEX_SUMMARY_DIR "/%010llu-%016llx.sum",
             (unsigned long long)first, (unsigned long long)disk_id);
}

static enum err open_file(struct index_summary *summary)
{
    struct index_file *file = &summary->file;
    char path[INDEX_SUMMARY_PATH];
    index_summary_path(summary->salt.segment, summary->disk_id, path);
    enum err err = summary->cache != NULL
                       ? index_file_peek(file, INDEX_SUMMARY, summary->disk, path, &summary->salt)
                       : index_file_open(file, INDEX_SUMMARY, summary->disk, path, &summary->salt);
    if (err != ERR_OK)
        return err;
    err = file->header.hash_seed == index_file_seed(&summary->salt) ? check_origin(summary)
                                                                    : ERR_CORRUPT;
    if (err != ERR_OK)
        index_file_release(file);
    else if (summary->cache != NULL)
        index_file_use_cache(file, summary->cache);
    return err;
}

/* The chain proves that the log has the same events, whichever editions its segments are of. A copy
 * of the directory that went on by itself has the same disk id, but another chain. */
static enum err check_origin(const struct index_summary *summary)
{
    const uint32_t origin = summary->file.header.origin;
    uint64_t chain = 0;
    if (origin == 0)
        return ERR_OK;
    const enum err err =
        wal_peek_chain(summary->disk, summary->salt.segment + INDEX_SUMMARY_SEGMENTS, &chain);
    if (err == ERR_AGAIN)
        return err;
    return err == ERR_OK && (uint32_t)chain != origin ? ERR_CORRUPT : ERR_OK;
}

static enum err find(struct index_summary *summary, uint64_t bloom, uint64_t lines, uint64_t hash)
{
    const uint8_t *line = index_file_at(
        &summary->file, bloom + bloom_line(lines, hash) * BLOOM_LINE_BYTES, BLOOM_LINE_BYTES);
    if (line != NULL)
        return bloom_has(line, hash) ? ERR_OK : ERR_NOTFOUND;
    return fail(summary, index_file_outcome(&summary->file, ERR_CORRUPT));
}

/* The result of a lookup that couldn't read its filter: any of the segments may have the key. */
static enum err fail(struct index_summary *summary, enum err err)
{
    if (err == ERR_AGAIN)
        return err;
    summary->fault = err;
    return ERR_OK;
}
