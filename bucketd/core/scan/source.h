/* A source yields where events are, in the order of their numbers: the sequences of a partition or
 * the versions of a stream. It looks only at indexes. The third kind, whose numbers are the
 * positions of common/position.h, has its functions in ordered.h.
 *
 * Errors: ERR_AGAIN of the pager; ERR_CORRUPT where the event may lie in a damaged part of the log.
 * A damaged index is rebuilt on the way. */
#pragma once

#include "bucketd/core/scan/scan.h"

enum source_kind { SOURCE_PARTITION, SOURCE_STREAM, SOURCE_ORDER };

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
    bool valid; /* `i`, and `partition` or `stream`, are of the part at hand */
    uint32_t i;
    struct index_partition partition;
    struct index_stream stream;
    uint64_t last_version;      /* the stream's, committed or not; UINT64_MAX: not known */
    uint64_t named;             /* number + 1 of the segment that `stretches` are of; 0: of none */
    struct stretches stretches; /* where there may be events with one of the names */
    unsigned count, at;         /* of the positions */
    uint32_t positions[SOURCE_BATCH_MAX];
    uint32_t expected_from; /* the oldest part that segments_expect_stream has been told of */
    unsigned later_count;   /* newer parts of the stream, the newest one first */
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
    enum source_kind kind;
    uint32_t partition;
    struct uuid partition_key; /* of a stream */
    struct span stream;        /* borrowed */
    bool reverse;
    uint64_t at, end;   /* the number of the event at hand, and of the last one that is wanted */
    bool wrapped;       /* `at` was the last number that there is, and is done */
    uint64_t watermark; /* a partition ends before this sequence; the order ends at it */
    bool end_unknown;   /* events behind the watermark may be lost in damage */
    /* The versions below it are trimmed, and are skipped. FIRST_UNKNOWN: it is looked up once. */
    uint64_t first;
    struct source_cursor cursor;
    /* SOURCE_ORDER: */
    struct bracket bracket; /* it outlasts a restart */
    uint64_t passed;        /* about so many events, read or skipped */
};

/* Of one event, which is stored. */
static inline struct source source_of_sequence(uint32_t partition, uint64_t sequence)
{
    return (struct source){.kind = SOURCE_PARTITION,
                           .partition = partition,
                           .at = sequence,
                           .end = sequence,
                           .watermark = sequence + 1};
}

/* Forgets what it knows of the indexes, which may have changed. Also before its first use. */
static inline void source_restart(struct source *source)
{
    struct source_cursor *cursor = &source->cursor;
    cursor->valid = false;
    cursor->named = cursor->count = cursor->at = cursor->later_count = 0;
}

/* It has gone past the last number that is wanted. */
static inline bool source_is_over(const struct source *source)
{
    return source->wrapped ||
           (source->reverse ? source->at < source->end : source->at > source->end);
}

/* Finds the event at hand; where the range begins outside of what there is, `at` moves to the first
 * one in it. Up to `count` positions are looked up, and stand in the cursor then. ERR_NOTFOUND:
 * there is none. */
enum err source_seek(struct scans *scans, struct source *source, uint64_t count) MUST_CHECK;

/* The cursor has no position of the event at hand: source_seek must find it. */
static inline bool source_must_seek(const struct source *source)
{
    return source->cursor.at == source->cursor.count;
}

/* Of the event at hand, after source_seek. */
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

/* The segment tells that the event at hand has none of these names, nor have those up to the offset
 * *ret_limit, as of stretches_next. ERR_NOTFOUND: it may have one. For all kinds. */
enum err source_find_names(struct scans *scans, struct source *source, const struct span *names,
                           uint32_t name_count, uint64_t *ret_limit) MUST_CHECK;
/* Skips events whose segment tells that they have none of these names, up to the range's end.
 * ERR_NOTFOUND: the event at hand may have such a name. */
enum err source_skip_to_names(struct scans *scans, struct source *source, const struct span *names,
                              uint32_t name_count) MUST_CHECK;
/* Of a partition: skips the events before a place, which lies beyond the one at hand in its part.
 * Backwards, those behind it. ERR_AGAIN; any other error: it hasn't moved. */
enum err source_skip_within(struct scans *scans, struct source *source, uint32_t offset) MUST_CHECK;
/* The same up to a sequence; backwards it goes on with the one before that. Never beyond the range
 * or the watermark. */
void source_skip_to(struct source *source, uint64_t sequence);

/* The position of the last event, of up to `count` from the one at hand on, that is worth reading
 * with it: they lie at most `gap` bytes apart on average, and `bytes` in all. */
uint32_t source_dense_end(struct scans *scans, const struct source *source, uint64_t count,
                          uint32_t gap, uint32_t bytes);
