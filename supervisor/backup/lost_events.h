/* The events that a corrupt log lacks, and all that is still known about each.
 *
 * Sequences have no gaps, so the intact events and the checkpoints tell exactly which are missing.
 * These sources then say more about them, the best one first:
 * 1. An intact record within a corrupt batch, or a copy in a sorted run, is the event itself.
 * 2. The segment's index files tell its stream and version, and the trims in that segment.
 * 3. A stream that goes on with a higher version, in the log or in a run, has had the versions
 *    between. They are given to missing sequences that lie in the right range (lost_names.c). */
#pragma once

#include "supervisor/backup/remnants.h"

enum lost_knowledge { KNOWN_NOTHING, KNOWN_STREAM, KNOWN_RECORD };

/* A range of lost_events.bytes. */
struct lost_bytes {
    uint64_t at;
    uint32_t len;
};

struct lost_event {
    uint64_t sequence;
    /* The event's position, with KNOWN_RECORD. Any other event must get one below it. */
    uint64_t position;
    enum lost_knowledge known;
    uint32_t skip; /* lost_names.c knows that this many events from here on have a stream. */
    struct lost_bytes bytes; /* the record, or the stream's name */

    /* The remaining members are for KNOWN_STREAM. */
    struct uuid partition_key;
    uint64_t version;
    uint64_t first; /* the stream's first version at the end of the segment */
    /* the partition's trims (log/deletion.h), for an event of `$deletions` */
    struct lost_bytes trims;
};

struct lost_partition {
    struct buf events; /* struct lost_event, ascending by sequence */
    uint64_t next_seq; /* the partition's end */
};

struct lost_events {
    const struct remnants *remnants;
    struct lost_partition *partitions; /* one for each of the bucket's partitions */
    uint32_t slots;
    struct buf bytes;
    /* The next intact position after each gap, as uint64_t, in the order of the log. */
    struct buf limits;
    uint64_t high;            /* the highest position or bound that the log tells of */
    uint64_t disk_id;         /* the log's */
    uint64_t last_checkpoint; /* Nothing tells where the partitions end from this segment on. */
};

/* Fills *lost from sources 1 and 2. Returns ERR_INVALID if the log's remains contradict each other,
 * or ERR_IO. The caller calls lost_events_release either way. */
enum err lost_events_find(struct lost_events *lost, const struct remnants *remnants);
void lost_events_release(struct lost_events *lost);
/* Adds source 3, and returns the same errors. */
enum err lost_names_deduce(struct lost_events *lost);

struct stream_record;
/* Calls `each` for every stream's record in the sorted runs that belong to this log, with the run's
 * last segment. A corrupt run is read up to its corruption. */
typedef void lost_stream_fn(void *ctx, const struct stream_record *stream, uint64_t segment);
void lost_events_read_runs(const struct lost_events *lost, lost_stream_fn *each, void *ctx);

/* Copies bytes into lost->bytes. */
struct lost_bytes lost_events_keep(struct lost_events *lost, struct span bytes);
/* Returns the index of the first lost event with this sequence or a higher one. */
size_t lost_partition_seek(const struct lost_partition *partition, uint64_t sequence);

static inline size_t lost_partition_count(const struct lost_partition *partition)
{
    return BUF_COUNT(struct lost_event, &partition->events);
}

static inline struct lost_event *lost_partition_at(const struct lost_partition *partition, size_t i)
{
    return BUF_ITEMS(struct lost_event, &partition->events) + i;
}

/* The view is valid until the next lost_events_keep. */
static inline struct span lost_events_bytes(const struct lost_events *lost, struct lost_bytes bytes)
{
    return bytes.len > 0 ? span_of(lost->bytes.ptr + bytes.at, bytes.len) : (struct span){0};
}
