/* A source yields where events are, in the order of their numbers: the sequences of a partition,
 * the versions of a stream, the positions of common/position.h, or addresses in the log. A further
 * order needs only a further table of functions.
 *
 * Errors: ERR_AGAIN of the pager; ERR_CORRUPT where the event may lie in a damaged part of the log.
 * A damaged index is rebuilt on the way. */
#pragma once

#include "bucketd/core/scan/scan.h"

struct fetcher;
struct source;

struct source_ops {
    const char *unit; /* what its numbers are called */
    /* It has the committed events of all partitions. Only an event tells its own number, so `at` is
     * a bound until the event at hand is read. */
    bool spans_bucket;

    /* Finds the event at hand; where the range begins outside of what there is, `at` moves to the
     * first one in it. Up to `count` offsets stand in the cursor then. ERR_NOTFOUND: there is none.
     */
    enum err (*seek)(struct scans *, struct fetcher *, struct source *, uint64_t count);
    /* Fetches the event at hand. ERR_CORRUPT also where the index has led to another one.
     * ERR_NOTFOUND: it is beyond the range. ERR_CHANGED: the source must seek again. */
    enum err (*read)(struct scans *, struct fetcher *, struct source *,
                     struct event_view *ret_event);
    /* The offset of the last event, of up to `count` from the one at hand on, that is worth reading
     * with it, if each has about so many bytes. */
    uint64_t (*last_neighbour)(struct scans *, const struct source *, uint64_t count,
                               uint32_t event_bytes);
    /* The event at hand is below the watermark, whatever it says. NULL with spans_bucket. */
    bool (*is_visible)(const struct scans *, const struct source *);

    /* Skips events whose segment tells that they have none of these names, up to the range's end.
     * ERR_NOTFOUND: the event at hand may have such a name. *ret_ways is set where several
     * partitions skip one by one. */
    enum err (*skip_to_names)(struct scans *, struct source *, const struct span *names,
                              uint32_t name_count, uint32_t *ret_ways);
    /* Moves to a place beyond the event at hand; NULL: beyond the range. ERR_NOTFOUND: it stands at
     * an event that must be read now. ERR_CHANGED: an index was rebuilt. A source of sparse events
     * has no such function. */
    enum err (*skip_to_place)(struct scans *, struct source *, const struct log_place *place);
    /* Moves to an event beyond the one at hand that was read by its address, and so needs no index.
     * False: it isn't one of the range. May be NULL: skip_to_place then finds the event. */
    bool (*skip_to_event)(struct scans *, struct source *, const struct event_view *event,
                          struct log_place place);
    /* The reader's step ends. May be NULL. */
    void (*leave)(struct scans *, const struct source *);
};

#define FIRST_UNKNOWN UINT64_MAX
/* Positions that are looked up together. */
#define SOURCE_BATCH_MAX 16u
/* Parts of a stream that are remembered on the way from its newest one to an older one. */
#define SOURCE_PARTS_MAX 32u

struct stream_part {
    uint32_t i; /* in the segments' list */
    struct index_stream found;
};

/* What a source has learnt from the indexes. */
struct source_cursor {
    bool valid; /* `i`, its numbers, and `partition` or `stream`, are of the part at hand */
    uint32_t i;
    uint64_t part_first, part_count;
    struct index_partition partition;
    struct index_stream stream;
    uint64_t last_version;      /* the stream's, committed or not; UINT64_MAX: not known */
    uint64_t named;             /* number + 1 of the segment that `stretches` are of; 0: of none */
    struct stretches stretches; /* where there may be events with one of the names */
    unsigned count, at;         /* of the positions */
    uint32_t positions[SOURCE_BATCH_MAX];
    bool is_addressed; /* it has one event from skip_to_event, and knows nothing else */
    /* Of a stream: */
    uint64_t covered_versions; /* those below it lie in segments that runs cover; 0: not known */
    const uint32_t *offsets;   /* of the part's events, if a slice lists them, and no index */
    const uint8_t *copies;     /* the offsets lead into these bytes; NULL: into the part's file */
    bool is_indexed;           /* the part was searched for in a run's segments */
    unsigned later_count;      /* newer parts of the stream, the newest one first */
    struct stream_part later[SOURCE_PARTS_MAX];
};

