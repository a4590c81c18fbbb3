/* Asks who runs at the addresses of a lost cluster's members, for `sierradb archive restore`. Like
 * a join (join.h), it blocks, in a process that has nothing else to do. */
#pragma once

#include "common/config.h"

/* Appends a `presence` record for each of these node_entry records, in their order. */
void roll_call_ask(const struct config *config, struct span members, struct buf *presences);
