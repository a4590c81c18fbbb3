/* `sierradb groups list`, and the commands that change a consumer group. */
#pragma once

#include "supervisor/operator/options.h"

int groups_list_run(const struct options *options);
int groups_rewind_run(const struct options *options);
int groups_delete_run(const struct options *options);
int groups_retry_run(const struct options *options);
int groups_skip_run(const struct options *options);
