/* Checks all of an index's files, and describes one line by line. */
#include <stdio.h>
#include <stdlib.h>

#include "bucketd/core/index/bloom.h"
#include "bucketd/core/index/file.h"
#include "common/assert.h"
#include "common/limits.h"

/* What must be the same in all three files: each lists the position of every event once. */
struct tally {
    uint64_t events;
    uint64_t fingerprint; /* of the positions, in any order */
};

struct printer {
    void (*line)(void *ctx, const struct index_line *line);
    void *ctx;
};

struct text_printer {
    void (*line)(void *ctx, const char *text);
    void *ctx;
    struct buf text;
};

/* A longer line of text is cut off; only a long name with many escapes makes one. */
#define TEXT_LEN_MAX 767u

/* The arguments initialise a struct index_line. */
#define PRINT(printer, ...) (printer)->line((printer)->ctx, &(struct index_line){__VA_ARGS__})
#define NUMBER(name, value) {.key = (name), .type = INDEX_FIELD_NUMBER, .number = (value)}
#define UUID(name, id)      {.key = (name), .type = INDEX_FIELD_UUID, .uuid = (id)}
#define HEX(name, width, value)                                                                    \
    {.key = (name), .type = INDEX_FIELD_HEX, .digits = (width), .number = (value)}
#define RANGE(name, first, count)                                                                  \
    {.key = (name), .type = INDEX_FIELD_RANGE, .number = (first), .last = (first) + (count) - 1}

static enum err check_pages(struct index_file *file);
static enum err check_events(struct index_file *file, struct tally *ret_tally);
static enum err check_streams(struct index_file *file, uint64_t *per_partition,
                              struct tally *ret_tally);
static enum err check_partitions(struct index_file *file, uint64_t *per_partition,
                                 struct tally *ret_tally);
static enum err check_terms(struct index_file *file);
static enum err check_terms_lead_to_events(struct index_files *files);
static enum err check_fanout(struct index_file *file);
static enum err check_list(struct index_file *file, uint32_t list, uint32_t count, uint64_t *listed,
                           struct tally *tally);
static void print_header(const struct printer *printer, const struct index_file *file);
static enum err print_events(const struct printer *printer, struct index_file *file);
static enum err print_streams(const struct printer *printer, struct index_file *file);
static enum err print_partitions(const struct printer *printer, struct index_file *file);
static enum err print_names(const struct printer *printer, struct index_file *file);
static enum err print_terms(const struct printer *printer, struct index_file *file);
static void print_text(void *ctx, const struct index_line *line);
static void format_name(struct buf *out, struct span name);
static void format_field(struct buf *out, const struct index_field *field);

enum err index_files_check(struct index_files *files)
{
    struct tally events, streams, partitions;
    /* Events of each partition: streams add, the partition takes off. */
    uint64_t *per_partition = calloc(PARTITION_COUNT_MAX + 1, sizeof *per_partition);
    ASSERT(per_partition != NULL);
    enum err err = check_events(files->file[INDEX_EVENTS], &events);
    if (err == ERR_OK)
        err = check_streams(files->file[INDEX_STREAMS], per_partition, &streams);
    if (err == ERR_OK)
        err = check_partitions(files->file[INDEX_PARTITIONS], per_partition, &partitions);
    for (uint32_t i = 0; err == ERR_OK && i <= PARTITION_COUNT_MAX; i++) {
        if (per_partition[i] != 0)
            err = ERR_CORRUPT;
    }
    free(per_partition);
    if (err != ERR_OK)
        return err;
    bool agree = events.events == streams.events && events.events == partitions.events &&
                 events.fingerprint == streams.fingerprint &&
                 events.fingerprint == partitions.fingerprint;
    if (!agree)
        return ERR_CORRUPT;
    if (files->file[INDEX_EVENTS]->header.terms == 0)
        return ERR_OK;
    err = index_files_open(files, INDEX_TERMS);
    if (err == ERR_OK)
        err = check_terms(files->file[INDEX_TERMS]);
    return err == ERR_OK ? check_terms_lead_to_events(files) : err;
}

