/* The part of compaction (reclaim.h) that waits for the disk, and so runs outside the bucket's
 * thread. That thread leaves the current pass alone meanwhile. */
#pragma once

#include "bucketd/core/repair/reclaim.h"

/* Carries out the phase EMPTY, RELEASE or NOTE, and leaves the result in reclaim->err. */
void reclaim_job_work(struct job *job, struct disk *disk);
/* Whether the current segment is about to lose events whose prepares may still have content in
 * earlier segments. A pass with erasures has emptied those already. */
bool reclaim_must_go_back(const struct reclaim *reclaim);
