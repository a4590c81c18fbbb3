/* One reader's way to the bytes of the log's files: from the block cache, from what it has read
 * last, or through pager_read. Large reads are cached for other readers.
 *
 * Checksums are the reader's business. The cache only remembers which records have passed. */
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

/* Zeroed is valid. */
struct page_cursor {
    bool bypasses_cache; /* what it reads isn't kept for others */

    uint64_t segment;        /* of the window */
    struct page_view window; /* what the last read has brought */
    bool sequential;         /* the last read was one of whole blocks */
    struct buf bytes;        /* for the window */
    struct buf assembled;    /* bytes that span cached blocks */
    /* Where it stands, and where it is expected next. Valid until cache_changes moves. */
    struct cached_place place, expected[CURSOR_EXPECTED_MAX];
    unsigned expected_count, expected_at;
    uint64_t cache_changes;
};

/* Is asked only if the file must be read: completes a request whose offset and length are set.
 * False: the file doesn't have these bytes. */
struct page_planner {
    bool (*plan)(struct page_planner *planner, struct page_request *request);
};

/* Gives memory beyond `keep` bytes for each buffer back. */
void cursor_clear(struct page_cursor *cursor, size_t keep);
void cursor_release(struct page_cursor *cursor);
/* Forgets the window: it ends with the pager's attempt, and its file may have been replaced. */
static inline void cursor_restart(struct page_cursor *cursor)
{
    cursor->window.bytes.len = 0;
}

/* It will be moved to these offsets in turn. Those in the cache begin to come from memory together.
 */
void cursor_expect(struct pager *pager, struct page_cursor *cursor, uint64_t segment,
                   const uint32_t *offsets, unsigned count);
/* If a record that has passed its check begins there: the bytes up to the end of its cached block,
 * which may cut it short. Otherwise none. */
struct span cursor_move(struct pager *pager, struct page_cursor *cursor, uint64_t segment,
                        uint64_t offset);
/* So many bytes from where it stands, valid until its next use. ERR_CORRUPT: the file ends before.
 * The errors of pager_read. */
enum err cursor_get(struct pager *pager, struct page_cursor *cursor, size_t len,
                    struct page_planner *planner, const uint8_t **ret_bytes) MUST_CHECK;
/* The record of this length at which it stands has passed its check. */
void cursor_set_checked(struct pager *pager, const struct page_cursor *cursor, size_t len);
/* After a miss: so many bytes at that place are read in the same round trip, unless cached. */
void cursor_prefetch(struct pager *pager, uint64_t segment, uint64_t offset, size_t len,
                     struct page_planner *planner);
