/* An intrusive hash table: callers embed the entries, which must not move while they are in it.
 * Several entries may have the same key. Adding and removing take amortised constant time, and the
 * table shrinks with its content. Pure. */
#pragma once

#include <stddef.h>
#include <stdint.h>

struct hash_entry {
    struct hash_entry *next, **prev;
    uint64_t key;
};

/* A zeroed index is empty. Removing the last entry frees its memory. */
struct hash_index {
    struct hash_entry **cells;
    size_t cell_count, count;
    uint64_t seed; /* must be random if clients choose the keys; set it before the first add */
};

void hash_index_add(struct hash_index *index, struct hash_entry *entry, uint64_t key);
void hash_index_remove(struct hash_index *index, struct hash_entry *entry);
/* Iterate over the entries with one key, in no particular order. Both return NULL at the end. */
struct hash_entry *hash_index_first(const struct hash_index *index, uint64_t key);
struct hash_entry *hash_index_next(const struct hash_entry *entry);
/* Iterates over all entries, starting with `after` = NULL. Returns NULL at the end. */
struct hash_entry *hash_index_each(const struct hash_index *index, const struct hash_entry *after);
/* Sizes the table for `count` entries in total, so that adding them needs no rehashing. */
void hash_index_reserve(struct hash_index *index, size_t count);
/* Frees the table, and leaves the index empty. It doesn't access the entries. */
void hash_index_release(struct hash_index *index);