enum err index_dump(struct span bytes, void (*line)(void *ctx, const char *text), void *ctx)
{
    struct text_printer printer = {.line = line, .ctx = ctx};
    enum err err = index_walk(bytes, print_text, &printer);
    buf_release(&printer.text);
    return err;
}

enum err index_walk(struct span bytes, void (*line)(void *ctx, const struct index_line *line),
                    void *ctx)
{
    const struct printer printer = {line, ctx};
    if (bytes.len < INDEX_PAGE)
        return ERR_CORRUPT;
    enum index_kind kind = INDEX_EVENTS;
    while (kind < INDEX_KINDS && load_u64(bytes.ptr) != index_magic(kind))
        kind++;
    struct index_file file;
    if (kind == INDEX_KINDS || index_file_init(&file, kind, bytes) != ERR_OK)
        return ERR_CORRUPT;
    print_header(&printer, &file);
    enum err err = ERR_OK;
    for (uint64_t page = 1; page < file.layout.pages; page++) {
        if (index_file_at(&file, page * INDEX_PAGE, INDEX_PAGE) != NULL)
            continue;
        PRINT(&printer, .word = "damaged",
              .fields = {NUMBER("page", page), NUMBER("offset", page * INDEX_PAGE)});
        err = ERR_CORRUPT;
    }
    struct tally tally;
    if (err == ERR_OK && kind == INDEX_EVENTS) {
        err = check_events(&file, &tally);
        err = err == ERR_OK ? print_events(&printer, &file) : err;
    } else if (err == ERR_OK && kind == INDEX_STREAMS) {
        err = check_streams(&file, NULL, &tally);
        err = err == ERR_OK ? print_streams(&printer, &file) : err;
    } else if (err == ERR_OK && kind == INDEX_PARTITIONS) {
        err = check_partitions(&file, NULL, &tally);
        err = err == ERR_OK ? print_partitions(&printer, &file) : err;
    } else if (err == ERR_OK && kind == INDEX_NAMES) {
        err = print_names(&printer, &file);
    } else if (err == ERR_OK && kind == INDEX_TERMS) {
        err = check_terms(&file);
        err = err == ERR_OK ? print_terms(&printer, &file) : err;
    }
    index_file_release(&file);
    return err;
}

/* --- checks
 * --------------------------------------------------------------------------------------- */

static void count_position(struct tally *tally, uint32_t position)
{
    uint64_t mixed = (position + 1ull) * 0x9e3779b97f4a7c15u;
    mixed = (mixed ^ (mixed >> 32)) * 0xd6e8feb86659fd93u;
    tally->fingerprint += mixed ^ (mixed >> 29);
    tally->events++;
}

static enum err check_pages(struct index_file *file)
{
    uint64_t data = file->layout.page_crcs - INDEX_PAGE;
    return index_file_at(file, INDEX_PAGE, data) != NULL ? ERR_OK : ERR_CORRUPT;
}

/* Buckets follow each other without holes from the first entry to the last. */
static enum err check_fanout(struct index_file *file)
{
    uint32_t expected = 0;
    for (uint32_t b = 0; b < 1u << file->layout.fanout_bits; b++) {
        uint32_t from, to;
        if (index_file_bucket(file, b, &from, &to) != ERR_OK || from != expected)
            return ERR_CORRUPT;
        expected = to;
    }
    return expected == file->header.keys ? ERR_OK : ERR_CORRUPT;
}

static struct eidx_entry event_entry(const struct index_file *file, uint32_t i)
{
    struct eidx_entry entry;
    memcpy(&entry, file->bytes + file->layout.entries + i * sizeof entry, sizeof entry);
    return entry;
}

