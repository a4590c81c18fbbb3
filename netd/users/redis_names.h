/* Names that ACL files of Redis and Valkey may have. Where SierraDB lacks the command, a rule with
 * its name has no effect; any other name is a typo, and an error. Case is ignored. Pure. */
#pragma once

#include "common/bytes.h"

/* Whether Redis has this command, such as "flushall", "config|set", or a module's "json.get". */
bool redis_has_command(struct span name);
/* Whether the name, without its @, is a category of the modules that come with Redis 8. */
bool redis_has_category(struct span name);
