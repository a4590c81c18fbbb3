/* The field "archive" of a node's status and of the cluster's. Scripts rely on its keys. NULL: no
 * node has archive.url. Pure. */
#pragma once

#include <jansson.h>

#include "proto/archive.h"

/* Of the buckets that this node leads. */
json_t *archive_json_of_node(const struct msg_status_reply *status);
json_t *archive_json_of_cluster(const struct msg_cluster_reply *cluster);