/* An event whose position and place are known. */
struct landmark {
    uint64_t position; /* 0: there is no such event. POSITION_OLD_FIRST: it stores none */
    uint32_t part, offset;
};

static inline struct landmark landmark_of(const struct event_view *event, uint32_t part,
                                          uint32_t offset)
{
    return (struct landmark){max_u64(event->position, POSITION_OLD_FIRST), part, offset};
}

/* The closest events that are known around a position. */
struct bracket {
    struct landmark below, above; /* above: or at it */
    uint64_t moves;               /* of the segments: both are void when they have moved again */
};

struct source {
    const struct source_ops *ops;
    uint32_t partition;
    struct uuid partition_key; /* of a stream */
    struct span stream;        /* borrowed; empty in other sources */
    bool reverse;
    uint64_t at, end;   /* the number of the event at hand, and of the last one that is wanted */
    bool wrapped;       /* `at` was the last number that there is, and is done */
    uint64_t watermark; /* a partition ends before this sequence; the order ends at it */
    bool end_unknown;   /* events behind the watermark may be lost in damage */
    /* The versions below it are trimmed, and are skipped. FIRST_UNKNOWN: it is looked up once. */
    uint64_t first;
    bool avoids_runs; /* they have failed it */
    struct source_cursor cursor;
    /* With spans_bucket: */
    struct bracket bracket; /* it outlasts a restart */
    uint64_t passed;        /* about so many events, read or skipped */
};

/* Forgets what it knows of the indexes, which may have changed. Also before its first use. */
static inline void source_restart(struct source *source)
{
    struct source_cursor *cursor = &source->cursor;
    cursor->valid = cursor->is_addressed = false;
    cursor->offsets = NULL;
    cursor->copies = NULL;
    cursor->named = cursor->count = cursor->at = cursor->later_count = 0;
}

/* It has gone past the last number that is wanted. */
static inline bool source_is_over(const struct source *source)
{
    return source->wrapped ||
           (source->reverse ? source->at < source->end : source->at > source->end);
}

/* The number lies between that of the event at hand and the end of the range, inclusive. */
static inline bool source_has_left(const struct source *source, uint64_t number)
{
    return source->reverse ? source->end <= number && number <= source->at
                           : source->at <= number && number <= source->end;
}

/* The cursor has no position of the event at hand: it must seek. */
static inline bool source_must_seek(const struct source *source)
{
    return source->cursor.at == source->cursor.count;
}

/* Of the event at hand, after a seek. */
static inline struct event_address source_place(const struct scans *scans,
                                                const struct source *source)
{
    const struct source_cursor *cursor = &source->cursor;
    return (struct event_address){scans->segments->list[cursor->i].number,
                                  cursor->positions[cursor->at]};
}

static inline struct log_place source_log_place(const struct source *source)
{
    return (struct log_place){source->cursor.i, source->cursor.positions[source->cursor.at]};
}

static inline void source_next(struct source *source)
{
    source->cursor.at++;
    source->wrapped = source->at == (source->reverse ? 0 : UINT64_MAX);
    if (!source->wrapped)
        source->at += source->reverse ? UINT64_MAX : 1;
}

/* Skips the events before this number; backwards it goes on with the one before that. Never beyond
 * the range or the watermark. */
void source_skip_to(struct source *source, uint64_t number);

/* For skip_to_event: the event with this number is the one at hand. */
void source_set_event(struct source *source, uint64_t number, struct log_place place);

/* The segment tells that the event at hand has none of these names, nor have those up to the offset
 * *ret_limit, as of stretches_next. ERR_NOTFOUND: it may have one. */
enum err source_find_names(struct scans *scans, struct source *source, const struct span *names,
                           uint32_t name_count, uint64_t *ret_limit) MUST_CHECK;
