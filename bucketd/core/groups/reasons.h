/* The reasons why pending events last failed. A reason may quote personal data, so it is never
 * written to a disk: only the leader has it, in memory, and only while its event is pending.
 * Pure. */
#pragma once

#include "proto/groups.h"

/* Sets an event's reason, or removes it if `text` is empty. Beyond GROUP_REASONS_MAX, further
 * events get none. `reasons` begins zeroed, and all reasons must be removed before it is
 * released. */
void reasons_set(struct buf *reasons, uint32_t group, struct group_place place, struct span text);
/* Returns an empty span if the event has no reason. */
struct span reasons_find(const struct buf *reasons, uint32_t group, struct group_place place);
