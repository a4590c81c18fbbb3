/* The cluster port of a node that waits to join. It tells those who ask that the node is empty, so
 * `sierradb archive restore` can tell a member that has lost its data from one that can't be
 * reached. It also remembers its *caller*: the last member that has dialled this node's index,
 * because its membership list has it. */
#pragma once

#include "common/address.h"
#include "common/config.h"

struct waiting;

/* Listens on network.cluster_address, in a thread that ends with the process. If the port is taken,
 * the node stays silent. */
struct waiting *waiting_begin(const struct config *config);
/* Writes the IP:PORT at which the caller listens, or an empty string. Any thread may call it. */
void waiting_get_caller(struct waiting *waiting, char to[static ADDRESS_TEXT_LEN]);
