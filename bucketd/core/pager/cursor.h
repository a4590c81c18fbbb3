/* A cursor gives one reader the bytes of the log's files: from the block cache, from the reader's
 * last read, or through pager_read. Large reads are cached for other readers.
 *
 * The reader verifies checksums itself. The cache only remembers which records have passed. */
#pragma once

#include "bucketd/core/pager/cache.h"
#include "bucketd/core/pager/pager.h"

#define CURSOR_EXPECTED_MAX 16U

/* A place in a file, and what the cache knows of its block. */
struct cached_place {
    uint64_t segment, offset;
    uint64_t block_offset;
    struct span block;
};

/* A zeroed cursor is valid. */
struct page_cursor {
    bool bypasses_cache; /* Reads aren't cached for others. */

    uint64_t segment;        /* the segment of the window */
    struct page_view window; /* the bytes of the last read */
    bool sequential;         /* The last read was of whole blocks. */
    struct buf bytes;        /* the window's memory */
    struct buf assembled;    /* bytes that span cached blocks */
    /* The current place, and those expected next. All are valid until cache_changes moves. */
    struct cached_place place, expected[CURSOR_EXPECTED_MAX];
    unsigned expected_count, expected_at;
    uint64_t cache_changes;
};

/* A planner is asked only if the file must be read. It completes a request whose offset and length
 * are set, or returns false if the file doesn't have these bytes. */
struct page_planner {
    bool (*plan)(struct page_planner *planner, struct page_request *request);
};

/* Gives memory beyond `keep` bytes for each buffer back. */
void cursor_clear(struct page_cursor *cursor, size_t keep);
void cursor_release(struct page_cursor *cursor);
/* Forgets the window, which lasts only for the pager's attempt. Its file may have been replaced
 * since. */
static inline void cursor_restart(struct page_cursor *cursor)
{
    cursor->window.bytes.len = 0;
}

/* Announces the offsets that the cursor will move to, in order. The CPU prefetches those that are
 * cached. */
void cursor_expect(struct pager *pager, struct page_cursor *cursor, uint64_t segment,
                   const uint32_t *offsets, unsigned count);
/* Moves the cursor. If a verified record begins there, returns the bytes up to the end of its
 * cached block, which may cut the record short. Otherwise returns an empty span. */
struct span cursor_move(struct pager *pager, struct page_cursor *cursor, uint64_t segment,
                        uint64_t offset);
/* Returns `len` bytes at the cursor, valid until the cursor's next use. Fails with ERR_CORRUPT if
 * the file ends before, and with the errors of pager_read. */
enum err cursor_get(struct pager *pager, struct page_cursor *cursor, size_t len,
                    struct page_planner *planner, const uint8_t **ret_bytes);
/* Notes that the record at the cursor, of this length, has been verified. */
void cursor_set_checked(struct pager *pager, const struct page_cursor *cursor, size_t len);
/* Adds these bytes to the round trip that a miss has already caused, unless they are cached. */
void cursor_prefetch(struct pager *pager, uint64_t segment, uint64_t offset, size_t len,
                     struct page_planner *planner);
