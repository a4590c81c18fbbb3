/* Writes the index files of an in-memory index: each is built whole in memory, then written,
 * synced and renamed. */
#include <stdio.h>
#include <stdlib.h>

#include "bucketd/core/index/bloom.h"
#include "bucketd/core/index/image.h"
#include "bucketd/core/index/internal.h"
#include "bucketd/core/index/origin.h"
#include "bucketd/core/index/term_table.h"
#include "bucketd/core/log/segment.h"
#include "common/assert.h"


const char *const index_file_names[INDEX_FILES] = {
    [INDEX_EVENTS] = "index.eidx",
    [INDEX_PARTITIONS] = "partition.pidx",
    [INDEX_STREAMS] = "stream.sidx",
};

/* Keys to be sorted, as (hash, value): next goes on to the next key, `at` starts as zeros. */
struct key_cursor {
    const struct index_memory *memory;
    uint64_t seed;
    uint32_t event;
    struct index_memory_stream stream;
};
typedef bool next_key_fn(struct key_cursor *at, uint64_t *ret_hash, uint32_t *ret_value);

static enum err remove_terms(struct disk *disk, const char *dir);
static void make_image(struct index_image *image, enum index_kind kind, const struct index *index,
                       const struct format_salt *salt);
static void count_streams(const struct index_memory *memory, struct index_header *header);
static void count_partitions(const struct index_memory *memory, struct index_header *header);
static void count_terms(const struct term_table *terms, struct index_header *header);
static void build_events(struct index_image *image, const struct index_memory *memory);
static void build_streams(struct index_image *image, const struct index_memory *memory);
static void build_partitions(struct index_image *image, const struct index_memory *memory);
static void build_terms(struct index_image *image, const struct term_table *terms);

/* tag.tidx comes behind the file that it is made for, and before the last one: so index_open finds
 * all files or none, also after a crash. */
enum err index_write(const struct index *index, struct disk *disk, const char *dir,
                     const struct format_salt *salt)
{
    ASSERT(index->memory != NULL);
    const enum index_kind kinds[] = {INDEX_EVENTS, INDEX_TERMS, INDEX_PARTITIONS, INDEX_STREAMS};
    struct segment_footer footer = {0};
    const enum err footer_err = origin_read_footer(disk, dir, salt, &footer);
    const struct index_header common = {.hash_seed = index_file_seed(salt),
                                        .origin = footer_err == ERR_OK ? footer.crc : 0,
                                        .events = index_memory_events(index->memory),
                                        .terms = term_table_count(index->terms)};
    uint32_t crc_before = 0;
    for (size_t i = 0; i < sizeof kinds / sizeof *kinds; i++) {
        const bool of_terms = kinds[i] == INDEX_TERMS;
        if (of_terms && common.terms == 0) {
            const enum err err = remove_terms(disk, dir);
            if (err != ERR_OK)
                return err;
            continue;
        }
        struct index_image image = {.disk = disk, .header = common};
        image.header.made_for = of_terms ? crc_before : 0;
        make_image(&image, kinds[i], index, salt);
        crc_before = image.header.pages_crc;
        enum err err = index_image_write(&image, disk, dir,
                                         of_terms ? INDEX_TERMS_FILE : index_file_names[kinds[i]]);
        index_image_release(&image);
        if (err != ERR_OK)
            return err;
    }
    return disk->ops->sync_dir(disk, dir);
}

/* The index of another edition may have left that file, with the hashes of erased tags. */
static enum err remove_terms(struct disk *disk, const char *dir)
{
    char path[48];
    (void)snprintf(path, sizeof path, "%s/" INDEX_TERMS_FILE, dir);
    const enum err err = disk->ops->unlink(disk, path);
    return err == ERR_NOTFOUND ? ERR_OK : err;
}

