/* An *audit* reads all files that are derived from one sealed segment, and has the corrupt ones
 * rebuilt. Lookups notice corruption only in the pages that they need, so scrubbing audits each
 * segment whose data it has found intact. */
#pragma once

#include "bucketd/core/index/catalog.h"

/* The files that are corrupt. A missing file isn't. */
struct audit {
    bool index, names;
    bool summary; /* The summary is read with the first of its segments. */
};

/* Blocks, and runs in a job. `salt` names the segment. Removes a snapshot that is corrupt or of
 * another log: a start rebuilds the one that it needs. */
struct audit audit_segment(struct disk *disk, const struct format_salt *salt, uint64_t disk_id);
/* Has the files rebuilt. The segment must not have been replaced since the audit began. */
void audit_apply(struct segments *segments, uint64_t number, struct audit found);
