/* Whether a node fits the machine's resource limits, its "allowance" (common/resources.h). Pure. */
#pragma once

#include "common/config.h"
#include "common/log.h"
#include "common/resources.h"

/* Open files of the supervisor beside those for its buckets: its loop, ports and lock, connections
 * of the command line, and a process that is being started. */
#define SUPERVISOR_OWN_FILES 48U

/* Returns ERR_CONFIG if some process couldn't work with this limit of open files. */
enum err allowance_check_files(const struct config *config, uint64_t open_files,
                               struct buf *error) MUST_CHECK;
/* Sizes the caches that nobody has set, and warns of those that are set too high. Returns the part
 * of cache.capacity_bytes that doesn't depend on what others leave. */
uint64_t allowance_fit_caches(struct config *config, uint64_t memory_bytes, const struct log *log);

struct cache_range {
    uint64_t assured_bytes, most_bytes;
};

/* Returns how large a cache may be now, given that it holds used_bytes. */
uint64_t allowance_of_cache(const struct cache_range *range, uint64_t used_bytes,
                            struct memory memory);
