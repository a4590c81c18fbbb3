/* Lets a tool read a bucket's files although the bucket's process may be running. If the tool can't
 * lock that process out, compaction may replace a segment during the read. Each replacement changes
 * the edition in the segment's header, so the tool notes the edition first, and checks it again
 * before it reports a mismatch. */
#pragma once

#include "bucketd/core/log/log.h"

/* Returns a descriptor that keeps the bucket's process from starting until it is closed. Returns -1
 * on failure, with errno EWOULDBLOCK if the process runs. */
int running_lock(const char *bucket_dir);
/* Returns the edition in the header of the salt's segment, or 0 if the header can't be read. */
uint64_t running_edition(struct disk *disk, const struct format_salt *salt);
/* Whether compaction has replaced the segment since it had this edition, or is replacing it. */
bool running_has_replaced(struct disk *disk, const struct format_salt *salt, uint64_t edition);
