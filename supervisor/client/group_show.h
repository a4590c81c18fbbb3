/* `sierradb groups show`: one consumer group's settings, consumers and events. */
#pragma once

#include "supervisor/operator/options.h"

int group_show_run(const struct options *options);
