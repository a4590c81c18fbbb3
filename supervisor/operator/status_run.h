/* `sierradb status` and `sierradb cluster status`, of this machine's node or with --connect. */
#pragma once

#include "supervisor/operator/options.h"

int status_run(const struct options *options);
int status_run_cluster(const struct options *options);
