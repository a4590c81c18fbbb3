/* Names that ACL files of Redis and Valkey may have. Where SierraDB lacks the command, a rule with
 * its name has no effect; any other name is a typo, and an error. Any case. Pure. */
#pragma once

#include "common/bytes.h"

/* "flushall", "config|set", or a command of a module: "json.get". */
bool redis_has_command(struct span name);
/* Without its @: a category of the modules that come with Redis 8. */
bool redis_has_category(struct span name);
