/* Paging through the events of a stream, a partition or a bucket. A cursor says what is left of a
 * range, and alone builds the requests for its chunks. Pure. */
#pragma once

#include "proto/messages.h"

enum scan_kind {
    SCAN_OF_STREAM,    /* by versions */
    SCAN_OF_PARTITION, /* by sequences */
    SCAN_OF_BUCKET,    /* by positions */
};

/* Views must stay valid until the request is answered. The fields are those of the requests. */
struct scan_cursor {
    enum scan_kind kind;
    bool reverse;
    bool by_position; /* of a partition: not by sequences */
    uint32_t partition;
    struct uuid partition_key; /* of a stream */
    struct span stream;
    uint64_t from, to;
    uint64_t count, bytes; /* of the next chunk */
    uint64_t omit;
    struct span filter;
    uint64_t watermark; /* not of a bucket */
    uint64_t need;      /* of the replica: its partition's watermark, or its bucket's `reached` */
};

/* The request for the next chunk. */
void scan_cursor_request(const struct scan_cursor *cursor, struct msg *ret_request);

/* The events of a chunk, one at a time. A zeroed struct has none. */
struct chunk_events {
    bool has_head;
    struct rec_stored_event head; /* the next one */
    struct span rest;
};

static inline void chunk_events_pop(struct chunk_events *events)
{
    events->has_head = rec_next_stored_event(&events->rest, &events->head) == ERR_OK;
}

/* The list must outlive them. */
static inline void chunk_events_begin(struct chunk_events *events, struct span list)
{
    events->rest = list;
    chunk_events_pop(events);
}
