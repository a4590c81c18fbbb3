/* Decodes the event at an address. Its bytes come from the log's tail that isn't in the file yet,
 * or from the pager.
 *
 * How much is read with an event depends on where the next ones lie. Events that lie far apart are
 * read alone. Many neighbours are read as whole blocks, which the pager caches for the readers of
 * the partitions in between. */
#pragma once

#include "bucketd/core/pager/cursor.h"
#include "bucketd/core/scan/source.h"

/* Neighbours are read together up to this size. */
#define FETCH_TOGETHER_BYTES_MAX (256u << 10)

/* Where one event's bytes are found for as long as its view is used. Reused from event to event. */
struct fetcher {
    /* What will be wanted after the event at hand: so many events, with that one. They are those of
     * the source; without one, those that follow in the log. */
    const struct source *source;
    uint64_t count;
    bool reads_alone; /* what is read ahead wouldn't be used */

    uint32_t record_len; /* of the last event, as it is stored */
    struct page_cursor cursor;
    struct buf scratch;       /* decompressed data */
    struct run_search slices; /* of a stream's source */
};

/* Gives memory beyond `keep` bytes for each buffer back. */
void fetcher_clear(struct fetcher *fetcher, size_t keep);
void fetcher_release(struct fetcher *fetcher);

/* Decodes the event at this place; one whose erasure waits has no content. ERR_AGAIN of the pager;
 * ERR_CORRUPT: the bytes are damaged. The view lives until the next fetch. */
enum err fetch_event(struct scans *scans, struct fetcher *fetcher, struct event_address place,
                     struct event_view *ret_event) MUST_CHECK;
/* The same without a source. count: so many may be wanted from it on, as they stand in the log. */
enum err fetch_alone(struct scans *scans, struct fetcher *fetcher, struct event_address place,
                     uint64_t count, struct event_view *ret_event) MUST_CHECK;
/* Reads so many bytes of the log from this place on, if they are in the file. fetch_event then
 * needs no read for the events in them. Errors as of fetch_event. */
enum err fetch_window(struct scans *scans, struct fetcher *fetcher, struct event_address place,
                      uint32_t bytes) MUST_CHECK;
/* As fetch_event, from a record that the source has at hand, and has checked. ERR_CORRUPT. */
enum err fetch_copy(struct scans *scans, struct fetcher *fetcher, struct span record,
                    struct event_view *ret_event) MUST_CHECK;
/* After a seek: the offsets in the source's cursor will be fetched. */
void fetch_expect(struct scans *scans, struct fetcher *fetcher);
/* After ERR_AGAIN: the source's next events are read in the same round trip. */
void fetch_ahead(struct scans *scans, struct fetcher *fetcher);
/* After ERR_AGAIN: what fetch_alone would read is read in the same round trip. */
void fetch_alone_ahead(struct scans *scans, struct event_address place, uint64_t count);
/* Reads a stretch of a data file at once; fewer bytes where the file ends. */
enum err fetch_read(struct disk *disk, uint64_t segment, uint64_t offset, size_t len,
                    struct buf *bytes) MUST_CHECK;
