/* A reader turns the locations that a source yields into events. It filters them, holds back those
 * that aren't committed, limits the work of a filter that finds nothing, and waits for the disk.
 * Every scan, query, subscription, consumer group and condition reads through it.
 *
 * A reader delivers one *chunk*: up to a number of events, within a budget of work. It works in
 * *steps*, between reader_enter and reader_leave. A step that ends with ERR_AGAIN waits for the
 * disk, and wait.resume is then called for the next step. No pointer into an index survives that
 * wait: the next step seeks the source's number again.
 *
 * Guarantees:
 * 1. A chunk has every wanted event from its beginning to where the source stops, once and in the
 *    source's order. An event is skipped only if an intact index or the event itself rules it out.
 *    Only the source of backwards.h also passes over corrupt stretches.
 * 2. No event beyond the source's watermark is delivered.
 * 3. Cost counts only after the source has moved, so each chunk makes progress.
 *
 * Invariants between steps, which reader_check_invariants asserts:
 * 4. The source has moved only in its own direction since the chunk began.
 * 5. A reader that has spent its budget may deliver nothing more.
 * 6. The cursor's indexes are within its arrays, and a known gap doesn't end before it begins. */
#pragma once

#include "bucketd/core/scan/candidates.h"
#include "bucketd/core/scan/positions.h"

/* A filtered chunk may find few events, or none. So it also ends when its cost reaches this much
 * for each byte that it may hold. That is about a quarter of a millisecond, during which other
 * requests wait for the bucket. The unit is that of filter_cost. */
#define FILTER_COST_MAX   2u
#define FILTER_COST_EVENT 200u   /* the cost of examining an event, beside its bytes */
#define FILTER_COST_PASS  20000u /* the cost of a skip over many events */
/* A query also pays for each jump to a candidate, and for each read of a file. */
#define FILTER_COST_JUMP 500u
#define FILTER_COST_READ 2000u

/* The place just beyond the last event that was reached by its address. A query continues there
 * after a wait for the disk. */
struct resume_point {
    bool is_set;
    struct log_place place;
    uint64_t moves; /* The place is valid while segments->moves has this value. */
};

struct reader {
    struct source source;
    struct position_range positions;
    /* NULL: all events are wanted. A filter with a partition key rejects deleted events. */
    const struct filter *filter;
    bool skips_erased, skips_schedules;
    uint64_t count; /* the events that it may still deliver; the owner may lower this */

    bool is_background;        /* see reader_begin_background */
    uint64_t scans_ahead;      /* the events to read at a time; 0: no more than `count` */
    uint64_t yielded, skipped; /* the events that were delivered, and those that were rejected */
    uint64_t began_at;         /* the source's number when the chunk began */
    bool met_uncommitted;      /* The chunk has ended at an event beyond the watermark. */
    uint64_t cost, cost_max;   /* The chunk ends when the cost of filtering reaches the maximum. */

    /* The next fields are for a filter that is a query: it has tags or a partition key. */
    struct candidates candidates;
    bool skips;            /* The reader jumps from candidate to candidate. */
    bool sees_uncommitted; /* Deletions count even before they are committed. */
    uint64_t reads;        /* scans_reads when reads were last added to the cost */
    uint64_t read_cost;    /* the cost of each read of a file */
    uint64_t owed;         /* cost that is added once the source has moved (guarantee 3) */
    uint32_t streak;       /* the events that were read since the last wide jump */
    struct resume_point resume;

    /* The next fields belong to pace.c. */
    uint64_t rests_at; /* A reader that has found nothing rests at this cost; UINT64_MAX: never. */
    bool resting;
    uint64_t rest_until_ns, rest_until_stored; /* The rest ends at whichever comes first. */
    TAILQ_ENTRY(reader) in_rest;

    struct fetcher fetcher;
    struct pager_wait wait; /* The owner sets its `resume`, `ctx` and `link`. */
};

/* Begins a chunk of up to `count` events and about `bytes` bytes. The caller sets the source, its
 * positions and the filter first. `gentle` says that appends arrive at the requesting node, perhaps
 * for other buckets, so the reader should yield to them. */
void reader_begin(struct scans *scans, struct reader *reader, uint64_t count, uint64_t bytes,
                  bool gentle);
/* Begins a chunk of any number of events, most of which the owner will drop. Such a reader rests
 * whenever appends arrive, and bypasses the block cache. It can serve no other kind of chunk
 * later. */
void reader_begin_background(struct scans *scans, struct reader *reader, bool gentle);
/* Adds the cost of the owner's own work on an event. */
void reader_add_cost(struct reader *reader, uint64_t cost);
/* Begins a search for one event, which sees uncommitted events and never rests. The search runs
 * within the caller's step, so reader_next follows at once. Each read of a file costs read_cost. */
void reader_begin_search(struct scans *scans, struct reader *reader, uint64_t cost_max,
                         uint64_t read_cost);
void reader_release_memory(struct reader *reader);

void reader_enter(struct scans *scans, struct reader *reader);
/* `err` is the step's result. After ERR_AGAIN, wait.resume will be called. */
void reader_leave(struct scans *scans, struct reader *reader, enum err err);

/* Returns the next wanted event below the watermark. Its view is valid until the next call.
 * ERR_NOTFOUND: there is none. ERR_FULL: the chunk is complete, and the source stands at a further
 * event. The other errors are those of source.h. */
enum err reader_next(struct scans *scans, struct reader *reader, struct event_view *ret_event);

/* Tests and simulators call these between steps (invariants.c). The first asserts the invariants of
 * scan.h, and the second those of a reader whose chunk has begun. */
void scans_check_invariants(const struct scans *scans);
void reader_check_invariants(const struct reader *reader);

/* The next three functions read single events, even uncommitted ones. Outside a step, they
 * block. */
/* Reads the event with the source's number, or returns ERR_NOTFOUND. */
enum err reader_read(struct scans *scans, struct reader *reader, struct event_view *ret_event);
/* Reads the event with this id. If it is stored, its position is above `after`; 0 says nothing.
 * `count` is how many events the caller may want from it on, in the order of the log. */
enum err reader_find(struct scans *scans, struct reader *reader, const struct uuid *event_id,
                     uint64_t after, uint64_t count, struct event_view *ret_event);
/* Reads the first event of a segment, or returns ERR_NOTFOUND if it has none. */
enum err reader_read_first(struct scans *scans, struct reader *reader, uint64_t segment,
                           struct event_view *ret_event);
