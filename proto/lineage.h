/* A position alone doesn't tell which events lie before it: a restore may have dropped some, or the
 * store may be another one. So a store has a lineage, which is a list of `history` records, the
 * oldest first. Each restore adds one. A checkpoint names a position and a history. Pure.
 *
 * The lineage is in the log of LINEAGE_BUCKET, among the changes of consumer groups. So replicas,
 * backups and the archive have it. The first read with a checkpoint begins it. */
#pragma once

#include "proto/messages.h"

#define LINEAGE_BUCKET 0U

struct reader_checkpoint {
    uint64_t position;
    uint64_t history; /* 0: it is a bare position */
};

/* Appends those of these histories that it lacks. False: the list is malformed. */
bool lineage_extend(struct buf *lineage, struct span histories);
/* With the oldest history that has this position, so that the most restores keep it valid. */
struct reader_checkpoint lineage_checkpoint(struct span lineage, uint64_t position);
/* The highest position, at most the checkpoint's, up to which its reader has seen what this store
 * has. A bare position is trusted unless no event of this store can have it. */
uint64_t lineage_shared(struct span lineage, struct reader_checkpoint checkpoint);
