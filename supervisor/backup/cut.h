/* `restore --truncate` makes a log intact, at the price of everything after its first
 * corruption. */
#pragma once

#include "supervisor/backup/prefix.h"

/* Marks the buckets that the option's list names. `list` may be NULL. Returns false after a message
 * to stderr. */
bool cut_parse(const char *option, const char *list, bool buckets[static BUCKET_COUNT_MAX]);
/* Rewrites the corrupt segment in this bucket's directory. If entries are lost, the log ends before
 * them: later segments are removed, *segments says how many are left, and *ret_end is the new end.
 * Otherwise both stay as they are. Returns false after a message to stderr. */
bool cut_log(const char *dir, const struct wal_config *wal, const struct log *log, uint64_t segment,
             uint64_t *segments, struct log_end *ret_end);
