/* The list of a bucket's lookup tables of one kind. A lookup in a table does this:
 *
 * 1. It asks the table's Bloom filter, and a small cache of hashes that the table lacks.
 * 2. It bisects the fences, the first keys of the pages, and reads that page.
 * 3. It collects the offsets of the nearest segment that has the hash.
 *
 * A lookup gives ERR_NOTFOUND only by verified data. If a page can't be read, the table is dropped,
 * and ERR_CHANGED sends the caller to the segments' own indexes. A dropped table stays in the list,
 * unused, until no job can be reading it. */
#include "bucketd/core/tables/tables.h"

#include <inttypes.h>

#include "bucketd/core/tables/load.h"
#include "common/assert.h"

/* The filters take at most 1/6 of the index cache. */
#define FILTERS_PART 6U
/* Lookups go to random pages, so caching them pays only for a table of at most 1/4 of the cache. */
#define CACHED_TABLE_PART 4U

static enum err seek_in_pages(struct tables *tables, const struct lookup_table *table,
                              uint64_t hash, uint64_t key, bool backward, struct table_hit *hit);
static enum err read_page(struct tables *tables, const struct lookup_table *table, uint32_t number,
                          const struct table_page **ret_page);
static enum err seek_in_page(const struct table_file *file, const struct table_page *page,
                             uint64_t hash, uint64_t key, bool backward, struct table_hit *hit);
static void update_sums(struct tables *tables);
static void free_table(struct tables *tables, struct lookup_table *table);

static uint64_t filters_bytes_max(const struct tables *tables)
{
    return tables->segments->config.index_bytes_max / FILTERS_PART;
}

void tables_init(struct tables *tables, struct segments *segments, enum table_kind kind)
{
    *tables = (struct tables){
        .segments = segments, .kind = kind, .hash_mask = table_hash_mask(&segments->salt)};
}

void tables_release(struct tables *tables)
{
    tables_drop(tables, 0, UINT32_MAX);
    tables_forget_dropped(tables);
    free((void *)tables->list);
    tables->list = NULL;
}

void tables_check_invariants(const struct tables *tables)
{
    const struct segments *segments = tables->segments;
    uint64_t bytes = 0, filter_bytes = 0;
    uint32_t end = 0;
    for (uint32_t i = 0; i < tables->count; i++) {
        const struct lookup_table *table = tables->list[i];
        const struct table_header *header = &table->file.header;
        const struct table_range range = table_range_of(table);
        const struct table_id id = tables_id_of(tables, range);
        ASSERT(memcmp(&header->id, &id, sizeof id) == 0);
        ASSERT(end <= range.from && range.from < range.to);
        ASSERT(range.to <= segments->list[segments->count - 1].number);
        ASSERT(!table->is_dropped || table_ranges_overlap(range, tables->dropped));
        end = range.to;
        bytes += table_file_bytes(header);
        filter_bytes += table->file.filter != NULL ? table_filter_bytes(header) : 0;
    }
    ASSERT(bytes == tables->bytes && filter_bytes <= filters_bytes_max(tables));
}

/* --- lookups --- */

struct lookup_table *tables_covering(const struct tables *tables, uint32_t segment)
{
    for (uint32_t i = tables->count; i-- > 0 && !tables->segments->holed;) {
        struct lookup_table *table = tables->list[i];
        const struct table_range range = table_range_of(table);
        if (range.from <= segment)
            return segment < range.to && !table->is_dropped ? table : NULL;
    }
    return NULL;
}

uint32_t tables_end_before(const struct tables *tables, uint32_t segment)
{
    for (uint32_t i = tables->count; i-- > 0 && !tables->segments->holed;) {
        const uint32_t end = table_range_of(tables->list[i]).to;
        if (end <= segment && !tables->list[i]->is_dropped)
            return end;
    }
    return 0;
}

