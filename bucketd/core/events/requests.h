/* Answers that say why a request failed. */
#pragma once

#include "bucketd/core/env.h"

/* netd has a function of this name, too, and a simulator links both. */
#define request_fail bucket_request_fail
void request_fail(struct env *env, uint32_t link, uint64_t req_id, enum err err, const char *format,
                  ...) __attribute__((format(printf, 5, 6)));
