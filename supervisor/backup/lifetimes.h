/* Keeps `restore --until` from leaving a change of a consumer group in only some of its buckets.
 *
 * The entries of groups have no position. One that precedes a restored transaction came before the
 * cut. One that lies between a bucket's last restored transaction and its next is undated, and is
 * dropped. But `XGROUP` changes a group on `$all`, or on a key like it, in all buckets at once. If
 * such a change came before the cut in one bucket, every other log is kept up to the same change.
 *
 * Only a creation has an id. So the changes of one kind to one group form a series, and the nth of
 * a series in one log is taken for the nth in another. A wrong match would keep entries from after
 * the cut, and a kept acknowledgement of work that isn't restored is a loss. Hence two rules:
 *
 * 1. A series of settings or of moves matches only if it is equally long in all logs. It isn't if a
 *    request has missed a bucket, or was repeated in one.
 * 2. A weak match keeps no acknowledgement. Changes of consumers are weak, because each bucket also
 *    adds and forgets consumers by itself. So is a move that a read may have made.
 *
 * The groups whose undated changes are dropped all the same are named to the operator. */
#pragma once

#include "bucketd/core/log/log.h"
#include "common/cli/progress.h"
#include "common/hash_index.h"

/* An undated change of a group in one log. */
struct lifetime_edge {
    uint32_t bucket;
    uint64_t segment;
    struct wal_point entry;

    /* These are the module's own. */
    struct series *series; /* NULL: the group is in this bucket only. */
    uint64_t ordinal;      /* It counts from 1. */
    bool is_weak;
    uint64_t acks;            /* These are the undated ones up to the end of this entry. */
    size_t text_at, text_len; /* They locate its description in `texts`. */
};

/* Zeroed is empty. */
struct lifetimes {
    struct hash_index series; /* struct series */
    uint32_t logs;
    struct buf undated; /* struct lifetime_edge, log by log */
    struct buf texts;
    struct buf lineage; /* proto/lineage.h: a cut must not lose any of it either */
};

struct lifetimes_log {
    struct disk *disk;
    const struct wal_config *wal;
    uint64_t segments;
    uint64_t position;
    uint64_t kept_idx; /* The entries up to this one are known to precede the cut. */
};

/* Reads a log up to its end, or its first corruption. */
void lifetimes_read(struct lifetimes *lifetimes, const struct lifetimes_log *log,
                    struct progress *progress);
/* When all logs are read: the last edge that this bucket must keep although no restored transaction
 * follows it. NULL: there is none up to last_idx. */
const struct lifetime_edge *lifetimes_last_kept(const struct lifetimes *lifetimes, uint32_t bucket,
                                                uint64_t last_idx);
/* Adds a line to `lines` for each undated change after this entry, unless it has that line. */
void lifetimes_list_dropped(const struct lifetimes *lifetimes, uint32_t bucket, uint64_t last_idx,
                            struct buf *lines);
void lifetimes_release(struct lifetimes *lifetimes);
