/* `sierradb cluster buckets`: gives the running store more buckets (proto/split.h). */
#pragma once

#include "supervisor/operator/options.h"

/* Runs `cluster buckets COUNT` or `cluster buckets --cancel`, and returns the exit status. The
 * first waits until the new buckets serve or the split is cancelled, but the nodes do the work,
 * also without the command. */
int buckets_run(const struct options *options);
