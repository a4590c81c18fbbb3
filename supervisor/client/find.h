/* `sierradb find`: events by a text, a name, a time or an id. */
#pragma once

#include "supervisor/operator/options.h"

int find_run(const struct options *options);
