/* The block cache has a fixed number of frames, which a hash table with linear probing finds by
 * segment and block. When no frame is free, a clock hand evicts the next one without a recent hit.
 *
 * Invariants:
 * - A frame is in the table exactly while it has bytes, and the table is at most half full.
 * - A frame's known bytes are a prefix of its block, without gaps.
 * - Filling a block from its start clears its marks, so a mark never vouches for other bytes. */
#include "bucketd/core/pager/cache.h"

#include <stdlib.h>

#include "common/assert.h"

#define NO_FRAME UINT32_MAX

struct frame {
    uint64_t segment;
    uint64_t block;
    uint8_t *bytes;     /* the block, followed by its marks; NULL if the frame is free */
    uint32_t known;     /* bytes known from the block's start */
    uint32_t next_free; /* links the free frames, up to NO_FRAME */
    bool referenced;    /* hit since the hand last passed */
};

struct cache {
    uint64_t seed;
    struct frame *frames; /* Only the first frames_made of frames_max were ever used. */
    uint32_t frames_max, frames_made, free_head, hand;
    uint32_t *table; /* a frame's number + 1, or 0 for an empty cell */
    uint32_t table_mask;
    uint64_t changes;
    struct cache_stats stats;
};

static uint32_t find(const struct cache *cache, uint64_t segment, uint64_t block);
static uint32_t insert(struct cache *cache, uint64_t segment, uint64_t block);
static void extend_block(struct cache *cache, uint64_t segment, uint64_t block, uint32_t from,
                         const uint8_t *bytes, uint32_t len);
static void fill(struct frame *frame, uint32_t from, const void *bytes, uint32_t len);
static void mark(struct frame *frame, uint32_t from, uint32_t len);
static void discard(struct cache *cache, uint32_t number);

struct cache *cache_new(uint64_t bytes_max, uint64_t hash_seed)
{
    struct cache *cache = calloc(1, sizeof *cache);
    ASSERT(cache != NULL);
    uint64_t frames = min_u64(bytes_max / CACHE_BLOCK_BYTES, 1u << 30);
    uint64_t cells = 2;
    while (cells < 2 * frames)
        cells *= 2;
    cache->seed = hash_seed;
    cache->frames_max = (uint32_t)frames;
    cache->free_head = NO_FRAME;
    cache->frames = calloc(frames + 1, sizeof *cache->frames);
    cache->table = calloc(cells, sizeof *cache->table);
    ASSERT(cache->frames != NULL && cache->table != NULL);
    cache->table_mask = (uint32_t)(cells - 1);
    cache->stats.bytes_max = bytes_max;
    return cache;
}

void cache_free(struct cache *cache)
{
    if (cache == NULL)
        return;
    for (uint32_t i = 0; i < cache->frames_made; i++)
        free(cache->frames[i].bytes);
    free(cache->frames);
    free(cache->table);
    free(cache);
}

struct span cache_get(struct cache *cache, uint64_t segment, uint64_t block, uint32_t need)
{
    struct span found = cache_look(cache, segment, block, need);
    cache->stats.misses += found.ptr == NULL;
    return found;
}

struct span cache_look(struct cache *cache, uint64_t segment, uint64_t block, uint32_t need)
{
    uint32_t number = find(cache, segment, block);
    if (number == NO_FRAME || cache->frames[number].known < need)
        return span_of(NULL, 0);
    struct frame *frame = &cache->frames[number];
    frame->referenced = true;
    cache->stats.hits++;
    return span_of(frame->bytes, frame->known);
}

uint64_t cache_changes(const struct cache *cache)
{
    return cache->changes;
}

void cache_set_checked(struct cache *cache, uint64_t segment, uint64_t offset)
{
    uint32_t number = find(cache, segment, offset / CACHE_BLOCK_BYTES);
    if (number != NO_FRAME)
        mark(&cache->frames[number], (uint32_t)(offset % CACHE_BLOCK_BYTES), 1);
}

void cache_put(struct cache *cache, uint64_t segment, uint64_t block, const void *bytes,
               uint32_t len)
{
    ASSERT(len <= CACHE_BLOCK_BYTES);
    cache->changes++;
    if (cache->frames_max == 0 || len == 0)
        return;
    uint32_t number = find(cache, segment, block);
    if (number == NO_FRAME)
        number = insert(cache, segment, block);
    struct frame *frame = &cache->frames[number];
    if (frame->known < len)
        fill(frame, 0, bytes, len);
}

void cache_extend(struct cache *cache, uint64_t segment, uint64_t offset, const void *bytes,
                  size_t len)
{
    const uint8_t *at = bytes;
    cache->changes++;
    while (len > 0 && cache->frames_max > 0) {
        uint32_t from = (uint32_t)(offset % CACHE_BLOCK_BYTES);
        uint32_t piece = (uint32_t)min_u64(len, CACHE_BLOCK_BYTES - from);
        extend_block(cache, segment, offset / CACHE_BLOCK_BYTES, from, at, piece);
        offset += piece;
        at += piece;
        len -= piece;
    }
}

void cache_drop(struct cache *cache, uint64_t segment)
{
    cache->changes++;
    for (uint32_t i = 0; i < cache->frames_made; i++) {
        struct frame *frame = &cache->frames[i];
        if (frame->bytes == NULL || frame->segment != segment)
            continue;
        discard(cache, i);
        free(frame->bytes);
        *frame = (struct frame){.next_free = cache->free_head};
        cache->free_head = i;
    }
}

