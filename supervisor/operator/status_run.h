/* Runs `sierradb status` and `sierradb cluster status`, for the local node or the one that
 * --connect names. Both functions return the exit status, which is 0 if the node has replied,
 * healthy or not. Only `cluster status --wait` also fails if the cluster hasn't settled in time. */
#pragma once

#include "supervisor/operator/options.h"

int status_run(const struct options *options);
int status_run_cluster(const struct options *options);
