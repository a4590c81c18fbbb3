/* Asks the supervisor for the node's metrics every ten seconds, in a thread of its own, and adds
 * the counters' growth to the history of the console's charts (past.h). */
#pragma once

#include <jansson.h>

#include "common/config.h"
#include "common/log.h"

struct sampler;

/* Opens the history's file, so call it before the sandbox is entered. The sampler is never freed,
 * and `config` and `log` must live as long as the process. */
struct sampler *sampler_new(const struct config *config, const struct log *log);
void sampler_start(struct sampler *sampler);
/* Takes a sample, unless the last one is fresh, and returns past_json for the period. Any thread
 * may call it. */
json_t *sampler_json(struct sampler *sampler, const char *period);
