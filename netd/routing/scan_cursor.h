/* Pages through the events of a stream, a partition or a bucket. A cursor says what is left of a
 * range, and all requests for chunks are built from one. The module is pure. */
#pragma once

#include "proto/messages.h"

enum scan_kind {
    SCAN_OF_STREAM,    /* The range counts versions. */
    SCAN_OF_PARTITION, /* The range counts sequences. */
    SCAN_OF_BUCKET,    /* The range counts positions. */
};

/* The fields are those of the requests. Their views must stay valid until the reply comes. */
struct scan_cursor {
    enum scan_kind kind;
    bool reverse;
    bool by_position; /* A partition's range counts positions instead. */
    uint32_t partition;
    struct uuid partition_key; /* the stream's */
    struct span stream;
    uint64_t from, to;
    uint64_t count, bytes; /* the limits of the next chunk */
    uint64_t omit;
    struct span filter;
    uint64_t watermark; /* where a stream or a partition is cut off */
    uint64_t need; /* the partition's watermark, or bucket's `reached`, that a replica must have */
};

/* Builds the request for the next chunk. */
void scan_cursor_request(const struct scan_cursor *cursor, struct msg *ret_request);

/* An iterator over the events of a chunk. A zeroed struct has none. */
struct chunk_events {
    bool has_head;
    struct rec_stored_event head; /* the next event */
    struct span rest;
};

static inline void chunk_events_pop(struct chunk_events *events)
{
    events->has_head = rec_next_stored_event(&events->rest, &events->head) == ERR_OK;
}

/* The list must outlive the iterator. */
static inline void chunk_events_begin(struct chunk_events *events, struct span list)
{
    events->rest = list;
    chunk_events_pop(events);
}
