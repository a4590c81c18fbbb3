/* Adds up a node's metrics of consumer groups. Each bucket that it leads reports its own part. The
 * module is pure. */
#pragma once

#include "supervisor/node/metrics.h"

/* Reads the lines "group KEY,NAME lag pending parked oldest_us acknowledged delayed" in the
 * buckets' statistics, and appends the stats that metrics.def names. Only the GROUP_FIGURES_MAX
 * groups with the oldest pending events are written. */
void group_figures_add_up(const struct metrics_teller *tellers, unsigned count, struct buf *out);
