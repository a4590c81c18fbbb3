/* sierradb transactions: those that hold partition keys, and the operator's decision about one. */
#pragma once

#include "supervisor/operator/options.h"

/* Returns the exit status. */
int transactions_run(const struct options *options);
