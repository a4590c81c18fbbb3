/* `restore --truncate`: a log without corruption, at the price of all that follows the first. */
#pragma once

#include "supervisor/backup/prefix.h"

/* Sets the buckets that the option names. list may be NULL. False: a message went to stderr. */
bool cut_parse(const char *option, const char *list, bool buckets[static BUCKET_COUNT_MAX]);
/* Writes the corrupt segment in this bucket's directory anew. Where entries of it are lost, the log
 * ends before them: later segments are removed, *segments says how many are left, and *ret_end is
 * the new end. Otherwise both stay as they are. False: a message went to stderr. */
bool cut_log(const char *dir, const struct wal_config *wal, const struct log *log, uint64_t segment,
             uint64_t *segments, struct log_end *ret_end);
