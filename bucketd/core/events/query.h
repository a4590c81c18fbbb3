/* Reads of single events, of versions, and of chunks of streams and partitions: for links, and for
 * the bucket itself. */
#pragma once

#include "bucketd/core/scan/reader.h"
#include "proto/filter.h"

/* Reads that wait for the disk, at most; more get ERR_BUSY. */
#define QUERIES_MAX 8192U
/* A reply is larger only if it has a large event. */
#define QUERY_USUAL_BYTES_MAX (2ULL * SCAN_CHUNK_BYTES)
/* Ended queries whose memory is kept for the next ones. */
#define QUERIES_KEPT_MAX 16U

struct events;

enum query_kind { QUERY_GET, QUERY_SCAN, QUERY_VERSION };

/* Gets the answer of a scan in place of the link. NULL: the link was told that it has failed. */
typedef void query_receiver(void *ctx, const struct msg_events_reply *reply);

/* A chunk of the events of a partition, or of one of its streams, as in scan_partition_req. */
struct scan {
    uint64_t partition;
    const struct uuid *partition_key; /* of the stream; NULL: the whole partition is scanned */
    struct span stream;
    uint64_t from, to, count, bytes, omit;
    struct span filter;
    bool gentle;
};

/* A read that may have to wait for the disk. */
struct query {
    struct query *next, *prev; /* in events->queries, or the free list (next only) */
    struct events *events;
    enum query_kind kind;
    uint32_t link;
    uint64_t req_id;
    struct uuid event_id;
    uint8_t stream[STREAM_ID_LEN_MAX];
    uint64_t bytes;              /* that the chunk may hold */
    uint64_t omit;               /* enum event_part */
    struct filter *filter;       /* NULL: all events are wanted */
    uint64_t changes;            /* of the deletions, when it was asked */
    bool stale;                  /* as was the watermark when it was taken */
    uint64_t found, found_bytes; /* with the parts that are omitted */
    uint64_t first_before;       /* as in events_reply */
    struct buf records;          /* packed stored_event */
    uint64_t shown;              /* on the shelf: place of the last event; 0: none */
    bool is_on_shelf;            /* what it reads is there already */
    query_receiver *receiver;    /* NULL: none, or it has had its answer */
    void *receiver_ctx;
    struct position_reached reached; /* of a scan by position */
    struct reader reader;
};

void query_on_message(struct events *events, uint32_t link, const struct msg *msg);
/* Reads committed events forwards for the bucket itself, without erased ones and schedules. The
 * answer goes to `receiver`, perhaps from within; a failure is told to the link, too. */
void query_scan(struct events *events, uint32_t link, uint64_t req_id, const struct scan *scan,
                query_receiver *receiver, void *ctx);
/* One event, also if it isn't committed or is trimmed. The view lives until the next one, or the
 * next append. With an empty stream, `number` is a sequence. */
enum err query_read(struct events *events, uint32_t partition, const struct uuid *key,
                    struct span stream, uint64_t number, struct event_view *ret_event) MUST_CHECK;
/* A binary search among the events that query_read reads. */
struct bisection {
    uint32_t partition;
    const struct uuid *key;
    struct span stream;
    uint64_t low, high; /* their numbers; `high` is left out */
};
/* Both narrow it until `low` is the first event that has this position or sequence, or a higher
 * one. After ERR_AGAIN they go on where they were. */
enum err bisect_by_position(struct events *events, struct bisection *range,
                            uint64_t position) MUST_CHECK;
enum err bisect_by_sequence(struct events *events, struct bisection *range,
                            uint64_t sequence) MUST_CHECK;
void query_release(struct events *events);
