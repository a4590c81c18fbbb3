/* A hash set of numbers other than 0, with open addressing and linear probing. An empty cell is 0,
 * and adding 0 does nothing. The number of cells is a power of two, and the set is at most half
 * full, so every probe ends. Nothing is removed singly. */
#include "bucketd/core/groups/tags.h"

#define CELLS_MIN  64u
#define KEEP_BYTES (64u << 10)

static uint64_t *cell_of(const struct tags *tags, uint64_t tag);
static void grow(struct tags *tags);

bool tags_have(const struct tags *tags, uint64_t tag)
{
    return tags->count > 0 && *cell_of(tags, tag) != 0;
}

void tags_add(struct tags *tags, uint64_t tag)
{
    if (tag == 0)
        return;
    if (tags->count >= BUF_COUNT(uint64_t, &tags->cells) / 2)
        grow(tags);
    uint64_t *cell = cell_of(tags, tag);
    tags->count += *cell == 0;
    *cell = tag;
}

void tags_clear(struct tags *tags)
{
    buf_clear(&tags->cells, KEEP_BYTES);
    tags->count = 0;
}

/* Returns the tag's cell, or the empty cell where the tag belongs. */
static uint64_t *cell_of(const struct tags *tags, uint64_t tag)
{
    uint64_t *cells = BUF_ITEMS(uint64_t, &tags->cells);
    size_t mask = BUF_COUNT(uint64_t, &tags->cells) - 1;
    size_t i = (tag ^ tags->seed) * 0x9e3779b97f4a7c15u >> 32 & mask;
    while (cells[i] != 0 && cells[i] != tag)
        i = (i + 1) & mask;
    return &cells[i];
}

static void grow(struct tags *tags)
{
    if (tags->count == 0) {
        buf_append_zeros(&tags->cells, CELLS_MIN * sizeof(uint64_t));
        return;
    }
    struct buf old = tags->cells;
    tags->cells = (struct buf){0};
    buf_append_zeros(&tags->cells, 4 * old.len);
    for (size_t i = 0; i < BUF_COUNT(uint64_t, &old); i++) {
        uint64_t tag = BUF_ITEMS(uint64_t, &old)[i];
        *cell_of(tags, tag) = tag;
    }
    buf_release(&old);
}
