/* The commands `sierradb archive …`, and `verify` of an archive. Each returns the exit status. */
#pragma once

#include "supervisor/operator/options.h"

int archive_list_run(const struct options *options);
int archive_remove_run(const struct options *options);
int archive_restore_run(const struct options *options);
/* Verifies an archive, or passes any other argument on to verify_run. */
int archive_verify_run(const struct options *options);
