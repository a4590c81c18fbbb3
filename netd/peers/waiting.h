/* A node that waits to join tells those who ask that it is empty. So `sierradb archive restore` can
 * tell a member that has lost its data from one that can't be reached. */
#pragma once

#include "common/config.h"

/* Listens on network.cluster_address, in a thread that ends with the process. If the port is taken,
 * the node stays silent. `config` must live as long as the process. */
void waiting_begin(const struct config *config);
