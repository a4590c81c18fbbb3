/* The `sierradb cluster` commands that change membership or placement. Each sends its request to
 * the local supervisor, and returns the exit status. The nodes do the work, also without the
 * command. */
#pragma once

#include "supervisor/operator/options.h"

/* `cluster add` lets other nodes join, and prints how to start the next one. */
int change_add(const struct options *options);
/* `cluster remove INDEX` removes a node, and waits until it holds no replica. */
int change_remove(const struct options *options);
/* `cluster keep INDEX` undoes a node's removal. */
int change_keep(const struct options *options);
/* `cluster autoreplace` turns on the rebuilding of a lost node's replicas on other nodes. */
int change_autoreplace(const struct options *options);
/* `cluster rebalance` turns on even placement. It doesn't wait for the replicas to move. */
int change_rebalance(const struct options *options);
