/* Whether a node fits what the machine lets it have (common/resources.h). Pure. */
#pragma once

#include "common/config.h"
#include "common/log.h"

/* Open files of the supervisor beside those for its buckets: its loop, ports and lock, connections
 * of the command line, and a process that is being started. */
#define SUPERVISOR_OWN_FILES 48U

/* ERR_CONFIG: some process couldn't work with this limit of open files. */
enum err allowance_check_files(const struct config *config, uint64_t open_files,
                               struct buf *error) MUST_CHECK;
/* Lowers the caches whose sizes nobody has set, and warns of those that are set too high. */
void allowance_fit_caches(struct config *config, uint64_t memory_bytes, const struct log *log);
