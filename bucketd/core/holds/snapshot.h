/* A snapshot of the *holds* at the end of a segment, so that a start reads only the newest segment.
 * A hold is an open prepare of a two-phase commit, which locks partition keys.
 *
 * A segment's checkpoint says how many prepares are open where it begins. Usually none is, and then
 * no file is written or read. Otherwise the file `holds` of the segment before says where they lie
 * in the log, and a start reads just these entries. Without that file, it reads segments backwards
 * until it has found as many, and writes the file again. */
#pragma once

#include "bucketd/core/holds/holds.h"

/* Writes the snapshot of the segment that the log leaves, if a prepare is open. */
void holds_snapshot_on_roll(struct holds *holds, uint64_t segment);
/* Recovery: finds the holds as they were before this segment. */
void holds_snapshot_load(struct holds *holds, uint64_t segment, const struct wal_point *before);
/* Recovery has ended. Opens the holds, and logs which of them are lost. */
void holds_snapshot_open(struct holds *holds);
