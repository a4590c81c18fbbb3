/* Checks for `sierradb verify` that a segment's index, and the summary over several segments, lead
 * to an event of the log. `salt` is the bucket's. */
#pragma once

#include "bucketd/core/index/index.h"
#include "bucketd/core/log/log.h"

/* Returns NULL if the index finds the event by its id, its stream, its partition and each of its
 * tags. Otherwise names a lookup that fails. `position` is the event's offset in its segment. */
const char *verify_index_misses(struct index *index, const struct format_salt *salt,
                                const struct event_view *event, uint32_t position);
/* Whether the summary has the event's id, its stream, and the hashes of its tags and type. */
bool verify_summary_knows(struct index_summary *summary, const struct format_salt *salt,
                          const struct event_view *event);
/* Checks every page of the summary that begins at the segment `first`. Fails with ERR_NOTFOUND,
 * ERR_CORRUPT or ERR_IO. */
enum err verify_summary_pages(struct disk *disk, uint64_t first, uint64_t disk_id);
