/* All pages of the index cache are in one dense list, in which each knows its place, and the last
 * page fills the gap of a removed one. */
#include "bucketd/core/index/cache.h"

#include <stdlib.h>

#include "common/assert.h"

/* A page also costs its header, its entry in the list, and the allocator's header. */
#define PAGE_OVERHEAD_BYTES (sizeof(struct cached_page) + 3 * sizeof(void *))

static void remove_page(struct index_cache *cache, struct cached_page *page);

static struct cached_page **page_list(const struct index_cache *cache)
{
    return (struct cached_page **)(void *)cache->pages.ptr;
}

static uint32_t page_count(const struct index_cache *cache)
{
    return (uint32_t)(cache->pages.len / sizeof(void *));
}

void index_cache_release(struct index_cache *cache)
{
    ASSERT(page_count(cache) == 0 && cache->bytes == 0);
    buf_release(&cache->pages);
    buf_release(&cache->scratch);
}

void *index_cache_add(struct index_cache *cache, struct cached_page **slot, size_t len)
{
    ASSERT(*slot == NULL && len < 1U << 30);
    struct cached_page *page = malloc(sizeof *page + len);
    ASSERT(page != NULL);
    *page = (struct cached_page){
        .slot = slot, .number = page_count(cache), .len = len & ((1U << 30) - 1)};
    *slot = page;
    buf_append(&cache->pages, (const void *)slot, sizeof(void *));
    cache->bytes += len + PAGE_OVERHEAD_BYTES;
    return page->bytes;
}

void index_cache_drop(struct index_cache *cache, struct cached_page **slots, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        if (slots[i] != NULL)
            remove_page(cache, slots[i]);
    }
}

void index_cache_evict(struct index_cache *cache, uint64_t bytes)
{
    while (cache->bytes > bytes && page_count(cache) > 0) {
        struct cached_page *page = page_list(cache)[index_cache_pick(cache, page_count(cache))];
        if (page->uses > 0)
            page->uses--;
        else
            remove_page(cache, page);
    }
}

/* The high bits of a linear congruential generator, with Knuth's constants. */
uint32_t index_cache_pick(struct index_cache *cache, uint32_t count)
{
    cache->random = cache->random * 6364136223846793005U + 1442695040888963407U;
    return (uint32_t)((cache->random >> 32) * count >> 32);
}

static void remove_page(struct index_cache *cache, struct cached_page *page)
{
    struct cached_page *last = page_list(cache)[page_count(cache) - 1];
    ASSERT(*page->slot == page && page_list(cache)[page->number] == page);
    last->number = page->number;
    page_list(cache)[page->number] = last;
    cache->pages.len -= sizeof(void *);
    cache->bytes -= page->len + PAGE_OVERHEAD_BYTES;
    *page->slot = NULL;
    free(page);
}
