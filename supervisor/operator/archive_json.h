/* Builds the field "archive" of a node's or the cluster's status. It shows the worst case: the
 * lowest archived position, the longest lag, and every error. Scripts rely on its keys. Both
 * functions are pure, and return a new object, or NULL if no node that they cover has
 * archive.url. */
#pragma once

#include <jansson.h>

#include "proto/archive.h"

/* Covers the buckets that this node leads. */
json_t *archive_json_of_node(const struct msg_status_reply *status);
json_t *archive_json_of_cluster(const struct msg_cluster_reply *cluster);
