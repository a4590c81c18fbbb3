/* Reading a bucket's events in some order.
 *
 *   source.h      where events are, in some order; each kind of source has a table of functions
 *   partition.c   the source of a partition, and stream.c that of a stream; both with listed.c
 *   ordered.c     that of all events by their positions, with old.c, seek.c and share.c
 *   backwards.c   that of all events from the end of the log; like ordered.c, with merged.c
 *   positions.c   a range of a partition that is given in positions
 *   candidates.c  where events may match a query, by the index of tags
 *   fetch.c       decodes one event, from the log's tail or the pager
 *   by_id.c       finds an event by its id
 *   reader.c      turns a source into events: it filters them, and waits for the disk
 *   match.c       the search behind a condition, which runs at once
 *   pace.c        readers that find nothing rest while appends arrive
 *
 * This header has what all readers of a bucket share. */
#pragma once

#include "bucketd/core/deletion/deletions.h"
#include "bucketd/core/index/catalog.h"
#include "bucketd/core/pager/pager.h"
#include "bucketd/core/runs/runs.h"
#include "bucketd/core/tables/tables.h"

struct pace {
    const uint64_t *stored; /* counts the bucket's events */
    TAILQ_HEAD(, reader) resting;
    uint64_t seen, seen_ns; /* *stored when a reader with a filter last began, and when that was */
    uint64_t arrivals;      /* events that are stored in ARRIVALS_NS, lately */
    uint64_t busy_until_ns;
};

/* Where events with known positions are, for seek.c. */
struct landmarks {
    struct buf list; /* ascending */
    uint64_t moves;  /* of the segments: it is void when they have moved again */
    uint64_t clock;  /* counts those that were kept */
    uint32_t hand;   /* where the last one was dropped */
};

/* The first group is set once. */
struct scans {
    struct env *env;
    struct wal *wal;
    struct segments *segments;
    struct runs *runs;
    struct tables *ids, *terms;
    const struct deletions *deletions;
    struct pager *pager;
    uint64_t cache_bytes;    /* of the pager's block cache */
    struct format_salt salt; /* of the bucket */
    bool has_replicas;       /* others may have what is damaged here */
    void *ctx;
    void (*on_damage)(void *ctx, uint64_t segment); /* an event in it can't be read */

    uint32_t layout;      /* counts segments that were replaced */
    uint32_t event_bytes; /* about the largest of the events that were read from files lately */
    struct pace pace;
    struct landmarks landmarks;
    struct merged *merged;   /* NULL: nobody has read in the log's order yet */
    struct ordered *ordered; /* NULL: nobody has read by positions yet */
    uint32_t lookups;        /* in the step at hand, since its last progress */
};

/* Counts reads of any file. */
static inline uint64_t scans_reads(const struct scans *scans)
{
    return scans->pager->reads;
}

/* The step has got something done that the next one needn't repeat. */
static inline void scans_note_progress(struct scans *scans)
{
    scans->lookups = 0;
    pager_progress(scans->pager);
}

/* It has got something done that the next one repeats, but from memory. */
static inline void scans_count_lookup(struct scans *scans)
{
    pager_found(scans->pager, ++scans->lookups);
}

struct event_address {
    uint64_t segment;
    uint32_t position;
};

/* The same by a part of the segments' list: void when the segments have moved again. */
struct log_place {
    uint32_t part, offset;
};
