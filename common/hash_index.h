/* A hash table of entries that their owners embed. Several entries may have one key. Adding and
 * removing take constant time, and the table shrinks with its content. Pure. */
#pragma once

#include <stddef.h>
#include <stdint.h>

struct hash_entry {
    struct hash_entry *next, **prev;
    uint64_t key;
};

/* Zeroed is empty, and an empty one holds no memory. */
struct hash_index {
    struct hash_entry **cells;
    size_t cell_count, count;
    uint64_t seed; /* random where clients choose the keys; set while it is empty */
};

void hash_index_add(struct hash_index *index, struct hash_entry *entry, uint64_t key);
void hash_index_remove(struct hash_index *index, struct hash_entry *entry);
/* The entries with one key, in no order. NULL: there is no further one. */
struct hash_entry *hash_index_first(const struct hash_index *index, uint64_t key);
struct hash_entry *hash_index_next(const struct hash_entry *entry);
/* Goes through all entries; `after` begins as NULL. NULL: there is no further one. */
struct hash_entry *hash_index_each(const struct hash_index *index, const struct hash_entry *after);
/* So many entries are about to be added to an empty one. */
void hash_index_reserve(struct hash_index *index, size_t count);
/* Leaves it empty, and touches no entry. */
void hash_index_release(struct hash_index *index);
