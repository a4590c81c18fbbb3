/* Block cache: 64 KiB blocks of data files, bounded in bytes, CLOCK (second chance) eviction. Pure
 * memory, no I/O. A block of the open segment may be known only up to some length; what lies behind
 * is a miss. */
#pragma once

#include "common/bytes.h"

#define CACHE_BLOCK_BYTES (64u << 10)
/* Of an event's bytes the checksum is compared once, not at each read: behind a block's bytes are
 * marks of the events in it that need no check any more. Each mark stands for so many bytes: no two
 * events begin in them. */
#define CACHE_MARK_UNIT  16u
#define CACHE_MARK_BYTES (CACHE_BLOCK_BYTES / CACHE_MARK_UNIT / 8)

struct cache;

struct cache_stats {
    uint64_t hits, misses, entries, bytes, bytes_max, evictions;
};

/* bytes_max 0 is allowed: nothing is ever kept. The marks take 0.8 % more. */
struct cache *cache_new(uint64_t bytes_max, uint64_t hash_seed);
void cache_free(struct cache *cache);

/* The block's bytes as far as known, valid until the next cache_put, cache_extend or cache_drop;
 * ptr NULL on a miss. `need`: bytes of the block that must be known for a hit. Counts hits and
 * misses. */
struct span cache_get(struct cache *cache, uint64_t segment, uint64_t block, uint32_t need);
/* The same, but a miss isn't counted: the caller will ask again before it reads the block. */
struct span cache_look(struct cache *cache, uint64_t segment, uint64_t block, uint32_t need);
/* Moves with each change: until then what cache_get has answered is valid. */
uint64_t cache_changes(const struct cache *cache);
/* The event that begins there in the block, whose bytes cache_get returned, was checked; or this
 * process wrote it. */
static inline bool cache_is_checked(const uint8_t *block, uint32_t at)
{
    uint32_t mark = at / CACHE_MARK_UNIT;
    return (block[CACHE_BLOCK_BYTES + mark / 8] >> mark % 8 & 1) != 0;
}
/* It is whole in this block, and right. Nothing happens where the block isn't known any more. */
void cache_set_checked(struct cache *cache, uint64_t segment, uint64_t offset);
/* Stores the first `len` bytes of a block (a copy); a shorter known prefix is replaced, a longer
 * one kept. */
void cache_put(struct cache *cache, uint64_t segment, uint64_t block, const void *bytes,
               uint32_t len);
/* Bytes that this process wrote at [offset, offset + len) of a segment: extends blocks whose known
 * prefix ends exactly where they begin, makes new blocks for those that begin at a block's start;
 * leaves other blocks alone. */
void cache_extend(struct cache *cache, uint64_t segment, uint64_t offset, const void *bytes,
                  size_t len);
/* Forgets all blocks of a segment. */
void cache_drop(struct cache *cache, uint64_t segment);
void cache_get_stats(const struct cache *cache, struct cache_stats *ret_stats);
