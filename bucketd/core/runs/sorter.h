/* Turns a sealed segment into stream records, as an input of a merge into a sorted run. They come
 * in the order of their streams' hashes. The sorter blocks, runs in jobs, and keeps no file
 * open. */
#pragma once

#include <stdatomic.h>

#include "bucketd/core/env.h"
#include "bucketd/core/runs/stream_record.h"

/* The caller sets the first group of members, and zeroes the rest. */
struct sorter {
    struct format_salt salt; /* The salt names the segment. */
    uint64_t hash_from;      /* Streams with lower hashes are skipped. */
    uint64_t memory_bytes;
    bool copies; /* If this is false, all items are addresses. */
    const atomic_bool *is_cancelled;

    uint64_t hash;       /* the hash of the last stream record returned */
    uint64_t read_bytes; /* the size of all items returned, plus an overhead for each stream */
    bool met_damage;     /* Some event couldn't be read, and got an address instead of a copy. */

    uint32_t edition;  /* the version of the segment's file, for struct run_address */
    uint32_t index_at; /* the cursor in the index of streams, for the next batch */
    bool has_listed_all;
    /* The current batch of streams. */
    struct buf streams, names, events, records;
    size_t streams_done;
    struct buf items; /* the items of the last stream record returned */
};

/* The stream record is unpacked, and lives until the next call. Returns ERR_NOTFOUND at the
 * segment's end, ERR_CORRUPT if its index can't be read, and ERR_AGAIN if the merge was
 * cancelled. */
enum err sorter_next(struct sorter *sorter, struct disk *disk, struct stream_record *ret_record);
void sorter_release(struct sorter *sorter);