static enum err check_events(struct index_file *file, struct tally *ret_tally)
{
    struct tally tally = {0};
    if (check_pages(file) != ERR_OK || check_fanout(file) != ERR_OK)
        return ERR_CORRUPT;
    for (uint32_t b = 0; b < 1u << file->layout.fanout_bits; b++) {
        uint32_t from, to, tag = 0;
        if (index_file_bucket(file, b, &from, &to) != ERR_OK)
            return ERR_CORRUPT;
        for (uint32_t i = from; i < to; i++) {
            struct eidx_entry entry = event_entry(file, i);
            if (entry.tag < tag)
                return ERR_CORRUPT;
            tag = entry.tag;
            count_position(&tally, entry.position);
        }
    }
    *ret_tally = tally;
    return ERR_OK;
}

/* Lists lie in the order of their entries: *listed is where the next one must begin. */
static enum err check_list(struct index_file *file, uint32_t list, uint32_t count, uint64_t *listed,
                           struct tally *tally)
{
    if (count > 1 && list != *listed)
        return ERR_CORRUPT;
    *listed += count > 1 ? count : 0;
    for (uint32_t i = 0; i < count; i++) {
        uint32_t position;
        if (index_file_position(file, list, count, i, &position) != ERR_OK)
            return ERR_CORRUPT;
        count_position(tally, position);
    }
    return ERR_OK;
}

static bool is_listed(const struct index_file *file, uint32_t number, uint32_t hash, uint32_t slot)
{
    struct sidx_begun begun;
    if (number >= file->header.begun)
        return false;
    memcpy(&begun, file->bytes + file->layout.begun + number * sizeof begun, sizeof begun);
    return begun.hash == hash && begun.slot == slot;
}

/* One entry against its bucket, tag, bloom filter and name, and the list of the begun ones, of
 * which *begun were met before. */
static enum err check_stream(struct index_file *file, uint32_t bucket, uint32_t i,
                             const struct sidx_entry *entry, uint32_t *begun)
{
    const struct index_layout *layout = &file->layout;
    struct span name = index_file_name(file, entry);
    if (name.ptr == NULL || name.len > STREAM_ID_LEN_MAX ||
        entry->trimmed > (file->header.version == INDEX_VERSION_TRIMMED) ||
        index_file_first(entry, name) > entry->first_version + entry->count)
        return ERR_CORRUPT;
    uint64_t hash = index_hash_stream(file->header.hash_seed, entry->partition, name);
    uint32_t tag = load_u32(file->bytes + layout->tags + i * sizeof tag);
    const uint8_t *line =
        file->bytes + layout->bloom + bloom_line(layout->bloom_lines, hash) * BLOOM_LINE_BYTES;
    bool right = index_bucket(layout, hash) == bucket && index_tag(layout, hash) == tag &&
                 bloom_has(line, hash);
    if (entry->first_version == 0)
        right &= is_listed(file, (*begun)++, index_walk_hash(hash), i);
    return right ? ERR_OK : ERR_CORRUPT;
}

static enum err check_streams(struct index_file *file, uint64_t *per_partition,
                              struct tally *ret_tally)
{
    struct tally tally = {0};
    uint64_t listed = 0, name = 0;
    uint32_t begun = 0;
    if (check_pages(file) != ERR_OK || check_fanout(file) != ERR_OK)
        return ERR_CORRUPT;
    for (uint32_t b = 0; b < 1u << file->layout.fanout_bits; b++) {
        uint32_t from, to;
        if (index_file_bucket(file, b, &from, &to) != ERR_OK)
            return ERR_CORRUPT;
        for (uint32_t i = from; i < to; i++) {
            struct sidx_entry entry;
            if (index_file_stream(file, i, &entry) != ERR_OK ||
                check_stream(file, b, i, &entry, &begun) != ERR_OK)
                return ERR_CORRUPT;
            if (entry.name != name ||
                check_list(file, entry.list, entry.count, &listed, &tally) != ERR_OK)
                return ERR_CORRUPT;
            name += index_name_units(entry.name_len, entry.trimmed);
            if (per_partition != NULL)
                per_partition[entry.partition] += entry.count;
        }
    }
    if (tally.events != file->header.events || listed != file->header.listed ||
        name * INDEX_NAME_UNIT != file->header.name_bytes || begun != file->header.begun)
        return ERR_CORRUPT;
    *ret_tally = tally;
    return ERR_OK;
}

