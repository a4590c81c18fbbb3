/* Builds and reads name.nidx, a sealed segment's index of event types.
 *
 * The segment's file is divided into NAMES_STRETCHES stretches of equal length. For each name, the
 * index has a bit for each stretch in which such an event begins, and the events' count, bytes and
 * range of times. A filter on names reads only the stretches whose bits are set. The names are
 * sorted, and found by bisection.
 *
 * The index is built from the offsets in index.eidx and the events themselves, and depends on
 * nothing else. A check therefore builds it again, and compares the bytes. */
#include <stdio.h>
#include <stdlib.h>

#include "bucketd/core/index/file.h"
#include "bucketd/core/index/image.h"
#include "bucketd/core/log/segment.h"
#include "common/assert.h"
#include "common/name_hash.h"

#define CELLS (2 * NAMES_MAX)
_Static_assert(NAMES_MAX <= INDEX_NAMES_MAX, "what index.h promises");

struct named {
    struct span name; /* points into names->texts */
    struct nidx_entry entry;
};

struct names {
    uint32_t count;
    uint32_t cells[CELLS]; /* a hash table: a name's number + 1, or 0 */
    size_t text_bytes;
    bool too_many;
    uint64_t hash_seed, stretch_bytes;
    /* The next two are large, so they aren't zeroed like the fields above. */
    struct named list[NAMES_MAX];
    uint8_t texts[NAMES_MAX * EVENT_NAME_LEN_MAX];
};

static enum err make_image(struct disk *disk, const struct format_salt *salt,
                           struct index_image *image);
static enum err read_positions(struct disk *disk, const struct format_salt *salt,
                               struct index_header *ret_header, uint32_t **ret_positions);
static enum err gather(struct names *names, struct disk *disk, const struct format_salt *salt,
                       const uint32_t *positions, uint32_t count);
static enum err read_event(struct wal_reader *reader, const struct format_salt *salt,
                           uint32_t position, struct event_view *ret_event, uint64_t *ret_len);
static struct named *find_or_add(struct names *names, struct span name);
static int compare_named(const void *a, const void *b);
static void fill_image(struct index_image *image, struct names *names);
static enum err open_names(struct index_files *files);
static enum err find_name(struct index_file *file, struct span name, uint64_t *ret_stretches);

enum err index_names_write(struct disk *disk, const struct format_salt *salt)
{
    struct index_image image;
    char dir[32];
    wal_segment_dir(salt->segment, dir);
    enum err err = make_image(disk, salt, &image);
    if (err != ERR_OK)
        return err;
    err = index_image_write(&image, disk, dir, INDEX_NAMES_FILE);
    index_image_release(&image);
    return err == ERR_OK ? disk->ops->sync_dir(disk, dir) : err;
}

enum err index_names_check(struct disk *disk, const struct format_salt *salt)
{
    struct index_image image;
    struct wal_reader reader;
    const uint8_t *bytes;
    char dir[32], path[INDEX_PATH_LEN_MAX];
    snprintf(path, sizeof path, "%s/" INDEX_NAMES_FILE, wal_segment_dir(salt->segment, dir));
    enum err err = wal_reader_open(&reader, disk, path);
    if (err != ERR_OK)
        return err;
    err = make_image(disk, salt, &image);
    if (err == ERR_OK) {
        uint64_t len = image.layout.file_bytes;
        err = wal_reader_get(&reader, 0, len, &bytes);
        if (err == ERR_OK && (reader.size != len || memcmp(bytes, image.bytes, len) != 0))
            err = ERR_CORRUPT;
        index_image_release(&image);
    }
    wal_reader_close(&reader);
    return err == ERR_TRUNCATED ? ERR_CORRUPT : err;
}

