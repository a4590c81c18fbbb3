/* A snapshot of the holds at the end of a segment, so that a start reads only the newest segment.
 * Usually no prepare is open there, and then no file is written or read. */
#pragma once

#include "bucketd/core/holds/holds.h"

/* Writes the snapshot of the segment that the log leaves, if a prepare is open. */
void holds_snapshot_on_roll(struct holds *holds, uint64_t segment);
/* Recovery: finds the holds as they were before this segment. */
void holds_snapshot_load(struct holds *holds, uint64_t segment, const struct wal_point *before);
/* Recovery has ended. Opens the holds, and logs which of them are lost. */
void holds_snapshot_open(struct holds *holds);
