/* Answers that say why a request failed. */
#pragma once

#include "bucketd/core/env.h"

/* A request has met corrupt data. True: an intact replica takes over, and will serve it. */
bool request_defer_corrupt(struct env *env);

/* If ERR_READ is deferred in that way, the answer is ERR_LOADING, after which netd sends the
 * request again. netd has a function of this name, too, and a simulator links both. */
#define request_fail bucket_request_fail
void request_fail(struct env *env, uint32_t link, uint64_t req_id, enum err err, const char *format,
                  ...) __attribute__((format(printf, 5, 6)));
