/* Keeps `restore --until` from leaving a change of a consumer group in only some of its buckets.
 *
 * The log entries of groups have no position. One that precedes a restored transaction came before
 * the cut. One that lies between a bucket's last restored transaction and its next is *undated*,
 * and is dropped. But `XGROUP` changes a group on `$all`, or on a key like it, in all buckets at
 * once. If such a change came before the cut in one bucket, every other log is kept up to the same
 * change.
 *
 * An *edge* is one such change in one log. Only a creation has an id. So the edges of one kind for
 * one group form a *series*, and the nth of a series in one log is taken for the nth in another. A
 * wrong match would keep entries from after the cut, and a kept acknowledgement of work that isn't
 * restored is a loss. Hence two rules:
 *
 * 1. A series of settings or of moves matches only if it is equally long in all logs. It isn't if a
 *    request has missed a bucket, or was repeated in one.
 * 2. A *weak* match keeps no acknowledgement. Changes of consumers are weak, because each bucket
 *    also adds and forgets consumers by itself. So is a move that a read may have made.
 *
 * The groups whose undated changes are dropped all the same are named to the operator. */
#pragma once

#include "bucketd/core/log/log.h"
#include "common/cli/progress.h"
#include "common/name_set.h"

/* An undated change of a group in one log. */
struct lifetime_edge {
    uint32_t bucket;
    uint64_t segment;
    struct wal_point entry;

    /* The remaining fields are private to the module. */
    struct series *series; /* NULL: the group is in this bucket only. */
    uint64_t ordinal;      /* the edge's place in the series, from 1 */
    bool is_weak;
    uint64_t acks;            /* the undated acknowledgements up to the end of this entry */
    size_t text_at, text_len; /* the edge's description in `texts` */
};

/* A zeroed struct is empty. */
struct lifetimes {
    struct hash_index series; /* struct series */
    struct name_set names;    /* all that tells one series from another */
    uint32_t logs;
    struct buf undated; /* struct lifetime_edge, log by log */
    struct buf texts;
    /* all histories that the logs name (proto/lineage.h), which a cut must keep */
    struct buf lineage;
};

struct lifetimes_log {
    struct disk *disk;
    const struct wal_config *wal;
    uint64_t segments;
    uint64_t position; /* the cut's */
    uint64_t kept_idx; /* The entries up to this one are known to precede the cut. */
};

/* Reads a log up to its end, or its first corruption. */
void lifetimes_read(struct lifetimes *lifetimes, const struct lifetimes_log *log,
                    struct progress *progress);
/* Returns the last edge up to last_idx that this bucket must keep although no restored transaction
 * follows it, or NULL. All logs must have been read. */
const struct lifetime_edge *lifetimes_last_kept(const struct lifetimes *lifetimes, uint32_t bucket,
                                                uint64_t last_idx);
/* Appends a line for each undated change after this entry, unless `lines` has it already. */
void lifetimes_list_dropped(const struct lifetimes *lifetimes, uint32_t bucket, uint64_t last_idx,
                            struct buf *lines);
void lifetimes_release(struct lifetimes *lifetimes);
