/* Turns a sealed segment into bundles, in the order of their hashes. For jobs.
 *
 * Its stream.sidx has that order. The sorter takes as many streams from it as its memory holds, and
 * reads their events in the order of the file, in large pieces. It keeps no file open. */
#pragma once

#include <stdatomic.h>

#include "bucketd/core/env.h"
#include "bucketd/core/runs/bundle.h"

/* The first group is set before its first use; the rest is zeroed. */
struct sorter {
    struct format_salt salt; /* which segment */
    uint64_t hash_from;
    uint64_t memory_bytes;
    bool copies; /* false: all items are addresses */
    const atomic_bool *is_cancelled;

    uint64_t hash;       /* of the last bundle */
    uint64_t read_bytes; /* counts those of its items */
    bool met_damage;     /* an event can't be read, so it has only its address */

    uint32_t edition;
    uint32_t index_at; /* the next stream of the index */
    bool has_listed_all;
    /* The streams at hand. */
    struct buf streams, names, events, records;
    size_t streams_done;
    struct buf items; /* of the last bundle */
};

/* It is unpacked, and lives until the next call. ERR_NOTFOUND: the segment has ended. ERR_CORRUPT:
 * its index can't be read. ERR_AGAIN: it was cancelled. */
enum err sorter_next(struct sorter *sorter, struct disk *disk,
                     struct bundle *ret_bundle) MUST_CHECK;
void sorter_release(struct sorter *sorter);
