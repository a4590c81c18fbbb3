/* Shows the newest plan of a split, which gives a running store more buckets, as JSON: for `cluster
 * status --json`, `cluster buckets` and the console. */
#pragma once

#include <jansson.h>

#include "proto/messages.h"

/* Returns a new object, or NULL if the store has had no plan. */
json_t *split_json(const struct msg_cluster_reply *cluster);
