/* A hash table of terms. Many occur only once, so a record holds a single position itself, and
 * takes 16 bytes and a cell. From its second position on, a term has a list, which doubles when it
 * is full. */
#include "bucketd/core/index/term_table.h"

#include "bucketd/core/index/table.h"
#include "common/name_hash.h"

/* The cells are spread over this many tables. A single table would grow by megabytes at once, past
 * the bound of the segment's index, and leave holes of that size in the heap. */
#define SHARDS 64U

struct term_record {
    uint64_t term;
    uint32_t count;
    uint32_t list; /* the number of the list's head, or the position itself if count is 1 */
};
_Static_assert(sizeof(struct term_record) == 16, "one for each term");

/* Records are in the order of their first positions, and heads in that of their second ones. So a
 * cut only shortens both arrays. */
struct term_table {
    uint64_t seed;
    struct table shards[SHARDS]; /* A shard has no cells until it gets a term. */
    size_t shard_bytes;
    struct chunked records; /* struct term_record */
    struct chunked heads;   /* uint32_t *: each a list with the room list_room(count) */
    struct lists lists;
    uint32_t last; /* no position is higher */
};

static bool find(const struct term_table *table, uint64_t hash, uint64_t term,
                 uint32_t *ret_number);
static void make_room(struct term_table *table, struct table *shard);
static void push(struct term_table *table, struct term_record *record, uint32_t position);
static void shorten(struct term_table *table, struct term_record *record, uint32_t count);

static struct term_record *record_at(const struct term_table *table, uint32_t number)
{
    return chunked_at(&table->records, number);
}

static uint32_t **head_of(const struct term_table *table, const struct term_record *record)
{
    return (uint32_t **)chunked_at(&table->heads, record->list);
}

static const uint32_t *positions_of(const struct term_table *table,
                                    const struct term_record *record)
{
    return record->count == 1 ? &record->list : *head_of(table, record);
}

/* The hash's low bits choose the shard, and its high ones the cell. */
static uint64_t hash_of(const struct term_table *table, uint64_t term)
{
    return name_hash(table->seed, span_of(&term, sizeof term));
}

struct term_table *term_table_new(uint64_t hash_seed)
{
    struct term_table *table = malloc(sizeof *table);
    ASSERT(table != NULL);
    *table = (struct term_table){.seed = hash_seed,
                                 .records.item_bytes = sizeof(struct term_record),
                                 .heads.item_bytes = sizeof(uint32_t *),
                                 .lists.units.item_bytes = LIST_UNIT_BYTES};
    return table;
}

void term_table_free(struct term_table *table)
{
    for (uint32_t i = 0; table->lists.long_bytes > 0; i++) {
        const struct term_record *record = record_at(table, i);
        if (record->count > LIST_ROOM_SHORT)
            list_free(&table->lists, *head_of(table, record), list_room(record->count));
    }
    lists_release(&table->lists);
    chunked_release(&table->heads);
    chunked_release(&table->records);
    for (uint32_t i = 0; i < SHARDS; i++)
        free(table->shards[i].cells);
    free(table);
}

size_t term_table_bytes(const struct term_table *table)
{
    if (table->shard_bytes == 0)
        return 0;
    return table->shard_bytes + chunked_bytes(&table->records) + chunked_bytes(&table->heads) +
           lists_bytes(&table->lists);
}

void term_table_add(struct term_table *table, uint64_t term, uint32_t position)
{
    ASSERT(position >= table->last);
    table->last = position;
    const uint64_t hash = hash_of(table, term);
    uint32_t number;
    if (find(table, hash, term, &number)) {
        push(table, record_at(table, number), position);
        return;
    }
    struct table *shard = &table->shards[hash % SHARDS];
    make_room(table, shard);
    struct term_record *record = chunked_push(&table->records, 1);
    *record = (struct term_record){.term = term, .count = 1, .list = position};
    table_put(shard, table_tag(hash), table->records.count);
}

void term_table_cut(struct term_table *table, uint32_t from)
{
    if (table->last < from)
        return;
    uint32_t records = 0, heads = 0;
    table->last = 0;
    for (uint32_t i = 0; i < table->records.count; i++) {
        struct term_record *record = record_at(table, i);
        const uint32_t *positions = positions_of(table, record);
        uint32_t count = record->count;
        while (count > 0 && positions[count - 1] >= from)
            count--;
        if (count == 0) {
            const uint64_t hash = hash_of(table, record->term);
            table_remove(&table->shards[hash % SHARDS], table_tag(hash), i);
        } else if (positions[count - 1] > table->last) {
            table->last = positions[count - 1];
        }
        shorten(table, record, count);
        records += count > 0;
        heads += count > 1;
    }
    chunked_truncate(&table->records, records);
    chunked_truncate(&table->heads, heads);
}

uint32_t term_table_count(const struct term_table *table)
{
    return table->records.count;
}

bool term_table_find(const struct term_table *table, uint64_t term, uint32_t *ret_number)
{
    return find(table, hash_of(table, term), term, ret_number);
}

struct term_view term_table_at(const struct term_table *table, uint32_t number)
{
    ASSERT(number < table->records.count);
    const struct term_record *record = record_at(table, number);
    return (struct term_view){record->term, positions_of(table, record), record->count};
}

/* A cell has a record's number plus 1. */
static bool find(const struct term_table *table, uint64_t hash, uint64_t term, uint32_t *ret_number)
{
    const struct table *shard = &table->shards[hash % SHARDS];
    const struct table_cell *cells = shard->cells;
    const uint32_t tag = table_tag(hash);
    if (cells == NULL)
        return false;
    for (uint32_t cell = table_home(shard, tag); cells[cell].item != 0;
         cell = table_next(shard, cell)) {
        if (cells[cell].tag == tag && record_at(table, cells[cell].item - 1)->term == term) {
            *ret_number = cells[cell].item - 1;
            return true;
        }
    }
    return false;
}

static void make_room(struct term_table *table, struct table *shard)
{
    if (shard->cells == NULL)
        table_init(shard, TABLE_BITS_MIN);
    else
        table->shard_bytes -= table_bytes(shard);
    table_make_room(shard);
    table->shard_bytes += table_bytes(shard);
}

static void push(struct term_table *table, struct term_record *record, uint32_t position)
{
    const uint32_t count = record->count;
    if (positions_of(table, record)[count - 1] == position)
        return;
    if (count == 1) {
        uint32_t *list = list_new(&table->lists, LIST_ROOM_MIN);
        list[0] = record->list;
        record->list = table->heads.count;
        *(uint32_t **)chunked_push(&table->heads, 1) = list;
    }
    uint32_t **head = head_of(table, record);
    if (list_is_full(count))
        *head = list_resize(&table->lists, *head, count, 2 * count);
    (*head)[record->count++] = position;
}

static void shorten(struct term_table *table, struct term_record *record, uint32_t count)
{
    if (record->count > 1 && count < record->count) {
        uint32_t **head = head_of(table, record);
        const uint32_t room = list_room(record->count);
        if (count <= 1) {
            record->list = (*head)[0];
            list_free(&table->lists, *head, room);
        } else if (list_room(count) < room) {
            *head = list_resize(&table->lists, *head, room, list_room(count));
        }
    }
    record->count = count;
}
