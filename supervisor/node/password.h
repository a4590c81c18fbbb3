/* The password that clients log in with. Where none is configured, network.make_password lets the
 * node make one at its first start: in <dir>/password, which its owner alone may read. The log says
 * where it is, never what it is. */
#pragma once

#include "common/config.h"

/* Fills in config->network.password where the node has made one, or makes one now; says who may use
 * the node where there is none. The data directory is open. */
enum err password_prepare(struct config *config, const struct log *log,
                          struct buf *error);
/* For a node with a list of nodes. Where no cluster.secret is given, it is read from the data
 * directory (CONFIG_SECRET_FILE). make: if it isn't there, a random one is written first. */
enum err password_prepare_secret(struct config *config, bool make, struct buf *error);
