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

/* The buffers that hold an event's bytes while its view is in use. They are reused for each
 * event. */
struct fetcher {
    /* The hint for reading ahead: `count` events are wanted, including the current one. They are
     * the source's next ones, or without a source those that follow in the log. */
    const struct source *source;
    uint64_t count;
    bool reads_alone; /* Nothing is read ahead, because it wouldn't be used. */

    uint32_t record_len; /* the stored size of the last event */
    struct page_cursor cursor;
    struct buf scratch;        /* decompressed data */
    struct run_search records; /* the sorted runs' records for a stream's source */
};

/* Frees the memory beyond `keep` bytes in each buffer. */
void fetcher_clear(struct fetcher *fetcher, size_t keep);
void fetcher_release(struct fetcher *fetcher);

/* Decodes the event at this place. An erased event has no content in the view, even before
 * compaction has removed it. The view is valid until the next fetch. ERR_AGAIN: the pager must read
 * first. ERR_CORRUPT: the bytes are corrupt. */
enum err fetch_event(struct scans *scans, struct fetcher *fetcher, struct event_address place,
                     struct event_view *ret_event);
/* Works as fetch_event, but without a source. `count` is how many events may be wanted from this
 * one on, in the order of the log. */
enum err fetch_alone(struct scans *scans, struct fetcher *fetcher, struct event_address place,
                     uint64_t count, struct event_view *ret_event);
/* Reads this many bytes of the log from this place on, if they are in the file. fetch_event then
 * needs no read for the events among them. The errors are those of fetch_event. */
enum err fetch_window(struct scans *scans, struct fetcher *fetcher, struct event_address place,
                      uint32_t bytes);
/* Works as fetch_event, but on a sorted run's copy of the record, whose checksum the caller has
 * verified. Returns ERR_CORRUPT if it can't be decoded. */
enum err fetch_copy(struct scans *scans, struct fetcher *fetcher, struct span record,
                    struct event_view *ret_event);
/* Announces the offsets in the source's cursor to the pager, after a seek. */
void fetch_expect(struct scans *scans, struct fetcher *fetcher);
/* Adds the source's next events to the round trip that an ERR_AGAIN has just started. */
void fetch_ahead(struct scans *scans, struct fetcher *fetcher);
/* Adds what fetch_alone would read to the round trip that an ERR_AGAIN has just started. */
void fetch_alone_ahead(struct scans *scans, struct event_address place, uint64_t count);
/* Reads a stretch of a data file, and blocks meanwhile. Gives fewer bytes if the file ends. */
enum err fetch_read(struct disk *disk, uint64_t segment, uint64_t offset, size_t len,
                    struct buf *bytes);
