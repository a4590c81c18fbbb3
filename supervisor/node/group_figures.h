/* Adds up a node's metrics of consumer groups. Each bucket that it leads reports its own part. The
 * module is pure. */
#pragma once

#include "supervisor/node/metrics.h"

/* Reads the buckets' lines "group KEY,NAME lag pending parked oldest_us acknowledged", and writes
 * the stats that metrics.def names: of GROUP_FIGURES_MAX groups at most, those with the oldest
 * pending events. */
void group_figures_add_up(const struct metrics_teller *tellers, unsigned count, struct buf *out);
