/* Asks the supervisor for the node's figures every ten seconds, in a thread of its own, and keeps
 * what has changed (past.h). */
#pragma once

#include <jansson.h>

#include "common/config.h"
#include "common/log.h"

struct sampler;

/* Both are borrowed for good: it lives as long as the process. */
struct sampler *sampler_new(const struct config *config, const struct log *log);
void sampler_start(struct sampler *sampler);
/* As past_json, up to this moment. Any thread may call it. */
json_t *sampler_json(struct sampler *sampler, const char *period);
