/* Logs that can't be kept are set aside: they lie beside segments/ as damaged-1, damaged-2, ... */
#pragma once

#include "bucketd/core/env.h"

/* Sets this bucket's log aside and ends the process, which begins again with an empty log. */
void aside_log(struct env *env, const char *why);
/* Removes the log, and all that were set aside. No job may run. A crash leaves all of the log or
 * nothing of it. */
enum err aside_remove_all(struct disk *disk);
/* Removes those that were set aside. ERR_AGAIN: there are some, and `may` is false. */
enum err aside_remove_logs(struct disk *disk, bool may);
/* At a start: keeps the newest few of them and removes the others. */
enum err aside_prune(struct disk *disk);
