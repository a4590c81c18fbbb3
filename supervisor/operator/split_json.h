/* Shows the newest plan of a split, which gives a running store more buckets, as JSON: for `cluster
 * status --json`, `cluster buckets` and the console. */
#pragma once

#include <jansson.h>

#include "proto/messages.h"

/* Returns an object that the caller owns, or NULL if the store has had no plan. Its keys are:
 *   number, phase, percent       which plan this is, and how far it has got
 *   from, to                     the number of buckets before and after
 *   waits_for, reason            what delays it, and why it was cancelled; each may be ""
 *   failed_rounds                attempts to switch to the new buckets that were given up
 *   nodes                        {node, replicas, bytes} for each node that gets new buckets
 *   spreading                    whether a reachable node has yet to store this state of the plan
 *   generation, next_generation  the old and new buckets' folders in the archive, if there is one
 */
json_t *split_json(const struct msg_cluster_reply *cluster);
