/* The decisions of `sierradb cluster status --wait`: for what it waits, and for how long. */
#pragma once

#include <jansson.h>

#include "supervisor/operator/options.h"

/* Parses --timeout, or its default. Returns false after a message to stderr. */
bool status_wait_parse_timeout(const struct options *options, uint64_t *ret_timeout_ms);
/* Returns why the wait goes on: the cluster's first problem, or that replicas are moving. Returns
 * NULL if there is no reason. The string lives as long as `cluster`, the result of cluster_json. */
const char *status_wait_reason(const json_t *cluster);
/* Whether the wait goes on because leaders are about to move. calm_ms is how long
 * status_wait_reason has returned NULL. This lasts seconds at most, and never makes the command
 * fail. */
bool status_wait_lingers(const json_t *cluster, uint64_t calm_ms);
