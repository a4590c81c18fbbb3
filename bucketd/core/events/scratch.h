/* The working memory of one append. The checks record their findings here, and the log entry is
 * then written from it. A bucket checks one append at a time, so it has one such struct, whose
 * buffers the next append reuses. */
#pragma once

#include "bucketd/core/scan/match.h"
#include "bucketd/core/scan/reader.h"

/* A stream's readable versions are first..next - 1. The lower ones are trimmed. */
struct stream_ends {
    uint64_t first, next;
};

/* A stream's state after those events of the transaction that were checked so far. */
struct tx_stream {
    struct span stream; /* A NULL ptr marks an empty slot. */
    struct stream_ends ends;
    uint64_t stored;    /* the stream's next version in the log, before this transaction */
    struct uuid owner;  /* the stream's partition key, if it has ever had an event */
    bool gets_schedule; /* The transaction's latest event for this stream is a schedule. */
};

struct append_scratch {
    struct wal_event *events;
    struct rec_new_event *records;
    uint32_t *positions; /* each event's offset in the segment, once it is stored */
    uint32_t cap;        /* the capacity of these three arrays */
    uint32_t schedules;  /* the number of schedules among the events */
    /* a hash table with open addressing; streams_cap is a power of two */
    struct tx_stream *streams;
    uint32_t streams_cap;
    uint64_t streams_seed;
    struct buf reply;
    /* The checks read with this reader. Its wait is that of the first queued append. */
    struct reader reader;
    bool waits; /* A check needs bytes from the disk, and hasn't replied. */
    /* The entry deletes or trims, is a placeholder, has a schedule, or records where a trimmed
     * stream begins. Applying it thus takes more than indexing its events. */
    bool deletes_or_trims;
    uint64_t deleted, entry; /* the fields of these names in append_reply */
    uint64_t bytes;          /* the events' size, as append.max_transaction_bytes counts it */
    uint64_t key;            /* the number of the prepare's key that is being checked */
    /* The work that the conditions may still cause. The second budget is for those that netd has
     * already evaluated by a read, up to some position. */
    struct match_budget budget, budget_after_read;
    bool told_of_cancelling; /* The warning that a queue has lost a schedule was logged. */
    /* The deletion changes no event, so only its acknowledgements are stored. */
    bool only_acknowledges;
    struct buf deletes, versions, description, keys, extensions, outcomes;
};
