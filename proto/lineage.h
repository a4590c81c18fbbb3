/* Tells how much of a reader's checkpoint is still valid after a restore. Pure.
 *
 * A position alone doesn't tell which events lie before it: a restore may have dropped some, or the
 * store may be another one. So a checkpoint also names a *history*: the life of a store from its
 * start or a restore up to the next restore. The *lineage* is the packed list of a store's
 * `history` records, the oldest first.
 *
 * The lineage is in the log of LINEAGE_BUCKET, as one of that bucket's own records. So replicas,
 * backups and the archive have it. The first read with a checkpoint begins it.
 *
 * An earlier backup lacks that first history, so the lineage of its restore begins with the
 * restore's own. The id of a first history therefore has a fingerprint of its store, and the
 * restore records the same fingerprint as its parent. */
#pragma once

#include "proto/messages.h"

#define LINEAGE_BUCKET 0U

struct reader_checkpoint {
    uint64_t position;
    uint64_t history; /* the history's id; 0 for a *bare* position */
};

/* The id for the first history of a store that was never restored. birth is the bootstrap id of the
 * log of LINEAGE_BUCKET, or 0. Returns 0 if neither that nor the cluster's id identifies the store.
 */
uint64_t lineage_first_id(const struct uuid *cluster_id, uint64_t birth, uint32_t random);
/* Appends the histories that the lineage lacks. Returns false if `histories` is malformed. */
bool lineage_extend(struct buf *lineage, struct span histories);
/* Makes the checkpoint for a position. It names the oldest history that has the position, so that
 * it stays valid across as many restores as possible. */
struct reader_checkpoint lineage_checkpoint(struct span lineage, uint64_t position);
/* Returns the position up to which the last restore has restored events, or declared checkpoints
 * valid. Returns 0 if there was no restore. */
uint64_t lineage_restored(struct span lineage);
/* Returns the position, at most the checkpoint's, up to which its reader has seen the same events
 * as this store has; 0 for another store's checkpoint. A bare position is trusted unless it lies in
 * a range that a restore has dropped. */
uint64_t lineage_shared(struct span lineage, struct reader_checkpoint checkpoint);