/* Builds the file in memory. After ERR_OK, the caller releases the image. */
static enum err make_image(struct disk *disk, const struct format_salt *salt,
                           struct index_image *image)
{
    struct index_header events;
    uint32_t *positions;
    enum err err = read_positions(disk, salt, &events, &positions);
    if (err != ERR_OK)
        return err;
    struct names *names = malloc(sizeof *names);
    ASSERT(names != NULL);
    memset(names, 0, offsetof(struct names, list));
    uint64_t last = events.keys > 0 ? positions[events.keys - 1] : 0;
    names->hash_seed = events.hash_seed;
    names->stretch_bytes = last / NAMES_STRETCHES + 1;
    err = gather(names, disk, salt, positions, events.keys);
    free(positions);
    if (err == ERR_OK) {
        *image = (struct index_image){.disk = disk,
                                      .header = {.hash_seed = events.hash_seed,
                                                 .events = events.events,
                                                 .made_for = events.pages_crc,
                                                 .stretch_bytes = names->stretch_bytes}};
        if (!names->too_many) {
            image->header.keys = names->count;
            image->header.name_bytes = names->text_bytes;
        }
        index_image_begin(image, INDEX_NAMES, salt);
        fill_image(image, names);
        index_image_finish(image, INDEX_NAMES, salt);
    }
    free(names);
    return err;
}

/* --- from the data --- */

/* Returns the ascending offsets of all events, which the caller frees, and the header of
 * index.eidx. */
static enum err read_positions(struct disk *disk, const struct format_salt *salt,
                               struct index_header *ret_header, uint32_t **ret_positions)
{
    struct index_file file;
    char dir[32], path[INDEX_PATH_LEN_MAX];
    snprintf(path, sizeof path, "%s/%s", wal_segment_dir(salt->segment, dir),
             index_file_names[INDEX_EVENTS]);
    enum err err = index_file_open(&file, INDEX_EVENTS, disk, path, salt);
    if (err != ERR_OK)
        return err;
    const uint32_t count = file.header.keys;
    struct eidx_entry entry;
    const uint8_t *at = index_file_at(&file, file.layout.entries, count * sizeof entry);
    if (at == NULL) {
        index_file_release(&file);
        return ERR_CORRUPT;
    }
    uint32_t *positions = malloc((count + 1ull) * sizeof *positions);
    ASSERT(positions != NULL);
    for (uint32_t i = 0; i < count; i++, at += sizeof entry) {
        memcpy(&entry, at, sizeof entry);
        positions[i] = entry.position;
    }
    index_sort_positions(positions, count);
    *ret_header = file.header;
    *ret_positions = positions;
    index_file_release(&file);
    return ERR_OK;
}

/* A radix sort by 11 bits at a time, which takes a tenth of the work of comparing. */
void index_sort_positions(uint32_t *positions, uint32_t count)
{
    enum { DIGIT_BITS = 11, DIGITS = 1 << DIGIT_BITS };
    uint32_t *from = positions, *other = malloc((count + 1ull) * sizeof *other), *to = other;
    ASSERT(other != NULL);
    for (unsigned shift = 0; shift < 32; shift += DIGIT_BITS) {
        uint32_t places[DIGITS + 1] = {0};
        for (uint32_t i = 0; i < count; i++)
            places[(from[i] >> shift) % DIGITS + 1]++;
        for (uint32_t digit = 0; digit < DIGITS; digit++)
            places[digit + 1] += places[digit];
        for (uint32_t i = 0; i < count; i++)
            to[places[(from[i] >> shift) % DIGITS]++] = from[i];
        uint32_t *sorted = to;
        to = from;
        from = sorted;
    }
    if (from != positions)
        memcpy(positions, from, count * sizeof *positions);
    free(other);
}

static enum err gather(struct names *names, struct disk *disk, const struct format_salt *salt,
                       const uint32_t *positions, uint32_t count)
{
    struct wal_reader reader;
    char path[48];
    wal_data_path(salt->segment, false, path);
    enum err err = wal_reader_open(&reader, disk, path);
    if (err != ERR_OK)
        return err;
    for (uint32_t i = 0; i < count && err == ERR_OK && !names->too_many; i++) {
        struct event_view event;
        uint64_t len = 0;
        err = read_event(&reader, salt, positions[i], &event, &len);
        struct named *named = err == ERR_OK ? find_or_add(names, event.name) : NULL;
        if (named == NULL)
            continue;
        struct nidx_entry *entry = &named->entry;
        bool first = entry->events++ == 0;
        entry->bytes += len;
        entry->first_ms = first ? event.timestamp_ms : min_u64(entry->first_ms, event.timestamp_ms);
        entry->last_ms = max_u64(entry->last_ms, event.timestamp_ms);
        entry->stretches |= 1ull << positions[i] / names->stretch_bytes;
    }
    wal_reader_close(&reader);
    return err;
}