static void make_image(struct index_image *image, enum index_kind kind, const struct index *index,
                       const struct format_salt *salt)
{
    if (kind == INDEX_EVENTS)
        image->header.keys = image->header.events;
    else if (kind == INDEX_STREAMS)
        count_streams(index->memory, &image->header);
    else if (kind == INDEX_PARTITIONS)
        count_partitions(index->memory, &image->header);
    else
        count_terms(index->terms, &image->header);
    index_image_begin(image, kind, salt);
    if (kind == INDEX_EVENTS)
        build_events(image, index->memory);
    else if (kind == INDEX_STREAMS)
        build_streams(image, index->memory);
    else if (kind == INDEX_PARTITIONS)
        build_partitions(image, index->memory);
    else
        build_terms(image, index->terms);
    index_image_finish(image, kind, salt);
}

static void count_streams(const struct index_memory *memory, struct index_header *header)
{
    struct index_memory_stream stream = {0};
    header->keys = index_memory_streams(memory);
    while (index_memory_next_stream(memory, &stream)) {
        header->name_bytes +=
            index_name_units(stream.name.len, stream.first > 0) * (uint64_t)INDEX_NAME_UNIT;
        if (stream.first > 0)
            header->version = INDEX_VERSION_TRIMMED;
        header->listed += stream.count > 1 ? stream.count : 0;
        header->begun += stream.first_version == 0;
    }
}

static void count_partitions(const struct index_memory *memory, struct index_header *header)
{
    header->keys = index_memory_partitions(memory);
    for (uint32_t i = 0; i < header->keys; i++) {
        uint32_t count = index_memory_partition(memory, i).count;
        header->listed += count > 1 ? count : 0;
    }
}

static void count_terms(const struct term_table *terms, struct index_header *header)
{
    header->keys = header->terms;
    for (uint32_t i = 0; i < header->keys; i++) {
        uint32_t count = term_table_at(terms, i).count;
        header->listed += count > 1 ? count : 0;
    }
}

/* --- contents
 * ------------------------------------------------------------------------------------- */

/* A bucket holds a few entries: anything cleverer would cost more. */
static void sort_bucket(struct eidx_entry *entries, uint32_t count)
{
    for (uint32_t i = 1; i < count; i++) {
        struct eidx_entry entry = entries[i];
        uint32_t to = i;
        for (; to > 0; to--) {
            struct eidx_entry before = entries[to - 1];
            if (before.tag < entry.tag ||
                (before.tag == entry.tag && before.position <= entry.position))
                break;
            entries[to] = before;
        }
        entries[to] = entry;
    }
}

/* Fills the image's bloom filter and fan-out, and `to` with (tag, value) in the order of the file.
 */
static void sort_keys(struct index_image *image, struct key_cursor start, next_key_fn *next,
                      struct eidx_entry *to)
{
    const struct index_layout *layout = &image->layout;
    const uint32_t buckets = 1u << layout->fanout_bits;
    uint32_t *fanout = (uint32_t *)(image->bytes + layout->fanout);
    uint8_t *bloom = image->bytes + layout->bloom;
    uint64_t hash;
    uint32_t value;
    for (struct key_cursor at = start; next(&at, &hash, &value);) {
        bloom_set(bloom + bloom_line(layout->bloom_lines, hash) * BLOOM_LINE_BYTES, hash);
        fanout[index_bucket(layout, hash) + 1]++;
    }
    for (uint32_t b = 0; b < buckets; b++)
        fanout[b + 1] += fanout[b];
    for (struct key_cursor at = start; next(&at, &hash, &value);)
        to[fanout[index_bucket(layout, hash)]++] =
            (struct eidx_entry){index_tag(layout, hash), value};
    /* Each start has moved to its bucket's end, which is the start of the next one. */
    for (uint32_t b = buckets; b > 0; b--)
        fanout[b] = fanout[b - 1];
    fanout[0] = 0;
    for (uint32_t b = 0; b < buckets; b++)
        sort_bucket(to + fanout[b], fanout[b + 1] - fanout[b]);
}

