/* The main thread of a supervised archived. It carries out the actions of
 * archived/core/cycles.h. It asks only the supervisor, and reports to it.
 * SIGURG, which must be blocked, asks for a cycle at once. */
#pragma once

#include "archived/storage/access.h"
#include "common/uuid.h"
#include "proto/messages.h"

/* Returns a value that changes when the archive's directory is replaced, or the node's meta.json
 * appears. The sandbox's rules are bound to inodes, so the process then asks for a restart. Returns
 * 0 if the archive's directory is missing. */
uint64_t daemon_stamp(const struct config *config);
/* Runs the daemon, and returns its exit status. `stamp` is daemon_stamp from before the sandbox was
 * entered. `plan` is the split whose new buckets this process uploads, or NULL. */
int daemon_run(struct access *access, const struct uuid *cluster_id, uint64_t stamp,
               const struct msg_split_plan *plan, const struct log *log);
