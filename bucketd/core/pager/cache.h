/* Block cache: 64 KiB blocks of data files, bounded in bytes, CLOCK (second chance) eviction. Pure
 * memory, no I/O. A block of the open segment may be known only up to some length; what lies behind
 * is a miss. */
#pragma once

#include "common/bytes.h"

#define CACHE_BLOCK_BYTES (64u << 10)
/* An event's checksum is verified once, not at each read. A bitmap after each block's bytes marks
 * the events that need no further check. One bit stands for CACHE_MARK_UNIT bytes, in which no two
 * events can begin. */
#define CACHE_MARK_UNIT  16u
#define CACHE_MARK_BYTES (CACHE_BLOCK_BYTES / CACHE_MARK_UNIT / 8)

struct cache;

struct cache_stats {
    uint64_t hits, misses, entries, bytes, bytes_max, evictions;
};

/* A bytes_max of 0 keeps nothing. The marks take 0.8 % more than bytes_max. */
struct cache *cache_new(uint64_t bytes_max, uint64_t hash_seed);
void cache_free(struct cache *cache);

/* Returns the block's known bytes if they are at least `need`, and else a NULL span. The bytes are
 * valid until the next cache_put, cache_extend or cache_drop. Counts the hit or the miss. */
struct span cache_get(struct cache *cache, uint64_t segment, uint64_t block, uint32_t need);
/* Like cache_get, but counts no miss, because the caller will ask again before it reads the
 * block. */
struct span cache_look(struct cache *cache, uint64_t segment, uint64_t block, uint32_t need);
/* Returns a counter of changes. The results of cache_get stay valid while it stays the same. */
uint64_t cache_changes(const struct cache *cache);
/* Whether the event at offset `at` of a block from cache_get was verified, or written by this
 * process. */
static inline bool cache_is_checked(const uint8_t *block, uint32_t at)
{
    uint32_t mark = at / CACHE_MARK_UNIT;
    return (block[CACHE_BLOCK_BYTES + mark / 8] >> mark % 8 & 1) != 0;
}
/* Marks the event at this offset as verified. It must lie wholly in one block. Does nothing if that
 * block is no longer cached. */
void cache_set_checked(struct cache *cache, uint64_t segment, uint64_t offset);
/* Stores the first `len` bytes of a block (a copy); a shorter known prefix is replaced, a longer
 * one kept. */
void cache_put(struct cache *cache, uint64_t segment, uint64_t block, const void *bytes,
               uint32_t len);
/* Adds bytes that this process has written to a segment. They extend a block whose known prefix
 * ends exactly where they begin, and make a new block wherever one starts. Other blocks are left
 * alone. */
void cache_extend(struct cache *cache, uint64_t segment, uint64_t offset, const void *bytes,
                  size_t len);
/* Forgets all blocks of a segment. */
void cache_drop(struct cache *cache, uint64_t segment);
void cache_get_stats(const struct cache *cache, struct cache_stats *ret_stats);
