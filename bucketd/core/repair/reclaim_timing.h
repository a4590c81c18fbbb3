/* Decides when the next pass of compaction begins, for reclaim.c. The results are the fields
 * `due_ns`, `not_before_ns` and `yields_until_ns`. */
#pragma once

#include "bucketd/core/repair/reclaim.h"

/* Takes new deletions into account. Call it in each turn, also during a pass. */
void reclaim_timing_update(struct reclaim *reclaim, uint64_t now);
/* Whether a pass that is due leaves its time to merges, at most until `yields_until_ns`. */
bool reclaim_timing_yields(const struct reclaim *reclaim, uint64_t now);
/* Pays the node's budget for a step of the pass, and sets when the next may begin. */
void reclaim_timing_charge(struct reclaim *reclaim, uint64_t began_ns, uint64_t cpu_ns,
                           uint64_t own_due_ns);
/* One of these two follows each pass. */
void reclaim_timing_on_done(struct reclaim *reclaim, uint64_t now);
void reclaim_timing_on_failed(struct reclaim *reclaim, uint64_t now, enum err err);
