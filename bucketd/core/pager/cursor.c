/* A reader moves its cursor to a record, and asks for a length. The bytes come from the cheapest
 * source that has all of them:
 * 1. the cached block at the cursor, which cursor_move has already looked up;
 * 2. the window, which is the cursor's last read;
 * 3. several cached blocks, copied together;
 * 4. pager_read, which fills the window, and the cache too if it reads whole blocks. The reader's
 *    `planner` chooses how much is read.
 *
 * The cursor's places point into the cache's memory. cursor_move therefore forgets them all when
 * the cache has changed, and so does the cursor's own cache_put. */
#include "bucketd/core/pager/cursor.h"

/* How much of an expected record the CPU prefetches. */
#define PREFETCH_BYTES 320U

static struct cached_place find_place(struct pager *pager, uint64_t segment, uint64_t offset);
static void forget_places(struct page_cursor *cursor);
static const uint8_t *in_place(const struct cached_place *place, size_t len);
static const uint8_t *in_window(const struct page_cursor *cursor, size_t len);
static const uint8_t *in_cache(struct pager *pager, struct page_cursor *cursor, size_t len);
static enum err read_window(struct pager *pager, struct page_cursor *cursor, size_t len,
                            struct page_planner *planner);

void cursor_clear(struct page_cursor *cursor, size_t keep)
{
    buf_clear(&cursor->bytes, keep);
    buf_clear(&cursor->assembled, keep);
}

void cursor_release(struct page_cursor *cursor)
{
    buf_release(&cursor->bytes);
    buf_release(&cursor->assembled);
}

/* The places are looked up in advance, so that their misses in the CPU's cache overlap. */
void cursor_expect(struct pager *pager, struct page_cursor *cursor, uint64_t segment,
                   const uint32_t *offsets, unsigned count)
{
    cursor->expected_count = count;
    cursor->expected_at = 0;
    cursor->cache_changes = cache_changes(pager->cache);
    for (unsigned i = 0; i < count; i++) {
        struct cached_place *place = &cursor->expected[i];
        *place = find_place(pager, segment, offsets[i]);
        size_t at = place->offset - place->block_offset;
        const size_t to = min_u64(at + PREFETCH_BYTES, place->block.len);
        for (; at < to; at += CACHE_LINE_BYTES)
            __builtin_prefetch(place->block.ptr + at);
    }
}

struct span cursor_move(struct pager *pager, struct page_cursor *cursor, uint64_t segment,
                        uint64_t offset)
{
    if (cursor->cache_changes != cache_changes(pager->cache)) {
        cursor->cache_changes = cache_changes(pager->cache);
        forget_places(cursor);
    }
    const struct cached_place *expected = &cursor->expected[cursor->expected_at];
    if (cursor->expected_at < cursor->expected_count && expected->segment == segment &&
        expected->offset == offset) {
        cursor->place = *expected;
        cursor->expected_at++;
    } else {
        cursor->place = find_place(pager, segment, offset);
    }
    const struct span block = cursor->place.block;
    const uint32_t at = (uint32_t)(offset % CACHE_BLOCK_BYTES);
    if (at >= block.len || !cache_is_checked(block.ptr, at))
        return (struct span){0};
    return span_of(block.ptr + at, block.len - at);
}

enum err cursor_get(struct pager *pager, struct page_cursor *cursor, size_t len,
                    struct page_planner *planner, const uint8_t **ret_bytes)
{
    const uint8_t *bytes = in_place(&cursor->place, len);
    bytes = bytes != NULL ? bytes : in_window(cursor, len);
    bytes = bytes != NULL ? bytes : in_cache(pager, cursor, len);
    if (bytes == NULL) {
        const enum err err = read_window(pager, cursor, len, planner);
        if (err != ERR_OK)
            return err;
        bytes = in_window(cursor, len);
    }
    if (bytes == NULL)
        return ERR_CORRUPT;
    *ret_bytes = bytes;
    return ERR_OK;
}

