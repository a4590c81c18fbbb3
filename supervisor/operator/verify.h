/* `sierradb verify`: checks everything stored in a data directory or a backup. */
#pragma once

#include "supervisor/operator/options.h"

/* Returns the exit status. */
int verify_run(const struct options *options);
