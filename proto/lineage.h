/* A position alone doesn't tell which events lie before it: a restore may have dropped some, or the
 * store may be another one. So a store has a lineage, which is a list of `history` records, the
 * oldest first. Each restore adds one. A checkpoint names a position and a history. Pure.
 *
 * The lineage is in the log of LINEAGE_BUCKET, among the changes of consumer groups. So replicas,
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
    uint64_t history; /* 0: it is a bare position */
};

/* The id for the first history of a store that was never restored. birth is the bootstrap id of the
 * log of LINEAGE_BUCKET, or 0. Returns 0 if neither that nor the cluster's id identifies the store.
 */
uint64_t lineage_first_id(const struct uuid *cluster_id, uint64_t birth, uint32_t random);
/* Appends those of these histories that it lacks. False: the list is malformed. */
bool lineage_extend(struct buf *lineage, struct span histories);
/* With the oldest history that has this position, so that the most restores keep it valid. */
struct reader_checkpoint lineage_checkpoint(struct span lineage, uint64_t position);
/* The position up to which the last restore has called checkpoints valid, or has restored events.
 * 0: there was none. */
uint64_t lineage_restored(struct span lineage);
/* The highest position, at most the checkpoint's, up to which its reader has seen what this store
 * has. A bare position is trusted unless no event of this store can have it. */
uint64_t lineage_shared(struct span lineage, struct reader_checkpoint checkpoint);