static enum err check_partitions(struct index_file *file, uint64_t *per_partition,
                                 struct tally *ret_tally)
{
    struct tally tally = {0};
    uint64_t listed = 0;
    uint64_t next_partition = 0;
    if (check_pages(file) != ERR_OK)
        return ERR_CORRUPT;
    for (uint32_t i = 0; i < file->header.keys; i++) {
        struct pidx_entry entry;
        if (index_file_partition(file, i, &entry) != ERR_OK || entry.partition < next_partition ||
            entry.partition > PARTITION_COUNT_MAX || entry.reserved != 0)
            return ERR_CORRUPT;
        if (check_list(file, entry.list, entry.count, &listed, &tally) != ERR_OK)
            return ERR_CORRUPT;
        next_partition = entry.partition + 1ull;
        if (per_partition != NULL)
            per_partition[entry.partition] -= entry.count;
    }
    if (tally.events != file->header.events || listed != file->header.listed)
        return ERR_CORRUPT;
    *ret_tally = tally;
    return ERR_OK;
}

/* Its list ascends, and a lookup finds it. */
static bool is_whole_term(struct index_file *file, const struct tidx_entry *entry)
{
    struct tidx_entry found;
    uint32_t before = 0, position;
    for (uint32_t i = 0; i < entry->count; i++, before = position) {
        if (index_file_position(file, entry->list, entry->count, i, &position) != ERR_OK ||
            (i > 0 && position <= before))
            return false;
    }
    return index_file_find_term(file, entry->term, &found) == ERR_OK;
}

static enum err check_terms(struct index_file *file)
{
    struct tally tally = {0};
    uint64_t listed = 0, before = 0;
    if (check_pages(file) != ERR_OK || check_fanout(file) != ERR_OK)
        return ERR_CORRUPT;
    for (uint32_t i = 0; i < file->header.keys; i++) {
        struct tidx_entry entry;
        if (index_file_term(file, i, &entry) != ERR_OK || (i > 0 && entry.term <= before) ||
            check_list(file, entry.list, entry.count, &listed, &tally) != ERR_OK ||
            !is_whole_term(file, &entry))
            return ERR_CORRUPT;
        before = entry.term;
    }
    return listed == file->header.listed ? ERR_OK : ERR_CORRUPT;
}

static int compare_positions(const void *a, const void *b)
{
    const uint32_t *left = a, *right = b;
    return (*left > *right) - (*left < *right);
}

/* Both files were checked. */
static enum err check_terms_lead_to_events(struct index_files *files)
{
    struct index_file *terms = files->file[INDEX_TERMS];
    const uint32_t count = files->file[INDEX_EVENTS]->header.keys;
    uint32_t *positions = malloc((count + 1ull) * sizeof *positions);
    ASSERT(positions != NULL);
    for (uint32_t i = 0; i < count; i++)
        positions[i] = event_entry(files->file[INDEX_EVENTS], i).position;
    index_sort_positions(positions, count);
    enum err err = ERR_OK;
    for (uint32_t slot = 0; err == ERR_OK && slot < terms->header.keys; slot++) {
        struct tidx_entry entry;
        err = index_file_term(terms, slot, &entry);
        for (uint32_t i = 0, position; err == ERR_OK && i < entry.count; i++) {
            err = index_file_position(terms, entry.list, entry.count, i, &position);
            if (err == ERR_OK &&
                bsearch(&position, positions, count, sizeof position, compare_positions) == NULL)
                err = ERR_CORRUPT;
        }
    }
    free(positions);
    return err;
}