enum err tables_seek(struct tables *tables, struct lookup_table *table, uint64_t hash,
                     uint32_t segment, bool backward, struct table_hit *ret_hit)
{
    const struct table_range range = table_range_of(table);
    ASSERT(!table->is_dropped && range.from <= segment && segment < range.to);
    hash &= tables->hash_mask;
    /* Entries lack the lowest bit of a hash, so it is free to mark a slot as used. */
    uint64_t *absent = &table->absent[table_hash_of(hash) % TABLE_ABSENT_SLOTS];
    if (!table_file_may_have(&table->file, table_hash_of(hash)) || *absent == (hash | 1))
        return ERR_NOTFOUND;
    struct table_hit hit = {0};
    const uint64_t key = table_key(table_hash_of(hash), segment - range.from);
    const enum err err = seek_in_pages(tables, table, hash, key, backward, &hit);
    if (err == ERR_OK)
        *ret_hit = hit;
    if (err == ERR_NOTFOUND && segment == (backward ? range.to - 1 : range.from))
        *absent = hash | 1;
    if (err == ERR_OK || err == ERR_NOTFOUND || err == ERR_AGAIN)
        return err;
    tables_on_damage(tables, table, err);
    return ERR_CHANGED;
}

/* Steps 2 and 3. The entries of one hash may continue in the next page, or in the one before. */
static enum err seek_in_pages(struct tables *tables, const struct lookup_table *table,
                              uint64_t hash, uint64_t key, bool backward, struct table_hit *hit)
{
    const struct table_file *file = &table->file;
    uint32_t number = table_file_pages_up_to(file, key);
    if (file->header.pages == 0 || (number == 0 && backward))
        return ERR_NOTFOUND;
    for (number -= number > 0;; number = backward ? number - 1 : number + 1) {
        const struct table_page *page;
        enum err err = read_page(tables, table, number, &page);
        if (err == ERR_OK)
            err = seek_in_page(file, page, hash, key, backward, hit);
        if (err != ERR_NOTFOUND || number == (backward ? 0 : file->header.pages - 1))
            return err;
        if (table_hash_of(file->fences[backward ? number : number + 1]) != table_hash_of(hash))
            return ERR_NOTFOUND;
    }
}

/* A page enters the index cache only while that has room, so it never evicts another. */
static enum err read_page(struct tables *tables, const struct lookup_table *table, uint32_t number,
                          const struct table_page **ret_page)
{
    struct index_cache *cache = &tables->segments->cache;
    if (table->cached != NULL && table->cached[number] != NULL) {
        *ret_page = index_cache_use(table->cached[number]);
        return ERR_OK;
    }
    if (tables->page_of != table || tables->page_number != number) {
        const enum err err = table_file_read(&tables->segments->config.pager->disk, &table->file,
                                             number, 1, &tables->page);
        tables->page_of = err == ERR_OK ? table : NULL;
        tables->page_number = number;
        if (err != ERR_OK)
            return err;
    }
    if (table->cached != NULL && cache->bytes + 2 * sizeof tables->page <= cache->bytes_max)
        memcpy(index_cache_add(cache, &table->cached[number], sizeof tables->page), &tables->page,
               sizeof tables->page);
    *ret_page = &tables->page;
    return ERR_OK;
}

