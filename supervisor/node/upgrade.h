/* Gives a data directory of an earlier release today's format (common/data_format.h). */
#pragma once

#include "common/log.h"
#include "supervisor/node/meta.h"

/* Does nothing if the directory has DATA_FORMAT_MIN already. Call it before any bucket starts.
 * ERR_IO: meta.json can't be written, and *error says why. */
enum err upgrade_directory(struct meta *meta, const struct log *log, struct buf *error);
/* Does the part of that which comes before meta.json, for a caller that writes the file itself. */
void upgrade_buckets(const struct meta *meta, uint32_t bucket_count, const struct log *log);
