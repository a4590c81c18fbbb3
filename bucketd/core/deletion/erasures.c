/* Records back to back, and a hash table that leads to them. Names are compared whole: a hash that
 * two streams share must never erase the wrong one. */
#include "bucketd/core/deletion/erasures.h"

#include "bucketd/core/index/format.h"

/* In the place of a version: the record of all versions below `below`. */
#define WHOLE UINT64_MAX
#define UNIT  8U

struct record {
    uint64_t version, below;
    uint32_t round;
    uint16_t partition;
    uint8_t name_len;
    uint8_t name[];
};

static struct record *take(struct erasures *erasures, uint32_t partition, struct span stream,
                           uint64_t version);
static struct record *find(const struct erasures *erasures, uint32_t partition, struct span stream,
                           uint64_t version);

static size_t record_len(size_t name_len)
{
    return align_up(sizeof(struct record) + name_len, UNIT);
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
    (void)take(erasures, partition, stream, version);
}

void erasures_add_below(struct erasures *erasures, uint32_t partition, struct span stream,
                        uint64_t below)
{
    struct record *record = take(erasures, partition, stream, WHOLE);
    record->below = max_u64(record->below, below);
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
    if (*at >= other->records.len)
        return false;
    const struct record *record = (const void *)(other->records.ptr + *at);
    const struct span stream = span_of(record->name, record->name_len);
    struct record *own = take(erasures, record->partition, stream, record->version);
    own->below = max_u64(own->below, record->below);
    *at += record_len(stream.len);
    *ret_partition = record->partition;
    *ret_stream = stream;
    return true;
}

void erasures_drop_older(struct erasures *erasures)
{
    struct erasures kept = {.seed = erasures->seed, .round = erasures->round};
    for (size_t at = 0; at < erasures->records.len;) {
        const struct record *record = (const void *)(erasures->records.ptr + at);
        const struct span stream = span_of(record->name, record->name_len);
        if (record->round == erasures->round)
            take(&kept, record->partition, stream, record->version)->below = record->below;
        at += record_len(stream.len);
    }
    erasures_clear(erasures);
    *erasures = kept;
}

uint64_t erasures_below(const struct erasures *erasures, uint32_t partition, struct span stream)
{
    const struct record *record = find(erasures, partition, stream, WHOLE);
    return record != NULL ? record->below : 0;
}

bool erasures_have_single(const struct erasures *erasures, uint32_t partition, struct span stream,
                          uint64_t version)
{
    return version != WHOLE && find(erasures, partition, stream, version) != NULL;
}

bool erasures_have(const struct erasures *erasures, uint32_t partition, struct span stream,
                   uint64_t version)
{
    return version < erasures_below(erasures, partition, stream) ||
           erasures_have_single(erasures, partition, stream, version);
}

/* Adds it where there is none. */
static struct record *take(struct erasures *erasures, uint32_t partition, struct span stream,
                           uint64_t version)
{
    struct record *record = find(erasures, partition, stream, version);
    if (record == NULL) {
        if (erasures->table.cells == NULL)
            table_init(&erasures->table, TABLE_BITS_MIN);
        table_make_room(&erasures->table);
        ASSERT(erasures->records.len / UNIT < UINT32_MAX);
        table_put(&erasures->table, tag_of(erasures, partition, stream, version),
                  (uint32_t)(erasures->records.len / UNIT + 1));
        record = (void *)buf_extend(&erasures->records, record_len(stream.len));
        *record = (struct record){
            .version = version, .partition = (uint16_t)partition, .name_len = (uint8_t)stream.len};
        memcpy(record->name, stream.ptr, stream.len);
    }
    record->round = erasures->round;
    return record;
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
        if (record->version == version && record->partition == partition &&
            span_equal(span_of(record->name, record->name_len), stream))
            return record;
    }
    return NULL;
}