/* Verifies the event's CRC, because a misread name would hide the event from filters. */
static enum err read_event(struct wal_reader *reader, const struct format_salt *salt,
                           uint32_t position, struct event_view *ret_event, uint64_t *ret_len)
{
    const uint8_t *bytes;
    enum err err = wal_reader_get(reader, position, WAL_RECORD_BEGIN, &bytes);
    if (err != ERR_OK)
        return err == ERR_TRUNCATED ? ERR_CORRUPT : err;
    uint64_t len = wal_record_len(span_of(bytes, WAL_RECORD_BEGIN));
    if (len == 0)
        return ERR_CORRUPT;
    err = wal_reader_get(reader, position, len, &bytes);
    if (err != ERR_OK)
        return err == ERR_TRUNCATED ? ERR_CORRUPT : err;
    *ret_len = len;
    return wal_decode_event(salt, position, span_of(bytes, len), NULL, ret_event);
}

/* Returns NULL if there are too many names. */
static struct named *find_or_add(struct names *names, struct span name)
{
    uint64_t hash = name_hash(names->hash_seed, name);
    uint32_t cell = (uint32_t)(hash % CELLS);
    for (; names->cells[cell] != 0; cell = (cell + 1) % CELLS) {
        struct named *named = &names->list[names->cells[cell] - 1];
        if (span_equal(named->name, name))
            return named;
    }
    if (names->count == NAMES_MAX) {
        names->too_many = true;
        return NULL;
    }
    struct named *named = &names->list[names->count++];
    uint8_t *text = names->texts + names->text_bytes;
    names->cells[cell] = names->count;
    memcpy(text, name.ptr, name.len);
    names->text_bytes += name.len;
    *named = (struct named){.name = span_of(text, name.len)};
    return named;
}

/* --- the file --- */

int index_compare_names(struct span a, struct span b)
{
    size_t len = min_u64(a.len, b.len);
    int order = len > 0 ? memcmp(a.ptr, b.ptr, len) : 0;
    return order != 0 ? order : (a.len > b.len) - (a.len < b.len);
}

static int compare_named(const void *a, const void *b)
{
    const struct named *left = a, *right = b;
    return index_compare_names(left->name, right->name);
}

static void fill_image(struct index_image *image, struct names *names)
{
    const uint32_t keys = image->header.keys;
    struct nidx_entry *entries = (struct nidx_entry *)(image->bytes + image->layout.entries);
    uint8_t *texts = image->bytes + image->layout.names;
    uint32_t end = 0;
    qsort(names->list, keys, sizeof *names->list, compare_named);
    for (uint32_t i = 0; i < keys; i++) {
        struct span name = names->list[i].name;
        memcpy(texts + end, name.ptr, name.len);
        end += (uint32_t)name.len;
        entries[i] = names->list[i].entry;
        entries[i].name_end = end;
    }
}

enum err index_file_named(struct index_file *file, uint32_t i, struct nidx_entry *ret_entry,
                          struct span *ret_name)
{
    ASSERT(i < file->header.keys);
    struct nidx_entry before = {0}, entry;
    const uint8_t *at = index_file_at(file, file->layout.entries, (i + 1) * sizeof entry);
    if (at == NULL)
        return ERR_CORRUPT;
    memcpy(&entry, at + i * sizeof entry, sizeof entry);
    if (i > 0)
        memcpy(&before, at + (i - 1) * sizeof entry, sizeof entry);
    if (before.name_end > entry.name_end || entry.name_end > file->header.name_bytes)
        return ERR_CORRUPT;
    size_t len = entry.name_end - before.name_end;
    *ret_name = span_of(index_file_at(file, file->layout.names + before.name_end, len), len);
    *ret_entry = entry;
    return ret_name->ptr != NULL ? ERR_OK : ERR_CORRUPT;
}

