/* Fits a node to the machine's limits on open files and memory (common/resources.h). The module is
 * pure. */
#pragma once

#include "common/config.h"
#include "common/log.h"
#include "common/resources.h"

/* Open files of the supervisor beside those for its buckets: its loop, ports and lock, connections
 * of the command line, and a process that is being started. */
#define SUPERVISOR_OWN_FILES 48U

/* Returns ERR_CONFIG if some process couldn't work with this limit of open files. */
enum err allowance_check_files(const struct config *config, uint64_t open_files, struct buf *error);
/* Raises threads.read for a store of few buckets. Call it once bucket.count is final. */
void allowance_fit_threads(struct config *config, uint64_t open_files);
/* Scales the caches whose sizes aren't configured to the machine's memory, and warns if the caches
 * exceed it. Returns the *assured* part of cache.capacity_bytes, which may be used however little
 * memory is available. */
uint64_t allowance_fit_caches(struct config *config, uint64_t memory_bytes, const struct log *log);

struct cache_range {
    uint64_t assured_bytes, most_bytes;
};

/* Returns how large a cache that holds used_bytes may be now. Within the range, it grows and
 * shrinks so that the machine keeps a reserve of available memory. */
uint64_t allowance_of_cache(const struct cache_range *range, uint64_t used_bytes,
                            struct memory memory);
