/* Tracks the versions of all streams of a bucket in a hash table, while `sierradb verify` or a
 * restore reads its log in order. */
#pragma once

#include "bucketd/core/log/log.h"

struct verify_streams;

struct verify_streams *verify_streams_new(void);
void verify_streams_free(struct verify_streams *streams);
uint64_t verify_streams_count(const struct verify_streams *streams);

/* A stream's state so far. The caller maintains next_version, next_seq and key. */
struct verify_stream {
    uint64_t hash;
    uint64_t next_version, first; /* versions below `first` are trimmed */
    uint64_t next_seq; /* the lowest sequence that its next event can have; only restores use it */
    struct uuid key;   /* the partition key of its first event */
    uint64_t name_at;  /* the name's offset in the table's buffer of names */
    uint64_t blanks;   /* 1 + the index of its last range of emptied events; 0: it has none */
    uint32_t partition;
    uint8_t name_len;
};
/* Returns the stream. If it is new, it is added at version 0, and *ret_known is false. The pointer
 * is valid until the next call of this function or of verify_streams_trim. */
struct verify_stream *verify_streams_find(struct verify_streams *streams, uint32_t partition,
                                          struct span name, bool *ret_known);
/* Applies the trims that an event of `stream` records, also those of other streams. Returns false
 * if the earlier versions that the event states differ from the tracked ones. */
bool verify_streams_trim(struct verify_streams *streams, struct verify_stream *stream,
                         const struct event_view *event);
/* Notes that an event of `stream`, in this segment, has lost its content. */
void verify_streams_on_emptied(struct verify_streams *streams, struct verify_stream *stream,
                               uint64_t version, uint64_t segment);
/* Counts, at the log's end, the emptied events that no trim or erasure covers. If there are any,
 * *ret_segment is that of the first. */
uint64_t verify_streams_count_unexplained(struct verify_streams *streams, uint64_t *ret_segment);
