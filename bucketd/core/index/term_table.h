/* The in-memory index of a segment's tags, which serves until the segment is sealed and its index
 * files are written. It maps terms (terms.h) to ascending lists of offsets. Only this folder
 * includes it. */
#pragma once

#include "common/bytes.h"

/* The memory for a term that occurs once: its record, and its share of the hash table. */
#define TERM_BYTES 28U

struct term_table;

/* `hash_seed` must be secret. Anybody can compute terms, so the table hashes them again with this
 * seed, against hash flooding. */
struct term_table *term_table_new(uint64_t hash_seed);
void term_table_free(struct term_table *table);
/* Returns the table's memory, which counts as 0 until it gets a term. */
size_t term_table_bytes(const struct term_table *table);

/* Positions must not descend from call to call. A position that the term has already is ignored. */
void term_table_add(struct term_table *table, uint64_t term, uint32_t position);
/* Drops the positions at or above `from`, in one walk over all terms. */
void term_table_cut(struct term_table *table, uint32_t from);

/* Terms are numbered in the order of their first positions. */
uint32_t term_table_count(const struct term_table *table);
bool term_table_find(const struct term_table *table, uint64_t term, uint32_t *ret_number);

/* A view is valid until the table changes. */
struct term_view {
    uint64_t term;
    const uint32_t *positions;
    uint32_t count;
};
struct term_view term_table_at(const struct term_table *table, uint32_t number);
