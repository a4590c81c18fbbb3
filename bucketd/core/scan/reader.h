/* A reader turns the places of a source into events. It alone filters them, keeps back those that
 * aren't committed, throttles a filter that finds nothing, and waits for the disk.
 *
 * It works in steps, between reader_enter and reader_leave. A step that ends with ERR_AGAIN is
 * followed by a call of `resume`. Nothing but the source's position is kept across that wait. */
#pragma once

#include "bucketd/core/scan/candidates.h"
#include "bucketd/core/scan/positions.h"

/* With a filter a chunk may find few events, or none. So it also ends when looking at events has
 * taken so much for each byte that it may hold: about a quarter of a millisecond in all, because
 * others wait for the bucket. The unit is that of filter_cost. */
#define FILTER_COST_MAX   2u
#define FILTER_COST_EVENT 200u   /* of each event, beside its bytes */
#define FILTER_COST_PASS  20000u /* of each time that many are skipped together */
/* For queries: of each jump to a candidate, and of each read of a file. */
#define FILTER_COST_JUMP 500u
#define FILTER_COST_READ 2000u

/* Just behind the last event that was reached by its address. It outlasts a wait for the disk. */
struct resume_point {
    bool is_set;
    struct log_place place;
    uint64_t moves; /* of the segments: the place is void when they have moved again */
};

struct reader {
    struct source source;
    struct position_range positions;
    /* NULL: all events are wanted. If it has a key, no deleted event is. */
    const struct filter *filter;
    bool skips_erased, skips_schedules;
    uint64_t count; /* of the events that it may still yield; its owner may lower that */

    bool is_background;        /* see reader_begin_background */
    uint64_t scans_ahead;      /* events that are read at a time; 0: no more than it may yield */
    uint64_t yielded, skipped; /* events that were returned, and that weren't wanted */
    uint64_t began_at;         /* the source's first number */
    bool met_uncommitted;      /* it has ended at an event behind the watermark */
    uint64_t cost, cost_max;   /* of filtering; beyond the maximum it yields no more */

    /* With a query for its filter. */
    struct candidates candidates;
    bool skips;            /* by them */
    bool sees_uncommitted; /* deletions, too */
    uint64_t reads;        /* scans_reads when they were last added to the cost */
    uint64_t read_cost;
    uint64_t owed;   /* cost that counts once the source has moved, so that each chunk gets on */
    uint32_t streak; /* events that were read since the last wide jump */
    struct resume_point resume;

    /* pace.c */
    uint64_t rests_at; /* the cost at which it rests if it has found nothing; UINT64_MAX: never */
    bool resting;
    uint64_t rest_until_ns, rest_until_stored; /* whichever comes first */
    TAILQ_ENTRY(reader) in_rest;

    struct fetcher fetcher;
    struct pager_wait wait; /* its `resume`, `ctx` and `link` are the owner's to set */
};

/* Begins a chunk of up to `count` events and about `bytes` bytes. The source, its positions and the
 * filter are set before. gentle: appends arrive at the asker's node, perhaps for other buckets. */
void reader_begin(struct scans *scans, struct reader *reader, uint64_t count, uint64_t bytes,
                  bool gentle);
/* Begins a chunk of any number of events, most of which its owner will drop. It rests whenever
 * appends arrive, and leaves the block cache as it is. The reader serves no other kind of chunk. */
void reader_begin_background(struct scans *scans, struct reader *reader, bool gentle);
/* What the owner's own look at an event has cost. */
void reader_add_cost(struct reader *reader, uint64_t cost);
/* Begins a search for one event, which sees the end of the log and never rests. It takes no step
 * of its own: reader_next follows at once. read_cost: of each read of a file. */
void reader_begin_search(struct scans *scans, struct reader *reader, uint64_t cost_max,
                         uint64_t read_cost);
void reader_release_memory(struct reader *reader);

void reader_enter(struct scans *scans, struct reader *reader);
/* err: how the step has ended. */
void reader_leave(struct scans *scans, struct reader *reader, enum err err);

/* The next event below the watermark that is wanted; its view lives until the next call.
 * ERR_NOTFOUND: there is none. ERR_FULL: the chunk is full, and the source stands at a further
 * event. ERR_AGAIN. */
enum err reader_next(struct scans *scans, struct reader *reader,
                     struct event_view *ret_event) MUST_CHECK;

/* These read single events, also those that aren't committed, in a step or outside of any. */
/* The one at the source's number. ERR_NOTFOUND. */
enum err reader_read(struct scans *scans, struct reader *reader,
                     struct event_view *ret_event) MUST_CHECK;
/* The one with this id. after: a position that it lies above if it is stored; 0: none is known.
 * count: so many may be wanted from it on, as they stand in the log. */
enum err reader_find(struct scans *scans, struct reader *reader, const struct uuid *event_id,
                     uint64_t after, uint64_t count, struct event_view *ret_event) MUST_CHECK;
/* The first event of a segment; ERR_NOTFOUND: it has none. */
enum err reader_read_first(struct scans *scans, struct reader *reader, uint64_t segment,
                           struct event_view *ret_event) MUST_CHECK;
