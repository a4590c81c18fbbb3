/* The versions of all streams of a bucket, for `sierradb verify`. */
#pragma once

#include "bucketd/core/log/log.h"

struct verify_streams;

struct verify_streams *verify_streams_new(void);
void verify_streams_free(struct verify_streams *streams);
uint64_t verify_streams_count(const struct verify_streams *streams);

/* The next version a stream must have, 0 for a new one; *ret_known tells which. The caller sets
 * what it is then. `key` is the partition key of the stream's first event. */
struct verify_stream {
    uint64_t hash;
    uint64_t next_version, first;
    uint64_t next_seq; /* for a restore: its next event can't lie before this sequence */
    struct uuid key;
    uint64_t name_at; /* in the names' buffer */
    uint32_t partition;
    uint8_t name_len;
};
struct verify_stream *verify_streams_find(struct verify_streams *streams, uint32_t partition,
                                          struct span name, bool *ret_known);
/* Takes what an event of this stream trims. False: that doesn't follow what was before. */
bool verify_streams_trim(struct verify_streams *streams, struct verify_stream *stream,
                         const struct event_view *event);