void cursor_set_checked(struct pager *pager, const struct page_cursor *cursor, size_t len)
{
    if (in_place(&cursor->place, len) != NULL)
        cache_set_checked(pager->cache, cursor->place.segment, cursor->place.offset);
}

void cursor_prefetch(struct pager *pager, uint64_t segment, uint64_t offset, size_t len,
                     struct page_planner *planner)
{
    struct page_request request = {.offset = offset, .len = len};
    if (find_place(pager, segment, offset).block.ptr == NULL && planner->plan(planner, &request))
        pager_prefetch(pager, &request);
}

static struct cached_place find_place(struct pager *pager, uint64_t segment, uint64_t offset)
{
    const uint32_t at = (uint32_t)(offset % CACHE_BLOCK_BYTES);
    return (struct cached_place){
        .segment = segment,
        .offset = offset,
        .block_offset = offset - at,
        .block = cache_look(pager->cache, segment, offset / CACHE_BLOCK_BYTES, at + 1)};
}

static void forget_places(struct page_cursor *cursor)
{
    cursor->expected_at = cursor->expected_count = 0;
    cursor->place.block.len = 0;
}

/* in_place, in_window and in_cache return NULL unless they have all the bytes. */
static const uint8_t *in_place(const struct cached_place *place, size_t len)
{
    const size_t at = place->offset - place->block_offset;
    return at + len <= place->block.len ? place->block.ptr + at : NULL;
}

static const uint8_t *in_window(const struct page_cursor *cursor, size_t len)
{
    const struct page_view *window = &cursor->window;
    const uint64_t offset = cursor->place.offset;
    if (cursor->segment != cursor->place.segment || offset < window->offset ||
        offset + len > window->offset + window->bytes.len)
        return NULL;
    return window->bytes.ptr + (offset - window->offset);
}

static const uint8_t *in_cache(struct pager *pager, struct page_cursor *cursor, size_t len)
{
    const uint64_t segment = cursor->place.segment;
    uint64_t block = cursor->place.offset / CACHE_BLOCK_BYTES;
    uint32_t at = (uint32_t)(cursor->place.offset % CACHE_BLOCK_BYTES);
    cursor->assembled.len = 0;
    for (size_t left = len; left > 0; block++, at = 0) {
        const uint32_t piece = (uint32_t)min_u64(left, CACHE_BLOCK_BYTES - at);
        const struct span known = cache_get(pager->cache, segment, block, at + piece);
        if (known.ptr == NULL || piece == len)
            return known.ptr == NULL ? NULL : known.ptr + at;
        buf_append(&cursor->assembled, known.ptr + at, piece);
        left -= piece;
    }
    return cursor->assembled.ptr;
}

/* The planner refuses bytes beyond the segment's durable end. An address there counts as
 * corrupt. */
static enum err read_window(struct pager *pager, struct page_cursor *cursor, size_t len,
                            struct page_planner *planner)
{
    struct page_request request = {.offset = cursor->place.offset, .len = len};
    struct page_view *window = &cursor->window;
    if (!planner->plan(planner, &request))
        return ERR_CORRUPT;
    cursor->segment = cursor->place.segment;
    cursor->sequential = request.sequential;
    window->bytes.len = 0;
    pager->reads++;
    const enum err err = pager_read(pager, &request, &cursor->bytes, window);
    if (err != ERR_OK || !request.sequential || cursor->bypasses_cache ||
        window->offset % CACHE_BLOCK_BYTES != 0)
        return err;
    forget_places(cursor);
    for (size_t at = 0; at < window->bytes.len; at += CACHE_BLOCK_BYTES)
        cache_put(pager->cache, cursor->segment, (window->offset + at) / CACHE_BLOCK_BYTES,
                  window->bytes.ptr + at,
                  (uint32_t)min_u64(window->bytes.len - at, CACHE_BLOCK_BYTES));
    return ERR_OK;
}
