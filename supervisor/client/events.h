/* `sierradb events`: the names of events with their counts. */
#pragma once

#include "supervisor/operator/options.h"

int events_run(const struct options *options);
