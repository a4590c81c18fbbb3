/* Each cell of the table is a doubly linked list, so removal needs no search. The cells double when
 * there are as many entries, and halve below a sixteenth of that. */
#include "common/hash_index.h"

#include <stdlib.h>

#include "common/assert.h"

#define CELLS_MIN 16U

static void resize(struct hash_index *index, size_t cell_count);
static void put(struct hash_index *index, struct hash_entry *entry);
static struct hash_entry **cell_of(const struct hash_index *index, uint64_t key);
static struct hash_entry *find(struct hash_entry *entry, uint64_t key);

void hash_index_add(struct hash_index *index, struct hash_entry *entry, uint64_t key)
{
    if (index->count++ == index->cell_count)
        resize(index, index->cell_count > 0 ? 2 * index->cell_count : CELLS_MIN);
    entry->key = key;
    put(index, entry);
}

void hash_index_remove(struct hash_index *index, struct hash_entry *entry)
{
    *entry->prev = entry->next;
    if (entry->next != NULL)
        entry->next->prev = entry->prev;
    if (--index->count == 0) {
        hash_index_release(index);
    } else if (index->cell_count > CELLS_MIN && index->count < index->cell_count / 16) {
        resize(index, index->cell_count / 2);
    }
}

struct hash_entry *hash_index_first(const struct hash_index *index, uint64_t key)
{
    return index->count > 0 ? find(*cell_of(index, key), key) : NULL;
}

struct hash_entry *hash_index_next(const struct hash_entry *entry)
{
    return find(entry->next, entry->key);
}

struct hash_entry *hash_index_each(const struct hash_index *index, const struct hash_entry *after)
{
    if (after != NULL && after->next != NULL)
        return after->next;
    size_t i = after != NULL ? (size_t)(cell_of(index, after->key) - index->cells) + 1 : 0;
    while (i < index->cell_count && index->cells[i] == NULL)
        i++;
    return i < index->cell_count ? index->cells[i] : NULL;
}

void hash_index_reserve(struct hash_index *index, size_t count)
{
    size_t cell_count = CELLS_MIN;
    while (cell_count < count)
        cell_count *= 2;
    if (count > index->cell_count)
        resize(index, cell_count);
}

void hash_index_release(struct hash_index *index)
{
    free((void *)index->cells);
    *index = (struct hash_index){.seed = index->seed};
}

static void resize(struct hash_index *index, size_t cell_count)
{
    const struct hash_index old = *index;
    index->cells = (struct hash_entry **)calloc(cell_count, sizeof(struct hash_entry *));
    ASSERT(index->cells != NULL);
    index->cell_count = cell_count;
    for (size_t i = 0; i < old.cell_count; i++) {
        while (old.cells[i] != NULL) {
            struct hash_entry *entry = old.cells[i];
            old.cells[i] = entry->next;
            put(index, entry);
        }
    }
    free((void *)old.cells);
}

static void put(struct hash_index *index, struct hash_entry *entry)
{
    struct hash_entry **cell = cell_of(index, entry->key);
    entry->next = *cell;
    entry->prev = cell;
    if (*cell != NULL)
        (*cell)->prev = &entry->next;
    *cell = entry;
}

static struct hash_entry **cell_of(const struct hash_index *index, uint64_t key)
{
    uint64_t hash = (key ^ index->seed) * 0x9e3779b97f4a7c15U;
    hash = (hash ^ hash >> 32) * 0x9e3779b97f4a7c15U;
    return &index->cells[hash >> 32 & (index->cell_count - 1)];
}

static struct hash_entry *find(struct hash_entry *entry, uint64_t key)
{
    while (entry != NULL && entry->key != key)
        entry = entry->next;
    return entry;
}
