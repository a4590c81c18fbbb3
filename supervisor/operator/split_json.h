/* The newest plan of a split (proto/split.h) as JSON, for `cluster status --json`, `cluster
 * buckets` and the console. */
#pragma once

#include <jansson.h>

#include "proto/messages.h"

/* NULL: the store has had no plan. */
json_t *split_json(const struct msg_cluster_reply *cluster);