static bool next_event(struct key_cursor *at, uint64_t *ret_hash, uint32_t *ret_value)
{
    if (at->event == index_memory_events(at->memory))
        return false;
    struct uuid id = index_memory_event(at->memory, at->event++, ret_value);
    *ret_hash = index_hash_event(at->seed, &id);
    return true;
}

static void build_events(struct index_image *image, const struct index_memory *memory)
{
    struct key_cursor start = {.memory = memory, .seed = image->header.hash_seed};
    sort_keys(image, start, next_event,
              (struct eidx_entry *)(image->bytes + image->layout.entries));
}

static bool next_stream(struct key_cursor *at, uint64_t *ret_hash, uint32_t *ret_value)
{
    if (!index_memory_next_stream(at->memory, &at->stream))
        return false;
    *ret_hash = index_hash_stream(at->seed, at->stream.partition, at->stream.name);
    *ret_value = at->stream.slot;
    return true;
}

/* Puts a list behind those already there, or its only position into the entry. */
static uint32_t put_list(struct index_image *image, uint32_t *listed, const uint32_t *positions,
                         uint32_t count)
{
    if (count <= 1)
        return count == 1 ? positions[0] : 0;
    uint32_t first = *listed;
    ASSERT(count > 1 && count <= image->header.listed - first);
    memcpy(image->bytes + image->layout.lists + first * sizeof *positions, positions,
           count * sizeof *positions);
    *listed += count;
    return first;
}

static void build_streams(struct index_image *image, const struct index_memory *memory)
{
    const struct index_layout *layout = &image->layout;
    const uint32_t keys = image->header.keys;
    struct eidx_entry *order = malloc((keys + 1ull) * sizeof *order);
    ASSERT(order != NULL);
    sort_keys(image, (struct key_cursor){.memory = memory, .seed = image->header.hash_seed},
              next_stream, order);

    uint32_t *tags = (uint32_t *)(image->bytes + layout->tags);
    struct sidx_entry *entries = (struct sidx_entry *)(image->bytes + layout->entries);
    struct sidx_begun *begun = (struct sidx_begun *)(image->bytes + layout->begun);
    uint32_t listed = 0, name = 0;
    for (uint32_t i = 0; i < keys; i++) {
        struct index_memory_stream stream = index_memory_stream(memory, order[i].position);
        if (stream.first_version == 0)
            *begun++ = (struct sidx_begun){
                .hash = index_walk_hash(
                    index_hash_stream(image->header.hash_seed, stream.partition, stream.name)),
                .slot = i,
            };
        tags[i] = order[i].tag;
        entries[i] = (struct sidx_entry){
            .partition_key = stream.partition_key,
            .first_version = stream.first_version,
            .count = stream.count,
            .list = put_list(image, &listed, stream.positions, stream.count),
            .name = name,
            .partition = (uint16_t)stream.partition,
            .name_len = (uint8_t)stream.name.len,
            .trimmed = stream.first > 0,
        };
        uint8_t *text = image->bytes + layout->names + name * (uint64_t)INDEX_NAME_UNIT;
        memcpy(text, stream.name.ptr, stream.name.len);
        if (stream.first > 0)
            store_u64(text + stream.name.len, stream.first);
        name += index_name_units(stream.name.len, stream.first > 0);
    }
    free(order);
}

static int compare_partitions(const void *a, const void *b)
{
    const struct index_memory_partition *left = a, *right = b;
    return (left->partition > right->partition) - (left->partition < right->partition);
}

static void build_partitions(struct index_image *image, const struct index_memory *memory)
{
    const uint32_t keys = image->header.keys;
    struct index_memory_partition *order = malloc((keys + 1ull) * sizeof *order);
    ASSERT(order != NULL);
    for (uint32_t i = 0; i < keys; i++)
        order[i] = index_memory_partition(memory, i);
    qsort(order, keys, sizeof *order, compare_partitions);

    struct pidx_entry *entries = (struct pidx_entry *)(image->bytes + image->layout.entries);
    uint32_t listed = 0;
    for (uint32_t i = 0; i < keys; i++) {
        entries[i] = (struct pidx_entry){
            .first_seq = order[i].first_seq,
            .partition = order[i].partition,
            .count = order[i].count,
            .list = put_list(image, &listed, order[i].positions, order[i].count),
        };
    }
    free(order);
}

