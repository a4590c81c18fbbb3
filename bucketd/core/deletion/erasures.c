/* The members of the set are records that lie back to back, and a hash table holds their offsets in
 * units of UNIT bytes, plus 1. A record's key is its partition, stream and version. A stream's
 * range has the version WHOLE, and additions widen it.
 *
 * Records are never removed singly: erasures_drop_older builds a new set.
 *
 * Lookups compare whole names, because a hash that two streams share must never erase the wrong
 * one. */
#include "bucketd/core/deletion/erasures.h"

#include "bucketd/core/index/format.h"

#define WHOLE UINT64_MAX
#define UNIT  8U

struct record {
    struct erasure_range range;
    uint32_t pass;
    uint16_t partition;
    bool is_single; /* The version is range.from. */
    uint8_t name_len;
    uint8_t name[];
};

static void take(struct erasures *erasures, const struct erasure *erasure, uint64_t version);
static struct record *find(const struct erasures *erasures, uint32_t partition, struct span stream,
                           uint64_t version);

static size_t record_len(size_t name_len)
{
    return align_up(sizeof(struct record) + name_len, UNIT);
}

static uint64_t version_of(const struct record *record)
{
    return record->is_single ? record->range.from : WHOLE;
}

static const struct record *record_at(const struct erasures *erasures, size_t at)
{
    return (const void *)(erasures->records.ptr + at);
}

static uint32_t tag_of(const struct erasures *erasures, uint32_t partition, struct span stream,
                       uint64_t version)
{
    return table_tag(index_hash_stream(erasures->seed + version, partition, stream));
}

void erasures_clear(struct erasures *erasures)
{
    free(erasures->table.cells);
    erasures->table = (struct table){0};
    buf_release(&erasures->records);
}

void erasures_add(struct erasures *erasures, uint32_t partition, struct span stream,
                  uint64_t version)
{
    take(erasures, &(struct erasure){partition, stream, {version, version + 1}}, version);
}

void erasures_add_below(struct erasures *erasures, uint32_t partition, struct span stream,
                        uint64_t below)
{
    erasures_add_range(erasures, partition, stream, (struct erasure_range){0, below});
}

void erasures_add_range(struct erasures *erasures, uint32_t partition, struct span stream,
                        struct erasure_range range)
{
    take(erasures, &(struct erasure){partition, stream, range}, WHOLE);
}

void erasures_drop_below(struct erasures *erasures, uint32_t partition, struct span stream,
                         uint64_t below)
{
    struct record *record = find(erasures, partition, stream, WHOLE);
    if (record != NULL)
        record->range.from = min_u64(max_u64(record->range.from, below), record->range.below);
}

void erasures_add_all(struct erasures *erasures, const struct erasures *other)
{
    uint32_t partition;
    struct span stream;
    for (size_t at = 0; erasures_copy_next(erasures, other, &at, &partition, &stream);)
        continue;
}

bool erasures_copy_next(struct erasures *erasures, const struct erasures *other, size_t *at,
                        uint32_t *ret_partition, struct span *ret_stream)
{
    const size_t before = *at;
    struct erasure erasure;
    if (!erasures_next(other, at, &erasure))
        return false;
    take(erasures, &erasure, version_of(record_at(other, before)));
    *ret_partition = erasure.partition;
    *ret_stream = erasure.stream;
    return true;
}

bool erasures_next(const struct erasures *erasures, size_t *at, struct erasure *ret_erasure)
{
    if (*at >= erasures->records.len)
        return false;
    const struct record *record = record_at(erasures, *at);
    *ret_erasure =
        (struct erasure){record->partition, span_of(record->name, record->name_len), record->range};
    *at += record_len(record->name_len);
    return true;
}

void erasures_drop_older(struct erasures *erasures)
{
    struct erasures kept = {.seed = erasures->seed, .pass = erasures->pass};
    struct erasure erasure;
    for (size_t before = 0, at = 0; erasures_next(erasures, &at, &erasure); before = at) {
        const struct record *record = record_at(erasures, before);
        if (record->pass == erasures->pass)
            take(&kept, &erasure, version_of(record));
    }
    erasures_clear(erasures);
    *erasures = kept;
}

struct erasure_range erasures_range(const struct erasures *erasures, uint32_t partition,
                                    struct span stream)
{
    const struct record *record = find(erasures, partition, stream, WHOLE);
    return record != NULL ? record->range : (struct erasure_range){0};
}

uint64_t erasures_below(const struct erasures *erasures, uint32_t partition, struct span stream)
{
    return erasures_range(erasures, partition, stream).below;
}

bool erasures_have_single(const struct erasures *erasures, uint32_t partition, struct span stream,
                          uint64_t version)
{
    return version != WHOLE && find(erasures, partition, stream, version) != NULL;
}

bool erasures_have(const struct erasures *erasures, uint32_t partition, struct span stream,
                   uint64_t version)
{
    const struct erasure_range range = erasures_range(erasures, partition, stream);
    return (range.from <= version && version < range.below) ||
           erasures_have_single(erasures, partition, stream, version);
}

/* Widens the record of this version, or adds one. */
static void take(struct erasures *erasures, const struct erasure *erasure, uint64_t version)
{
    const uint32_t partition = erasure->partition;
    const struct span stream = erasure->stream;
    struct record *record = find(erasures, partition, stream, version);
    if (record == NULL) {
        if (erasures->table.cells == NULL)
            table_init(&erasures->table, TABLE_BITS_MIN);
        table_make_room(&erasures->table);
        ASSERT(erasures->records.len / UNIT < UINT32_MAX);
        table_put(&erasures->table, tag_of(erasures, partition, stream, version),
                  (uint32_t)(erasures->records.len / UNIT + 1));
        record = (void *)buf_extend(&erasures->records, record_len(stream.len));
        *record = (struct record){.range = erasure->range,
                                  .partition = (uint16_t)partition,
                                  .is_single = version != WHOLE,
                                  .name_len = (uint8_t)stream.len};
        memcpy(record->name, stream.ptr, stream.len);
    }
    record->range.from = min_u64(record->range.from, erasure->range.from);
    record->range.below = max_u64(record->range.below, erasure->range.below);
    record->pass = erasures->pass;
}

static struct record *find(const struct erasures *erasures, uint32_t partition, struct span stream,
                           uint64_t version)
{
    const struct table *table = &erasures->table;
    if (table->cells == NULL)
        return NULL;
    const uint32_t tag = tag_of(erasures, partition, stream, version);
    for (uint32_t cell = table_home(table, tag); table->cells[cell].item != 0;
         cell = table_next(table, cell)) {
        if (table->cells[cell].tag != tag)
            continue;
        struct record *record =
            (void *)(erasures->records.ptr + (size_t)(table->cells[cell].item - 1) * UNIT);
        if (version_of(record) == version && record->partition == partition &&
            span_equal(span_of(record->name, record->name_len), stream))
            return record;
    }
    return NULL;
}