/* --- lookups --- */

enum err index_find_names(struct index *index, const struct span *names, uint32_t count,
                          struct stretches *ret_stretches)
{
    if (index->files == NULL)
        return ERR_NOTFOUND;
    enum err err = open_names(index->files);
    if (err != ERR_OK)
        return err;
    struct index_file *file = index->files->file[INDEX_NAMES];
    /* The segment has too many names. Stretches of 0 bytes stand for the whole file. */
    if (file->header.keys == 0 && file->header.events > 0) {
        *ret_stretches = (struct stretches){0};
        return ERR_OK;
    }
    struct stretches found = {.bytes = file->header.stretch_bytes};
    for (uint32_t i = 0; i < count; i++) {
        uint64_t set = 0;
        err = find_name(file, names[i], &set);
        if (err != ERR_OK && err != ERR_NOTFOUND)
            return err;
        found.set |= set;
    }
    *ret_stretches = found;
    return ERR_OK;
}

enum err index_list_names(struct index *index, struct index_names *ret_names)
{
    enum err err = index->files != NULL ? open_names(index->files) : ERR_NOTFOUND;
    if (err != ERR_OK)
        return err;
    struct index_file *file = index->files->file[INDEX_NAMES];
    struct index_names all = {file, 0, file->header.keys, file->header.stretch_bytes}, tried = all;
    struct index_name name;
    while (index_names_next(&tried, &name))
        continue;
    if (tried.next < tried.count || all.count > NAMES_MAX || all.stretch_bytes == 0)
        return ERR_CORRUPT;
    *ret_names = all;
    return ERR_OK;
}

bool index_names_next(struct index_names *names, struct index_name *ret_name)
{
    struct nidx_entry entry;
    struct span name;
    if (names->next == names->count ||
        index_file_named(names->file, names->next, &entry, &name) != ERR_OK)
        return false;
    names->next++;
    *ret_name = (struct index_name){.count = {.name = name,
                                              .events = entry.events,
                                              .bytes = entry.bytes,
                                              .first_ms = entry.first_ms,
                                              .last_ms = entry.last_ms},
                                    .stretches = entry.stretches};
    return true;
}

uint64_t stretches_next(const struct stretches *stretches, uint32_t position, bool backward)
{
    const uint64_t own = position / stretches->bytes, one = 1;
    const uint64_t before = stretches->set & ((one << own) - 1);
    const uint64_t behind = stretches->set & ~((one << own) - 1) & ~(one << own);
    if (backward)
        return before == 0 ? 0 : (64 - (uint64_t)__builtin_clzll(before)) * stretches->bytes;
    return behind == 0 ? UINT64_MAX : (uint64_t)__builtin_ctzll(behind) * stretches->bytes;
}

void index_renew_names(struct index *index)
{
    if (index->files != NULL)
        index_files_close(index->files, INDEX_NAMES);
}

/* Opens the file, and reads its few pages at once. */
static enum err open_names(struct index_files *files)
{
    const enum err err = index_files_open(files, INDEX_NAMES);
    if (err != ERR_OK)
        return err;
    struct index_file *file = files->file[INDEX_NAMES];
    const uint64_t data = file->layout.page_crcs - INDEX_PAGE;
    if (data > 0 && index_file_at(file, INDEX_PAGE, data) == NULL)
        return index_file_outcome(file, ERR_CORRUPT);
    return ERR_OK;
}

/* Finds the stretches that have events with this name. Returns ERR_NOTFOUND if there are none. */
static enum err find_name(struct index_file *file, struct span name, uint64_t *ret_stretches)
{
    uint32_t from = 0, to = file->header.keys;
    while (from < to) {
        uint32_t middle = from + (to - from) / 2;
        struct nidx_entry entry;
        struct span found;
        if (index_file_named(file, middle, &entry, &found) != ERR_OK)
            return ERR_CORRUPT;
        int order = index_compare_names(found, name);
        if (order == 0) {
            *ret_stretches = entry.stretches;
            return ERR_OK;
        }
        if (order < 0)
            from = middle + 1;
        else
            to = middle;
    }
    return ERR_NOTFOUND;
}