static int compare_terms(const void *a, const void *b)
{
    const struct tidx_entry *left = a, *right = b;
    return (left->term > right->term) - (left->term < right->term);
}

/* The entries are sorted in place, with the term's number for a list: first into their buckets,
 * which are filled from their ends, then each bucket. */
static void build_terms(struct index_image *image, const struct term_table *terms)
{
    const struct index_layout *layout = &image->layout;
    const uint32_t keys = image->header.keys, buckets = 1u << layout->fanout_bits;
    uint32_t *fanout = (uint32_t *)(image->bytes + layout->fanout);
    struct tidx_entry *entries = (struct tidx_entry *)(image->bytes + layout->entries);
    uint8_t *bloom = image->bytes + layout->bloom;
    for (uint32_t i = 0; i < keys; i++) {
        const uint64_t term = term_table_at(terms, i).term;
        bloom_set(bloom + bloom_line(layout->bloom_lines, term) * BLOOM_LINE_BYTES, term);
        fanout[index_bucket(layout, term)]++;
    }
    for (uint32_t b = 0; b < buckets; b++)
        fanout[b + 1] += fanout[b];
    for (uint32_t i = 0; i < keys; i++) {
        const struct term_view view = term_table_at(terms, i);
        entries[--fanout[index_bucket(layout, view.term)]] =
            (struct tidx_entry){view.term, view.count, i};
    }
    for (uint32_t b = 0; b < buckets; b++)
        qsort(entries + fanout[b], fanout[b + 1] - fanout[b], sizeof *entries, compare_terms);
    uint32_t listed = 0;
    for (uint32_t i = 0; i < keys; i++) {
        const struct term_view view = term_table_at(terms, entries[i].list);
        entries[i].list = put_list(image, &listed, view.positions, view.count);
    }
}

/* --- the file
 * ------------------------------------------------------------------------------------- */

/* From the counts in the header. */
void index_image_begin(struct index_image *image, enum index_kind kind,
                       const struct format_salt *salt)
{
    bool fits = index_layout(&image->header, kind, &image->layout);
    ASSERT(fits);
    image->bytes = image->disk->ops->reserve(image->disk, image->layout.file_bytes);
    image->header.magic = index_magic(kind);
    if (image->header.version == 0)
        image->header.version = INDEX_VERSION;
    image->header.cluster_id = salt->cluster_id;
    image->header.bucket = salt->bucket;
    image->header.segment = salt->segment;
    image->header.file_bytes = image->layout.file_bytes;
}

void index_image_release(struct index_image *image)
{
    if (image->bytes != NULL)
        image->disk->ops->unreserve(image->disk, image->bytes, image->layout.file_bytes);
    image->bytes = NULL;
}

/* The header's page comes last: it tells the CRC of the table, which has the others'. Its own place
 * in the table is 0. */
void index_image_finish(struct index_image *image, enum index_kind kind,
                        const struct format_salt *salt)
{
    const struct index_layout *layout = &image->layout;
    uint32_t *crcs = (uint32_t *)(image->bytes + layout->page_crcs);
    for (uint64_t page = 1; page < layout->pages; page++)
        crcs[page] = index_page_crc(salt, kind, page, image->bytes + page * INDEX_PAGE);
    image->header.pages_crc =
        index_pages_crc(salt, kind, span_of(crcs, layout->pages * sizeof *crcs));
    memcpy(image->bytes, &image->header, sizeof image->header);
    image->header.crc = index_header_crc(salt, kind, image->bytes);
    memcpy(image->bytes, &image->header, sizeof image->header);
}

enum err index_image_write(const struct index_image *image, struct disk *disk, const char *dir,
                           const char *name)
{
    return wal_file_write(disk, dir, name, span_of(image->bytes, image->layout.file_bytes));
}
