/* sierradb deletions: what was deleted, by whom, and whether a disk still has it. */
#pragma once

#include "supervisor/operator/options.h"

/* Returns the exit status. */
int deletions_run(const struct options *options);