void cache_get_stats(const struct cache *cache, struct cache_stats *ret_stats)
{
    *ret_stats = cache->stats;
    ret_stats->bytes = cache->stats.entries * CACHE_BLOCK_BYTES;
}

static void extend_block(struct cache *cache, uint64_t segment, uint64_t block, uint32_t from,
                         const uint8_t *bytes, uint32_t len)
{
    uint32_t number = find(cache, segment, block);
    if (number == NO_FRAME && from == 0)
        number = insert(cache, segment, block);
    if (number == NO_FRAME || cache->frames[number].known != from)
        return;
    fill(&cache->frames[number], from, bytes, len);
    mark(&cache->frames[number], from, len);
}

static void fill(struct frame *frame, uint32_t from, const void *bytes, uint32_t len)
{
    ASSERT(from + len <= CACHE_BLOCK_BYTES);
    if (from == 0)
        memset(frame->bytes + CACHE_BLOCK_BYTES, 0, CACHE_MARK_BYTES);
    memcpy(frame->bytes + from, bytes, len);
    frame->known = from + len;
}

/* Marks all events that begin in this range as verified. */
static void mark(struct frame *frame, uint32_t from, uint32_t len)
{
    uint8_t *marks = frame->bytes + CACHE_BLOCK_BYTES;
    uint32_t at = from / CACHE_MARK_UNIT, end = (from + len - 1) / CACHE_MARK_UNIT + 1;
    for (; at < end && at % 8 != 0; at++)
        marks[at / 8] |= (uint8_t)(1u << at % 8);
    for (; at + 8 <= end; at += 8)
        marks[at / 8] = UINT8_MAX;
    for (; at < end; at++)
        marks[at / 8] |= (uint8_t)(1u << at % 8);
}

/* --- the table: linear probing --- */

static uint32_t home(const struct cache *cache, uint64_t segment, uint64_t block)
{
    uint64_t hash = ((segment << 32 | block) ^ cache->seed) * 0x9e3779b97f4a7c15u;
    hash = (hash ^ hash >> 32) * 0x9e3779b97f4a7c15u;
    return (uint32_t)(hash >> 32) & cache->table_mask;
}

/* The cell that holds this key, or the empty one where it would go. */
static uint32_t probe(const struct cache *cache, uint64_t segment, uint64_t block)
{
    uint32_t cell = home(cache, segment, block);
    while (cache->table[cell] != 0) {
        const struct frame *frame = &cache->frames[cache->table[cell] - 1];
        if (frame->segment == segment && frame->block == block)
            break;
        cell = (cell + 1) & cache->table_mask;
    }
    return cell;
}

static uint32_t find(const struct cache *cache, uint64_t segment, uint64_t block)
{
    uint32_t number = cache->table[probe(cache, segment, block)];
    return number == 0 ? NO_FRAME : number - 1;
}

/* Empties the frame's cell and moves later cells of the same run up, so that no probe ends early.
 */
static void discard(struct cache *cache, uint32_t number)
{
    const struct frame *frame = &cache->frames[number];
    uint32_t hole = probe(cache, frame->segment, frame->block);
    ASSERT(cache->table[hole] == number + 1);
    cache->table[hole] = 0;
    for (uint32_t cell = (hole + 1) & cache->table_mask; cache->table[cell] != 0;
         cell = (cell + 1) & cache->table_mask) {
        const struct frame *other = &cache->frames[cache->table[cell] - 1];
        uint32_t distance = (cell - home(cache, other->segment, other->block)) & cache->table_mask;
        if (distance < ((cell - hole) & cache->table_mask))
            continue;
        cache->table[hole] = cache->table[cell];
        cache->table[cell] = 0;
        hole = cell;
    }
    cache->stats.entries--;
}

/* --- frames --- */

static uint32_t evict(struct cache *cache)
{
    for (;;) {
        uint32_t number = cache->hand;
        cache->hand = (cache->hand + 1) % cache->frames_max;
        struct frame *frame = &cache->frames[number];
        ASSERT(frame->bytes != NULL);
        if (!frame->referenced) {
            discard(cache, number);
            cache->stats.evictions++;
            return number;
        }
        frame->referenced = false;
    }
}

static uint32_t take_frame(struct cache *cache)
{
    uint32_t number = cache->free_head;
    if (number != NO_FRAME)
        cache->free_head = cache->frames[number].next_free;
    else if (cache->frames_made < cache->frames_max)
        number = cache->frames_made++;
    else
        number = evict(cache);
    return number;
}

/* Adds an empty block under a key that isn't in the table yet. Returns its frame. */
static uint32_t insert(struct cache *cache, uint64_t segment, uint64_t block)
{
    uint32_t number = take_frame(cache);
    struct frame *frame = &cache->frames[number];
    uint8_t *bytes =
        frame->bytes != NULL ? frame->bytes : malloc(CACHE_BLOCK_BYTES + CACHE_MARK_BYTES);
    ASSERT(bytes != NULL);
    *frame =
        (struct frame){.segment = segment, .block = block, .bytes = bytes, .next_free = NO_FRAME};
    uint32_t cell = probe(cache, segment, block);
    ASSERT(cache->table[cell] == 0);
    cache->table[cell] = number + 1;
    cache->stats.entries++;
    return number;
}
