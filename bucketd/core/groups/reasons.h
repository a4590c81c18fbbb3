/* Why pending events have last failed. A reason may quote personal data, so it is never written to
 * a disk: only the leader has it, in memory, and only while its event is pending. Pure. */
#pragma once

#include "proto/groups.h"

/* reasons: zeroed at first; all must be removed before it is released. An empty text removes one.
 * Beyond GROUP_REASONS_MAX, further events get none. */
void reasons_set(struct buf *reasons, uint32_t group, struct group_place place, struct span text);
/* Empty if there is none. */
struct span reasons_find(const struct buf *reasons, uint32_t group, struct group_place place);
