/* The data directory that `sierradb restore` makes. It grows in `part`, which is DIR/restoring;
 * meta.json, without which no node starts there, gets its place last. False: a message went to
 * stderr. */
#pragma once

#include <stdbool.h>

/* Only an empty one, or what an interrupted restore has left of one. It stays locked until the
 * process ends. */
bool target_take(const char *dir, const char *part);
bool target_publish(const char *dir, const char *part);
