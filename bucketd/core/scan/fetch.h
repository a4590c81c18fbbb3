/* Finds the bytes of one event and decodes it: in the log's tail that isn't in the file yet, in the
 * block cache, or through the pager.
 *
 * How much is read with an event depends on where the next ones lie. Events that lie far apart are
 * read alone, and leave the block cache as it is. Long runs of neighbours are read as whole blocks,
 * and cached for the readers of the partitions in between. */
#pragma once

#include "bucketd/core/scan/source.h"

/* A run of neighbours is read up to this size. */
#define FETCH_RUN_BYTES_MAX (256u << 10)

/* A place in the log, and what the cache knows of its block. */
struct cached_place {
    uint64_t segment, offset; /* of the event that was looked for */
    uint64_t block_offset;
    struct span block;
};

/* Where one event's bytes are found for as long as its view is used. Reused from event to event. */
struct fetcher {
    /* What will be wanted after the event at hand: so many events, with that one. They are those of
     * the source; without one, those that follow in the log. */
    const struct source *source;
    uint64_t count;
    bool no_runs; /* what is read ahead wouldn't be used */

    uint64_t segment;        /* of the window */
    struct page_view window; /* what the last read has brought */
    bool sequential;         /* the last read was one of whole blocks */
    struct buf bytes;        /* for the window */
    struct buf assembled;    /* an event that spans cached blocks */
    struct buf scratch;      /* decompressed data */
    /* Blocks of the cache: of the event at hand, and of those that are expected behind it. Valid
     * until cache_changes moves. */
    struct cached_place place, expected[SOURCE_BATCH_MAX];
    unsigned expected_count, expected_at;
    uint64_t cache_changes;
};

/* Gives memory beyond `keep` bytes for each buffer back. */
void fetcher_clear(struct fetcher *fetcher, size_t keep);
void fetcher_release(struct fetcher *fetcher);
/* Forgets the window: it ends with the pager's attempt, and its file may have been replaced. */
static inline void fetcher_restart(struct fetcher *fetcher)
{
    fetcher->window.bytes.len = 0;
}

/* Decodes the event at this place; one whose erasure waits has no content. ERR_AGAIN of the pager;
 * ERR_CORRUPT: the bytes are damaged. The view lives until the next fetch. */
enum err fetch_event(struct scans *scans, struct fetcher *fetcher, struct event_address place,
                     struct event_view *ret_event) MUST_CHECK;
/* The same without a source. count: so many may be wanted from it on, as they stand in the log. */
enum err fetch_alone(struct scans *scans, struct fetcher *fetcher, struct event_address place,
                     uint64_t count, struct event_view *ret_event) MUST_CHECK;
/* After a source_seek: those of its positions that are in the cache begin to come from memory all
 * together. */
void fetch_expect(struct scans *scans, struct fetcher *fetcher);
/* After ERR_AGAIN: the source's next events are read in the same round trip. */
void fetch_ahead(struct scans *scans, const struct fetcher *fetcher);
/* Reads a stretch of a data file at once; fewer bytes where the file ends. */
enum err fetch_read(struct disk *disk, uint64_t segment, uint64_t offset, size_t len,
                    struct buf *bytes) MUST_CHECK;
