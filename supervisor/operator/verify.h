/* `sierradb verify` checks everything stored in a data directory or a backup. It changes nothing,
 * and may run beside a node. */
#pragma once

#include "supervisor/operator/options.h"

/* Returns the exit status: 0 if all is well, 1 for problems, 2 if the check couldn't be made. */
int verify_run(const struct options *options);
