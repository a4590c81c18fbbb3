/* Finds the bytes of one event and decodes it: from the log's tail that isn't in the file yet, from
 * the block cache, or from the disk (in the pool, so that nobody waits behind a cold read; at once
 * for the search for duplicates). */
#pragma once

#include "bucketd/core/deletion/deletions.h"
#include "bucketd/core/events/cache.h"
#include "bucketd/core/log/log.h"

/* A read of a stretch of a data file, in the pool or at once. */
struct range_read {
    struct job job;
    struct fetch *fetch;
    uint64_t segment, offset;
    size_t len;       /* asked for */
    struct buf bytes; /* what came */
    enum err err;
    bool running;
    uint32_t layout;         /* fetch->layout when it was asked for */
    struct range_read *next; /* in a read_queue */
};

struct read_queue {
    struct range_read *first, *last;
};

/* A place in the log, and what the cache knows of its block. */
struct cached_place {
    uint64_t segment, offset; /* of the event that was looked for */
    uint64_t block_offset;
    struct span block;
};

/* Events whose places are looked up together. */
#define FETCH_TOGETHER_MAX 16u

/* Where one event's bytes are found for as long as its view is used. Reused from event to event. */
struct fetcher {
    struct range_read range;
    /* Called when the bytes that fetch_event wanted are there, or can't be had: it is to be called
     * again. Not with `synchronous`. */
    void (*done)(void *ctx);
    void *ctx;
    uint32_t link;    /* where the answer goes: while much waits to leave there, nothing is read */
    bool synchronous; /* read at once instead of ERR_AGAIN (duplicate search in appends) */
    bool backward;    /* which way more will be wanted */
    uint32_t ahead;   /* bytes worth reading with a miss */
    struct buf assembled; /* an event that spans cached blocks */
    struct buf scratch;   /* decompressed data */
    /* Blocks of the cache: of the event at hand, and of those that are expected behind it. Valid
     * until cache_changes moves. */
    struct cached_place place, expected[FETCH_TOGETHER_MAX];
    unsigned expected_count, expected_at;
    uint64_t cache_changes;
    /* The length of the event at hand, when it is known: the block where it begins may have left a
     * small cache when the rest is there. 0: not known. */
    uint64_t segment, offset;
    uint32_t len;
};

/* What the fetchers of a bucket share. The first group is set once. */
struct fetch {
    struct env *env;
    struct wal *wal;
    struct cache *cache;
    const struct deletions *deletions;
    struct format_salt salt; /* of the bucket */
    void *ctx;
    void (*on_damage)(void *ctx, uint64_t segment); /* an event in it can't be read */

    /* Counts segments that were written anew: what was read of them before is worth nothing. */
    uint32_t layout;
    uint64_t reading_bytes;           /* asked of the disk */
    struct read_queue waiting, ended; /* for room: to start; to be used */
};

void fetcher_release(struct fetcher *fetcher);
/* What it knows of places doesn't hold any more. A read under way is asked for again. */
void fetcher_forget(struct fetcher *fetcher);
/* Goes on with reads that waited until fewer bytes are read or wait to leave. */
void fetch_resume(struct fetch *fetch);
/* Decodes the event at this position; one whose erasure waits has no content. ERR_AGAIN: a read was
 * submitted, fetcher->done will be called. ERR_CORRUPT: the bytes are damaged. The view lives until
 * the next fetch. */
enum err fetch_event(struct fetch *fetch, struct fetcher *fetcher, uint64_t segment,
                     uint32_t position, struct event_view *ret_event) MUST_CHECK;
/* Events that will be fetched in this order, one after the other: those that are in the cache begin
 * to come from memory all together. */
void fetch_expect(struct fetch *fetch, struct fetcher *fetcher, uint64_t segment,
                  const uint32_t *positions, unsigned count);
/* Reads a stretch of a data file at once; fewer bytes where the file ends. */
enum err fetch_read(struct disk *disk, uint64_t segment, uint64_t offset, size_t len,
                    struct buf *bytes) MUST_CHECK;
