/* Leaves evidence when a bucket's files were replaced under its process (bucketd/watch.h). */
#pragma once

#include "supervisor/node/internal.h"

/* Writes the end of the process's log into segments/newest of the directory that has the bucket's
 * name now, and has the process killed. Each later start, and `verify`, then names a loss unless
 * the files there reach that end. */
void log_end_record(struct node_child *child, const struct msg_log_replaced *replaced);
