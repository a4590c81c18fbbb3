/* The main thread of a supervised archived. It carries out the actions of
 * archived/core/rounds.h. It asks only the supervisor, and reports to it.
 * SIGURG, which must be blocked, asks for a round at once. */
#pragma once

#include "archived/storage/access.h"
#include "common/uuid.h"
#include "proto/messages.h"

/* Changes when a directory appears that the process needs. The rules of its sandbox are about
 * inodes, so it then asks to be started again. 0: the archive's directory is missing. */
uint64_t daemon_stamp(const struct config *config);
/* stamp: from before the sandbox. plan: the split whose children it uploads, or NULL. Returns the
 * exit status. */
int daemon_run(struct access *access, const struct uuid *cluster_id, uint64_t stamp,
               const struct msg_split_plan *plan, const struct log *log);