/* --- lines --- */

static void print_header(const struct printer *printer, const struct index_file *file)
{
    const struct index_header *header = &file->header;
    const char *const whats[INDEX_KINDS] = {
        [INDEX_EVENTS] = index_file_names[INDEX_EVENTS],
        [INDEX_PARTITIONS] = index_file_names[INDEX_PARTITIONS],
        [INDEX_STREAMS] = index_file_names[INDEX_STREAMS],
        [INDEX_SUMMARY] = "summary",
        [INDEX_NAMES] = INDEX_NAMES_FILE,
        [INDEX_TERMS] = INDEX_TERMS_FILE,
    };
    PRINT(printer, .word = whats[file->kind],
          .fields = {NUMBER("version", header->version), UUID("cluster", &header->cluster_id),
                     NUMBER("bucket", header->bucket),
                     {.key = "segment", .digits = 10, .number = header->segment}});
    PRINT(printer,
          .fields = {NUMBER("events", header->events), NUMBER("keys", header->keys),
                     NUMBER("begun", header->begun), NUMBER("listed", header->listed),
                     NUMBER("name_bytes", header->name_bytes),
                     NUMBER("file_bytes", header->file_bytes), NUMBER("pages", file->layout.pages),
                     NUMBER("bloom_lines", file->layout.bloom_lines),
                     NUMBER("fanout_bits", file->layout.fanout_bits)});
    if (header->terms > 0)
        PRINT(printer, .fields = {NUMBER("terms", header->terms)});
}

static enum err print_events(const struct printer *printer, struct index_file *file)
{
    for (uint32_t b = 0; b < 1u << file->layout.fanout_bits; b++) {
        uint32_t from, to;
        if (index_file_bucket(file, b, &from, &to) != ERR_OK)
            return ERR_CORRUPT;
        for (uint32_t i = from; i < to; i++) {
            struct eidx_entry entry = event_entry(file, i);
            PRINT(printer, .word = "event",
                  .fields = {NUMBER("bucket", b), HEX("tag", 8, entry.tag),
                             NUMBER("offset", entry.position)});
        }
    }
    return ERR_OK;
}

/* One line for each position, with the number it has: version or sequence. */
static enum err print_list(const struct printer *printer, struct index_file *file, const char *what,
                           uint64_t first, uint32_t list, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) {
        uint32_t position;
        if (index_file_position(file, list, count, i, &position) != ERR_OK)
            return ERR_CORRUPT;
        PRINT(printer, .is_detail = true,
              .fields = {NUMBER(what, first + i), NUMBER("offset", position)});
    }
    return ERR_OK;
}

static enum err print_streams(const struct printer *printer, struct index_file *file)
{
    for (uint32_t i = 0; i < file->header.keys; i++) {
        struct sidx_entry entry;
        if (index_file_stream(file, i, &entry) != ERR_OK)
            return ERR_CORRUPT;
        const struct span name = index_file_name(file, &entry);
        PRINT(printer, .word = "stream", .name = &name,
              .fields = {NUMBER("partition", entry.partition), UUID("key", &entry.partition_key),
                         RANGE("versions", entry.first_version, entry.count)});
        if (entry.trimmed)
            PRINT(printer, .is_detail = true,
                  .fields = {NUMBER("first", index_file_first(&entry, name))});
        if (print_list(printer, file, "version", entry.first_version, entry.list, entry.count) !=
            ERR_OK)
            return ERR_CORRUPT;
    }
    return ERR_OK;
}

static enum err print_partitions(const struct printer *printer, struct index_file *file)
{
    for (uint32_t i = 0; i < file->header.keys; i++) {
        struct pidx_entry entry;
        if (index_file_partition(file, i, &entry) != ERR_OK)
            return ERR_CORRUPT;
        PRINT(printer, .fields = {NUMBER("partition", entry.partition),
                                  RANGE("sequences", entry.first_seq, entry.count)});
        if (print_list(printer, file, "sequence", entry.first_seq, entry.list, entry.count) !=
            ERR_OK)
            return ERR_CORRUPT;
    }
    return ERR_OK;
}

