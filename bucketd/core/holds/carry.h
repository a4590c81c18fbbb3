/* Carries holds from one segment into the next, so that a start needs only the newest one.
 *
 * A segment's checkpoint says how many prepares are open where it begins. Mostly none is: then no
 * file is written or read. Otherwise the file `holds` of the segment before says where they stand,
 * and a start reads just these entries. Without that file, it reads segments backwards until it has
 * found as many, and writes the file again. */
#pragma once

#include "bucketd/core/holds/holds.h"

/* The log leaves this segment. */
void carry_on_roll(struct holds *holds, uint64_t segment);
/* Recovery: finds the holds as they were before this segment. */
void carry_begin(struct holds *holds, uint64_t segment, const struct wal_point *before);
/* Recovery has ended. Opens the holds, and logs which of them are lost. */
void carry_open(struct holds *holds);
