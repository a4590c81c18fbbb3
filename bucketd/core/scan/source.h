/* A source is an iterator over the locations of events. Each kind of source has its own order, and
 * numbers its events in it: by the sequences of a partition, the versions of a stream, the
 * positions of the bucket (common/position.h), or addresses in the log. A new order needs only a
 * new struct source_ops. The reader (reader.h) does the rest.
 *
 * The *current event* is the one with the number `at`. `seek` looks it up in the indexes, and puts
 * its offset and those of the next few events into the cursor. `read` fetches it, and source_next
 * moves on. The cursor is only a cache: after source_restart, `at` alone says where the source
 * stands.
 *
 * Any function may return the pager's ERR_AGAIN, or ERR_CORRUPT if the event may lie in a corrupt
 * stretch of the log. Corruption never gives ERR_NOTFOUND, except in backwards.h. A corrupt index
 * is rebuilt on the way. */
#pragma once

#include "bucketd/core/scan/scan.h"

struct fetcher;
struct source;

struct source_ops {
    const char *unit; /* the name of its numbers, for error messages */
    /* The source covers the committed events of all partitions. No index has their numbers, so `at`
     * is only a bound until the current event is read. */
    bool spans_bucket;

    /* Finds the current event, and puts up to about `count` offsets into the cursor. If the range
     * begins outside the stored events, `at` moves to the first one in the range. Returns
     * ERR_NOTFOUND if there is none. */
    enum err (*seek)(struct scans *, struct fetcher *, struct source *, uint64_t count);
    /* Fetches the current event. ERR_CORRUPT also means that the index has led to another event.
     * ERR_NOTFOUND: the event is beyond the range. ERR_CHANGED: the source must seek again. */
    enum err (*read)(struct scans *, struct fetcher *, struct source *,
                     struct event_view *ret_event);
    /* Returns the offset of the last event that is worth reading together with the current one. It
     * considers up to `count` events of about event_bytes each. */
    uint64_t (*last_neighbour)(struct scans *, const struct source *, uint64_t count,
                               uint32_t event_bytes);
    /* Returns true if the current event is known to be below the watermark without reading it. NULL
     * with spans_bucket. */
    bool (*is_visible)(const struct scans *, const struct source *);

    /* Skips the events that have none of these names (event types) according to their segment's
     * index, at most to the range's end. ERR_NOTFOUND: the current event may have such a name.
     * *ret_ways is the number of partitions that must each skip by themselves. */
    enum err (*skip_to_names)(struct scans *, struct source *, const struct span *names,
                              uint32_t name_count, uint32_t *ret_ways);
    /* Moves to a place beyond the current event, or with NULL beyond the range. ERR_NOTFOUND: the
     * source stands at an event that must be read now. ERR_CHANGED: an index was rebuilt. NULL for
     * a stream, whose events are sparse in the log anyway. */
    enum err (*skip_to_place)(struct scans *, struct source *, const struct log_place *place);
    /* Moves to a later event that the caller has read by its address, so that no index is needed.
     * Returns false if that event is outside the range. If this is NULL, skip_to_place serves. */
    bool (*skip_to_event)(struct scans *, struct source *, const struct event_view *event,
                          struct log_place place);
    /* Is called when the reader's step ends. May be NULL. */
    void (*leave)(struct scans *, const struct source *);
};

#define FIRST_UNKNOWN UINT64_MAX
/* One seek looks up the offsets of at most this many events. */
#define SOURCE_BATCH_MAX 16u
/* A stream's source remembers this many parts while it walks back from the newest one. */
#define SOURCE_PARTS_MAX 32u

/* A stream's events in one part. */
struct stream_part {
    uint32_t i; /* the part's index in the catalog's list */
    struct index_stream found;
};

