/* What the checks of one append find out, and its entry is written from. */
#pragma once

#include "bucketd/core/scan/match.h"
#include "bucketd/core/scan/reader.h"

/* The versions from `first` on and below `next` can be read. */
struct stream_ends {
    uint64_t first, next;
};

/* A stream as a transaction leaves it so far. */
struct tx_stream {
    struct span stream; /* ptr NULL: empty slot */
    struct stream_ends ends;
    uint64_t stored;    /* its next version in the log */
    struct uuid owner;  /* where it ever had an event */
    bool gets_schedule; /* the transaction's last event for it so far is one */
};

/* Scratch memory of one append, kept from one to the next. */
struct append_scratch {
    struct wal_event *events;
    struct rec_new_event *records;
    uint32_t *positions;
    uint32_t cap;
    uint32_t schedules;        /* of its events */
    struct tx_stream *streams; /* open addressing, streams_cap a power of two */
    uint32_t streams_cap;
    uint64_t streams_seed;
    struct buf reply;
    struct reader reader;  /* of the checks; its wait is that of the first waiting append */
    bool waits;            /* a check needs bytes from the disk, and hasn't answered the request */
    bool deletes_or_trims; /* or is a placeholder, has a schedule, or carries a start */
    uint64_t deleted, entry; /* for append_reply */
    uint64_t bytes;          /* of its events, as append.max_transaction_bytes counts them */
    uint64_t key;            /* of a prepare: the one that is being checked */
    /* What its conditions may still take: those that netd hasn't read for, and the others. */
    struct match_budget budget, budget_after_read;
    bool told_of_cancelling; /* the log has warned of a queue that lost a schedule */
    bool only_acknowledges;  /* of a deletion: it has no event, only the acks of that one */
    struct buf deletes, versions, description, keys, extensions, outcomes;
};
