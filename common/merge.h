/* A k-way merge: a heap that tells which of several sorted sources comes next. Pure.
 *
 * The caller owns the sources, and gives each a key: that of its next item or, while it has none at
 * hand, a lower bound for what may still come. The lowest key is first; of equal keys, the one of
 * the lower source. A zeroed struct is an empty merge. */
#pragma once

#include "common/buf.h"

struct merge_entry {
    uint64_t key;
    uint32_t source;
};

struct merge {
    struct buf heap; /* struct merge_entry */
};

void merge_release(struct merge *merge);
/* Removes all sources, but keeps the memory. */
static inline void merge_clear(struct merge *merge)
{
    merge->heap.len = 0;
}
void merge_add(struct merge *merge, uint32_t source, uint64_t key);
/* Gives the first source a new key after it has advanced. The merge must not be empty. */
void merge_move_first(struct merge *merge, uint64_t key);
void merge_remove_first(struct merge *merge);

static inline uint32_t merge_count(const struct merge *merge)
{
    return (uint32_t)BUF_COUNT(struct merge_entry, &merge->heap);
}

/* Maps a value to its key, so that with `reverse` the highest value comes first. The same call maps
 * a key back to its value. */
static inline uint64_t merge_key(uint64_t value, bool reverse)
{
    return reverse ? ~value : value;
}

/* Returns the entry with the lowest key, or NULL if none is left. Valid until the merge changes. */
static inline const struct merge_entry *merge_first(const struct merge *merge)
{
    return merge->heap.len > 0 ? BUF_ITEMS(const struct merge_entry, &merge->heap) : NULL;
}