/* A source's cache of what the indexes have told it in the current step. */
struct source_cursor {
    /* `i`, the part's numbers, and `partition` or `stream` describe the current part. */
    bool valid;
    uint32_t i;                      /* the current part's index in the catalog's list */
    uint64_t part_first, part_count; /* The part has the numbers from part_first on. */
    struct index_partition partition;
    struct index_stream stream;
    uint64_t last_version; /* the stream's last version, committed or not; UINT64_MAX: unknown */
    uint64_t named;        /* 1 + the segment that `stretches` describes; 0: none */
    struct stretches stretches; /* the ranges of offsets that may have one of the names */
    /* positions[at] is the current event's; at == count: the cursor is used up */
    unsigned count, at;
    /* offsets in the part's file, in the source's direction */
    uint32_t positions[SOURCE_BATCH_MAX];
    bool is_addressed; /* The cursor has one event from skip_to_event, and nothing else. */
    /* The remaining fields are for streams. */
    uint64_t covered_versions; /* Sorted runs cover the versions below this; 0: unknown. */
    const uint32_t *offsets;   /* the part's offsets if they come from a run; else NULL */
    const uint8_t *copies;     /* the bytes that `offsets` point into; NULL: the part's file */
    bool is_indexed;           /* The part was found by the index of a segment that a run covers. */
    unsigned later_count;      /* `later` has this many newer parts, the newest one first. */
    struct stream_part later[SOURCE_PARTS_MAX];
};

/* A seek point is an event whose position and location in the log are both known. */
struct seek_point {
    uint64_t position; /* 0: there is no such event; POSITION_OLD_FIRST: it is an old event */
    uint32_t part, offset;
};

static inline struct seek_point seek_point_of(const struct event_view *event, uint32_t part,
                                              uint32_t offset)
{
    return (struct seek_point){max_u64(event->position, POSITION_OLD_FIRST), part, offset};
}

/* The closest known events on both sides of a position. */
struct bracket {
    struct seek_point below, above; /* below.position < the position <= above.position */
    uint64_t moves;                 /* Both are valid while segments->moves has this value. */
};

struct source {
    const struct source_ops *ops;
    uint32_t partition;
    struct uuid partition_key; /* the stream's */
    struct span stream;        /* borrowed; empty in other sources */
    bool reverse;
    uint64_t at, end;   /* the numbers of the current event and of the last wanted one */
    bool wrapped;       /* The source has passed the first or last possible number. */
    uint64_t watermark; /* Visible sequences are below this, and positions at or below it. */
    bool end_unknown;   /* Corruption may hide events beyond the watermark. */
    /* A stream's versions below this are trimmed, and are skipped. FIRST_UNKNOWN makes the source
     * look it up once. */
    uint64_t first;
    bool avoids_runs; /* A sorted run has failed, so only the segments' indexes are used. */
    struct source_cursor cursor;
    /* The remaining fields are for sources that search by position or span the bucket. */
    struct bracket bracket; /* The bracket survives source_restart. */
    uint64_t passed;        /* an estimate of the events that were read or skipped */
};

/* Empties the cursor, because the indexes may have changed. A new source needs this call too. */
static inline void source_restart(struct source *source)
{
    struct source_cursor *cursor = &source->cursor;
    cursor->valid = cursor->is_addressed = false;
    cursor->offsets = NULL;
    cursor->copies = NULL;
    cursor->named = cursor->count = cursor->at = cursor->later_count = 0;
}

static inline bool source_is_over(const struct source *source)
{
    return source->wrapped ||
           (source->reverse ? source->at < source->end : source->at > source->end);
}

/* Returns true if the number is still to come: it lies from `at` to `end`, both inclusive. */
static inline bool source_has_left(const struct source *source, uint64_t number)
{
    return source->reverse ? source->end <= number && number <= source->at
                           : source->at <= number && number <= source->end;
}

static inline bool source_must_seek(const struct source *source)
{
    return source->cursor.at == source->cursor.count;
}

/* Returns the current event's address. The source must have sought it. */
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

/* Forwards, moves to this number. Backwards, moves to the one below it. Either way the source goes
 * at most one past its range, and not beyond the watermark. */
void source_skip_to(struct source *source, uint64_t number);

/* Makes the event with this number and place the current one, for skip_to_event. */
void source_set_event(struct source *source, uint64_t number, struct log_place place);

/* Asks the segment's index of names about the current event. ERR_OK: no event from it up to the
 * offset *ret_limit has one of these names (see stretches_next). ERR_NOTFOUND: the current event
 * may have one. */
enum err source_find_names(struct scans *scans, struct source *source, const struct span *names,
                           uint32_t name_count, uint64_t *ret_limit);
