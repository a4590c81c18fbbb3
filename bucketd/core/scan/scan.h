/* Reads a bucket's events in some order. A source (source.h) says where the next event lies, and a
 * reader (reader.h) fetches and filters it.
 *
 *   partition.c   the source of a partition, and stream.c that of a stream; both use listed.c
 *   ordered.c     the source of all events by position; it uses old.c, seek.c and merged.c
 *   backwards.c   the source of all events from the end of the log; it uses merged.c
 *   postings.c    the offsets of one partition's events in one part of the log
 *   positions.c   a range of a partition that is given in positions
 *   candidates.c  where events may match a query, by the index of tags
 *   fetch.c       decodes one event, from the log's tail or the pager
 *   by_id.c       finds an event by its id
 *   match.c       the search behind a condition, which runs at once
 *   pace.c        makes readers that find nothing rest while appends arrive
 *   invariants.c  asserts the invariants of this header and of reader.h
 *
 * Compaction and repair replace parts (index/catalog.h), and then raise segments->moves. That voids
 * all part numbers and offsets that were learnt before.
 *
 * This header has the state that all readers of a bucket share. Its invariants hold between the
 * steps of readers:
 * 1. No step is in progress. Steps don't nest, so `merged` and `ordered` can serve all readers.
 * 2. The seek points are of committed events, and ascend both by position and by location.
 * 3. Each reader in pace.resting has ended its chunk, and waits for no read. */
#pragma once

#include "bucketd/core/deletion/deletions.h"
#include "bucketd/core/index/catalog.h"
#include "bucketd/core/pager/pager.h"
#include "bucketd/core/runs/runs.h"
#include "bucketd/core/tables/tables.h"

/* The rate of appends, and the readers that rest because of it (pace.c). */
struct pace {
    const uint64_t *stored; /* the bucket's count of stored events */
    TAILQ_HEAD(, reader) resting;
    uint64_t seen, seen_ns; /* *stored when a filtered chunk last began, and that time */
    uint64_t arrivals;      /* the moving average of the events stored in ARRIVALS_NS */
    uint64_t busy_until_ns; /* Readers rest until then. */
};

/* The cache of seek points, which shortens the search for a position (seek.c). */
struct seek_points {
    struct buf list; /* struct kept_seek_point, by ascending position */
    uint64_t moves;  /* The list is valid while segments->moves has this value. */
    uint64_t clock;  /* the number of insertions so far */
    uint32_t hand;   /* the index of the last eviction */
};

/* The fields up to on_damage are set once, when the bucket opens. */
struct scans {
    struct env *env;
    struct wal *wal;
    struct segments *segments;
    struct runs *runs;
    struct tables *ids, *terms;
    const struct deletions *deletions;
    struct pager *pager;
    uint64_t cache_bytes;    /* the size of the pager's block cache */
    struct format_salt salt; /* the bucket's */
    bool has_replicas;       /* Another replica may have what is corrupt here. */
    void *ctx;
    void (*on_damage)(void *ctx, uint64_t segment); /* Reports an event that can't be read. */

    uint32_t layout;      /* the number of segments that were rewritten */
    uint32_t event_bytes; /* the approximate size of the largest event that was read lately */
    struct pace pace;
    struct seek_points seek_points;
    struct merged *merged;   /* NULL until the first read in the order of the log */
    struct ordered *ordered; /* NULL until the first read by position */
    uint32_t lookups;        /* lookups of the current step since its last progress */
};

/* Returns the number of reads of any file so far. Readers take differences of it as their cost. */
static inline uint64_t scans_reads(const struct scans *scans)
{
    return scans->pager->reads;
}

/* Records work that the next step needn't repeat. The pager blocks the thread for a reader that
 * makes no progress in many steps, so that every read ends. */
static inline void scans_note_progress(struct scans *scans)
{
    scans->lookups = 0;
    pager_progress(scans->pager);
}

/* Records a lookup that the next step repeats, but from memory. More of them than in any earlier
 * step count as progress too. */
static inline void scans_count_lookup(struct scans *scans)
{
    pager_found(scans->pager, ++scans->lookups);
}

/* Whether a deletion that can't be read may have erased this event (deletion/deletions.h). */
static inline bool scans_withhold(const struct scans *scans, const struct event_view *event)
{
    return deletions_lack_some(scans->deletions) && deletions_withholds(scans->deletions, event);
}

/* Whether a read must fail if a corrupt stretch could hide a trim. Another replica can answer it.
 * A sole replica refuses only if it is used for deletions. */
static inline bool scans_suspect_holes(const struct scans *scans)
{
    return scans->has_replicas || deletions_are_used(scans->deletions);
}

/* Where an event's record begins. `position` is its offset in the segment's file. */
struct event_address {
    uint64_t segment;
    uint32_t position;
};

/* An event's address by the index of its part. It is void once segments->moves changes. */
struct log_place {
    uint32_t part, offset;
};
