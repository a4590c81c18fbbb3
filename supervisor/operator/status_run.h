/* Runs `sierradb status` and `sierradb cluster status`, for the local node or the one that
 * --connect names. Both functions return the exit status. */
#pragma once

#include "supervisor/operator/options.h"

int status_run(const struct options *options);
int status_run_cluster(const struct options *options);