static uint32_t count_below(const struct table_page *page, uint64_t key)
{
    uint32_t low = 0, high = page->count;
    while (low < high) {
        const uint32_t middle = low + (high - low) / 2;
        if (table_entry_key(&page->entries[middle]) < key)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

/* Collects the matching entries of the nearest segment that has any. */
static enum err seek_in_page(const struct table_file *file, const struct table_page *page,
                             uint64_t hash, uint64_t key, bool backward, struct table_hit *hit)
{
    const struct table_id *id = &file->header.id;
    bool is_found = false;
    /* Backwards, the index wraps around at the page's start. */
    for (uint32_t i = backward ? count_below(page, key + 1) - 1 : count_below(page, key);
         i < page->count; i = backward ? i - 1 : i + 1) {
        const struct table_entry *entry = &page->entries[i];
        if (entry->hash != table_hash_of(hash) ||
            (is_found && id->from + entry->segment != hit->segment))
            break;
        if (entry->segment >= table_width(id) || hit->count == TABLE_GROUP_MAX)
            return ERR_CORRUPT;
        const struct table_segment *segment = &file->segments[entry->segment];
        if (entry->offset != TABLE_NO_OFFSET) {
            if (entry->more != (table_more_of(hash) & segment->more_mask))
                continue;
            hit->offsets[hit->count++] = entry->offset;
        }
        hit->segment = id->from + entry->segment;
        hit->edition = segment->edition;
        is_found = true;
    }
    return is_found ? ERR_OK : ERR_NOTFOUND;
}

/* --- the list --- */

void tables_drop(struct tables *tables, uint32_t from, uint32_t to)
{
    const struct table_range range = {from, to};
    for (uint32_t i = 0; i < tables->count; i++)
        tables->list[i]->is_dropped |= table_ranges_overlap(table_range_of(tables->list[i]), range);
    if (tables->dropped.to == 0 || from < tables->dropped.from)
        tables->dropped.from = from;
    if (to > tables->dropped.to)
        tables->dropped.to = to;
}

void tables_on_damage(struct tables *tables, struct lookup_table *table, enum err err)
{
    if (table->is_dropped)
        return;
    const struct table_range range = table_range_of(table);
    tables_note_damage(tables, table->file.path, err);
    tables_drop(tables, range.from, range.to);
}

void tables_note_damage(struct tables *tables, const char *path, enum err err)
{
    log_warn(tables->segments->config.env->log, "table.damaged",
             "file=%s error=%s effect=\"lookups are slower until it is rebuilt\"", path,
             err_name(err));
    tables->damaged++;
}

void tables_forget_dropped(struct tables *tables)
{
    uint32_t kept = 0;
    for (uint32_t i = 0; i < tables->count; i++) {
        if (tables->list[i]->is_dropped)
            free_table(tables, tables->list[i]);
        else
            tables->list[kept++] = tables->list[i];
    }
    tables->count = kept;
    tables->dropped = (struct table_range){0};
    update_sums(tables);
}

void tables_add(struct tables *tables, const struct table_file *file)
{
    struct lookup_table *table = calloc(1, sizeof *table);
    ASSERT(table != NULL && tables->dropped.to == 0);
    table->file = *file;
    if (table_file_bytes(&file->header) <= tables->segments->cache.bytes_max / CACHED_TABLE_PART)
        table->cached = (struct cached_page **)calloc(file->header.pages, sizeof(void *));
    const struct table_range range = table_range_of(table);
    tables_drop(tables, range.from, range.to);
    tables_forget_dropped(tables);
    void *list = realloc((void *)tables->list, (tables->count + 1) * sizeof(void *));
    ASSERT(list != NULL);
    tables->list = (struct lookup_table **)list;
    uint32_t i = tables->count++;
    for (; i > 0 && table_range_of(tables->list[i - 1]).from > range.from; i--)
        tables->list[i] = tables->list[i - 1];
    tables->list[i] = table;
    update_sums(tables);
}

/* The limit leaves enough of the filters' share for the narrower tables after this one. */
uint64_t tables_filter_bytes_max(const struct tables *tables)
{
    return filters_bytes_max(tables) / TABLE_RATIO * (TABLE_RATIO - 1);
}

struct table_id tables_id_of(const struct tables *tables, struct table_range range)
{
    const struct segments *segments = tables->segments;
    return (struct table_id){.cluster_id = segments->salt.cluster_id,
                             .bucket = segments->salt.bucket,
                             .disk_id = wal_disk_id(segments->config.wal),
                             .from = range.from,
                             .to = range.to,
                             .kind = tables->kind};
}

/* Recomputes the sizes, and frees the filters that don't fit. The newest tables keep theirs,
 * because they are the smallest. */
static void update_sums(struct tables *tables)
{
    uint64_t filter_bytes = 0, memory_bytes = 0;
    tables->bytes = tables->covered = 0;
    for (uint32_t i = tables->count; i-- > 0;) {
        struct table_file *file = &tables->list[i]->file;
        if (filter_bytes + table_filter_bytes(&file->header) > filters_bytes_max(tables)) {
            free(file->filter);
            file->filter = NULL;
        }
        filter_bytes += file->filter != NULL ? table_filter_bytes(&file->header) : 0;
        memory_bytes += table_directory_bytes(&file->header);
        memory_bytes += tables->list[i]->cached != NULL ? file->header.pages * sizeof(void *) : 0;
        tables->bytes += table_file_bytes(&file->header);
        tables->covered += table_width(&file->header.id);
    }
    index_cache_unpin(&tables->segments->cache, tables->memory_bytes);
    tables->memory_bytes = memory_bytes + filter_bytes;
    index_cache_pin(&tables->segments->cache, tables->memory_bytes);
}

static void free_table(struct tables *tables, struct lookup_table *table)
{
    if (tables->page_of == table)
        tables->page_of = NULL;
    pager_forget(tables->segments->config.pager, table->file.path);
    if (table->cached != NULL)
        index_cache_drop(&tables->segments->cache, table->cached, table->file.header.pages);
    free((void *)table->cached);
    table_file_release(&table->file);
    free(table);
}
