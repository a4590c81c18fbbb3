/* The index cache: one memory budget for all that a bucket's lookups keep of its derived files.
 *
 * The owner of a file has a slot for each page, which is NULL unless the page is in memory. The
 * cache evicts single pages, and clears their slots. It picks a page at random, and evicts it
 * unless it was used since it was last picked. So pages that are used often stay. Any order by age
 * would fail a walk over more pages than fit, since it evicts just the page that the walk needs
 * next.
 *
 * Invariants:
 * - Only index_cache_evict evicts, so the bytes of a page are valid until its next call.
 * - A slot doesn't move while it has a page, and its owner drops the page before it frees the slot.
 * - `bytes` is the sum of all pages and `pinned_bytes`.
 *
 * The cache does no I/O, and belongs to the bucket's thread. */
#pragma once

#include "common/buf.h"

/* Each use lets a page survive one pick, up to this limit. */
#define CACHED_PAGE_USES_MAX 3U

struct cached_page {
    struct cached_page **slot;
    uint32_t number; /* the page's index in the cache's list */
    uint32_t len : 30, uses : 2;
    uint8_t bytes[]; /* aligned for any field of a file */
};

/* A new cache is zeroed, except for bytes_max. */
struct index_cache {
    uint64_t bytes, bytes_max;
    uint64_t pinned_bytes; /* see index_cache_pin */
    struct buf pages;      /* struct cached_page *, in no order */
    uint64_t random;       /* the state of the generator that picks pages */
    struct buf scratch;    /* Owners join bytes that lie in two pages here. */
};

/* All pages must have been dropped, and all memory unpinned. */
void index_cache_release(struct index_cache *cache);

/* Returns the bytes of a slot's page, and counts a use. NULL: the slot is empty. */
static inline const void *index_cache_use(struct cached_page *page)
{
    if (page == NULL)
        return NULL;
    if (page->uses < CACHED_PAGE_USES_MAX)
        page->uses++;
    return page->bytes;
}
/* Puts a page of `len` bytes into an empty slot. The caller fills it, or drops it if that fails. */
void *index_cache_add(struct index_cache *cache, struct cached_page **slot, size_t len);
/* Frees the pages of `count` adjacent slots. Some may be empty. */
void index_cache_drop(struct index_cache *cache, struct cached_page **slots, size_t count);
/* Evicts pages until the cache holds at most `bytes`, or no page is left. */
void index_cache_evict(struct index_cache *cache, uint64_t bytes);

/* Charges memory that can't be evicted, such as a file's header and slots, to the budget. */
static inline void index_cache_pin(struct index_cache *cache, uint64_t bytes)
{
    cache->bytes += bytes;
    cache->pinned_bytes += bytes;
}

static inline void index_cache_unpin(struct index_cache *cache, uint64_t bytes)
{
    cache->bytes -= bytes;
    cache->pinned_bytes -= bytes;
}

/* Returns a pseudo-random number below `count`, which isn't 0. */
uint32_t index_cache_pick(struct index_cache *cache, uint32_t count);