static enum err print_names(const struct printer *printer, struct index_file *file)
{
    const struct index_header *header = &file->header;
    uint64_t events = 0;
    struct span before = {0};
    if (header->keys == 0 && header->events > 0) {
        PRINT(printer, .word = "too many names: unknown");
        return ERR_OK;
    }
    PRINT(printer, .fields = {NUMBER("stretch_bytes", header->stretch_bytes)});
    for (uint32_t i = 0; i < header->keys; i++) {
        struct nidx_entry entry;
        struct span name;
        if (index_file_named(file, i, &entry, &name) != ERR_OK ||
            (i > 0 && index_compare_names(before, name) >= 0))
            return ERR_CORRUPT;
        PRINT(printer, .word = "name", .name = &name,
              .fields = {NUMBER("events", entry.events), NUMBER("bytes", entry.bytes),
                         NUMBER("first_ms", entry.first_ms), NUMBER("last_ms", entry.last_ms),
                         HEX("stretches", 16, entry.stretches)});
        events += entry.events;
        before = name;
    }
    return events == header->events ? ERR_OK : ERR_CORRUPT;
}

static enum err print_terms(const struct printer *printer, struct index_file *file)
{
    for (uint32_t i = 0; i < file->header.keys; i++) {
        struct tidx_entry entry;
        if (index_file_term(file, i, &entry) != ERR_OK)
            return ERR_CORRUPT;
        PRINT(printer, .word = "term",
              .fields = {HEX("hash", 16, entry.term), NUMBER("events", entry.count)});
        if (print_list(printer, file, "candidate", 0, entry.list, entry.count) != ERR_OK)
            return ERR_CORRUPT;
    }
    return ERR_OK;
}

/* --- text --- */

/* stream "order-17" partition=20 versions=0..1 */
static void print_text(void *ctx, const struct index_line *line)
{
    struct text_printer *printer = ctx;
    struct buf *out = &printer->text;
    out->len = 0;
    buf_printf(out, "%s%s", line->is_detail ? "  " : "", line->word != NULL ? line->word : "");
    if (line->name != NULL)
        format_name(out, *line->name);
    for (const struct index_field *field = line->fields; field->key != NULL; field++) {
        buf_printf(out, "%s%s=", field > line->fields || line->word != NULL ? " " : "", field->key);
        format_field(out, field);
    }
    out->len = min_u64(out->len, TEXT_LEN_MAX);
    buf_append(out, "", 1);
    printer->line(printer->ctx, (const char *)out->ptr);
}

/* Printable ASCII as it is, other bytes, quotes and backslashes as \xNN. */
static void format_name(struct buf *out, struct span name)
{
    buf_printf(out, " \"");
    for (size_t i = 0; i < name.len; i++) {
        uint8_t byte = name.ptr[i];
        if (byte >= 0x20 && byte < 0x7f && byte != '"' && byte != '\\')
            buf_append(out, &byte, 1);
        else
            buf_printf(out, "\\x%02x", byte);
    }
    buf_printf(out, "\"");
}

static void format_field(struct buf *out, const struct index_field *field)
{
    char uuid[UUID_TEXT_LEN];
    switch (field->type) {
    case INDEX_FIELD_NUMBER:
        buf_printf(out, "%0*lu", field->digits, field->number);
        break;
    case INDEX_FIELD_HEX:
        buf_printf(out, "%0*lx", field->digits, field->number);
        break;
    case INDEX_FIELD_RANGE:
        buf_printf(out, "%lu..%lu", field->number, field->last);
        break;
    case INDEX_FIELD_UUID:
        uuid_format(field->uuid, uuid);
        buf_append(out, uuid, sizeof uuid);
        break;
    }
}
