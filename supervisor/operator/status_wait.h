/* The decisions of `sierradb cluster status --wait`: for what it waits, and for how long. */
#pragma once

#include <jansson.h>

#include "supervisor/operator/options.h"

/* The value of --timeout, or its default. False: a message went to stderr. */
bool status_wait_parse_timeout(const struct options *options, uint64_t *ret_timeout_ms);
/* Why the wait goes on: the first problem, or a move. NULL: the wait is over. The text lives as
 * long as `cluster`, which is the result of cluster_json. */
const char *status_wait_reason(const json_t *cluster);
/* There has been no such reason for calm_ms, but the wait goes on, because leaders are about to
 * move. That lasts seconds at most, and never makes the command fail. */
bool status_wait_lingers(const json_t *cluster, uint64_t calm_ms);
