/* Reads of single events, of a stream's version, and of chunks of a stream, a partition or the
 * bucket. Requests from netd see only committed events. The bucket's own checks use query_read,
 * which sees the whole log. */
#pragma once

#include "bucketd/core/scan/reader.h"
#include "proto/filter.h"

/* The limit of reads that wait for the disk. Further ones fail with ERR_BUSY. */
#define QUERIES_MAX 8192U
/* A reply is larger than this only if it has a large event. */
#define QUERY_USUAL_BYTES_MAX (2ULL * SCAN_CHUNK_BYTES)
/* The memory of this many finished queries is kept for the next ones. */
#define QUERIES_KEPT_MAX 16U

struct events;

enum query_kind { QUERY_GET, QUERY_SCAN, QUERY_VERSION };

/* Receives the reply of a scan in place of the link. A NULL reply means that the scan has failed,
 * and that the link was told. */
typedef void query_receiver(void *ctx, const struct msg_events_reply *reply);

/* A chunk of the events of a partition, or of one of its streams, as in scan_partition_req. */
struct scan {
    uint64_t partition;
    const struct uuid *partition_key; /* the stream's; NULL: the whole partition is scanned */
    struct span stream;
    uint64_t from, to, count, bytes, omit;
    struct span filter;
    bool gentle;
};

/* A read that may have to wait for the disk. */
struct query {
    struct query *next, *prev; /* links in events->queries, or the free list (next only) */
    struct events *events;
    enum query_kind kind;
    uint32_t link;
    uint64_t req_id;
    struct uuid event_id;
    uint8_t stream[STREAM_ID_LEN_MAX];
    uint64_t bytes;              /* the chunk's size limit */
    uint64_t omit;               /* bits of enum event_part */
    struct filter *filter;       /* NULL: all events are wanted */
    uint64_t changes;            /* deletions->changes when the query began */
    bool stale;                  /* The replica was stale when the watermark was taken. */
    uint64_t found, found_bytes; /* The bytes include the omitted fields. */
    uint64_t first_before;       /* the field of that name in events_reply */
    struct buf records;          /* packed stored_event */
    uint64_t shown;              /* the last event's place in the read cache; 0: none */
    bool is_on_shelf;            /* The read cache needs none of these events. */
    query_receiver *receiver;    /* NULL: there is none, or it has been called */
    void *receiver_ctx;
    struct position_reached reached; /* how far a scan by position has come */
    struct reader reader;
};

void query_on_message(struct events *events, uint32_t link, const struct msg *msg);
/* Reads committed events forwards for the bucket itself, and skips erased events and schedules. The
 * reply goes to `receiver`, perhaps before this function returns. A failure is also reported to the
 * link. */
void query_scan(struct events *events, uint32_t link, uint64_t req_id, const struct scan *scan,
                query_receiver *receiver, void *ctx);
/* Reads one event, even if it is uncommitted or trimmed. `number` is a version of the stream, or a
 * sequence of the partition if `stream` is empty. The view is valid until the next call or the next
 * append. The errors are ERR_NOTFOUND, the pager's ERR_AGAIN, and those of a failed read. */
enum err query_read(struct events *events, uint32_t partition, const struct uuid *key,
                    struct span stream, uint64_t number, struct event_view *ret_event);
/* A binary search among the events that query_read reads. */
struct bisection {
    uint32_t partition;
    const struct uuid *key;
    struct span stream;
    uint64_t low, high; /* the versions or sequences low..high - 1 */
};
/* Both functions narrow the range until `low` is the first event with at least this position or
 * sequence, or the range's end if there is none. After ERR_AGAIN, a second call continues the
 * search. */
enum err bisect_by_position(struct events *events, struct bisection *range, uint64_t position);
enum err bisect_by_sequence(struct events *events, struct bisection *range, uint64_t sequence);
void query_release(struct events *events);
