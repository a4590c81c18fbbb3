/* `sierradb cluster buckets`: gives the running store more buckets (proto/split.h). */
#pragma once

#include "supervisor/operator/options.h"

/* words: cluster buckets COUNT, or cluster buckets with --cancel. Returns the exit status. */
int buckets_run(const struct options *options);
