/* Plans the compaction of one segment: which of its events are erased or trimmed (step 3 in
 * reclaim.h). Each call moves reclaim->cursor or reclaim->version a little, and adds to
 * reclaim->compaction. It starts no job and changes no phase. */
#pragma once

#include "bucketd/core/repair/reclaim.h"

/* Adds the next version of the cursor's stream if it was erased by its id. Returns false if the
 * stream has no further version to check. */
bool reclaim_plan_next_version(struct reclaim *reclaim);
/* Moves to the segment's next stream, and adds its leading versions that are erased or trimmed.
 * ERR_NOTFOUND: the plan is complete. ERR_AGAIN: the pager must read first, and the caller restores
 * the cursor. Any other error fails the segment. */
enum err reclaim_plan_next_stream(struct reclaim *reclaim);
