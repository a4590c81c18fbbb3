/* `sierradb streams`: streams with their lengths and last changes. */
#pragma once

#include "supervisor/operator/options.h"

int streams_run(const struct options *options);
