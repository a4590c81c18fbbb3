/* `sierradb archive …`, and `sierradb verify` of an archive. Each returns the exit status. */
#pragma once

#include "supervisor/operator/options.h"

int archive_list_run(const struct options *options);
int archive_remove_run(const struct options *options);
int archive_restore_run(const struct options *options);
/* Or of a directory. */
int archive_verify_run(const struct options *options);
