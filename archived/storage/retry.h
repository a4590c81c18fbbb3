/* Decides when a command repeats a failed request to the storage. The daemon doesn't repeat any:
 * its planner has its own backoff.
 *
 * Only ERR_AGAIN is repeated, with exponential backoff and jitter. Until some request of the
 * process has succeeded, the settings may be wrong, so a request gives up after 3 s of errors, or
 * when it has missed a long deadline twice. From then on the storage is known to exist, and a
 * request outlasts 10 minutes of errors. */
#pragma once

#include "archived/storage/storage.h"

#define RETRY_FIRST_CONTACT_TRIES 6U
#define RETRY_FIRST_CONTACT_MS    10000U
#define RETRY_MS_MAX              600000U
#define RETRY_PAUSE_MS_MAX        5000U

/* The failures of one request. It starts zeroed. */
struct retry {
    uint64_t failures;
    uint64_t first_failure_ms;
};

/* Counts a failure, and returns the pause before the next try, or 0 to give up. `has_succeeded`
 * says whether any request of the process has. Pure. */
uint64_t retry_pause_ms(struct retry *retry, bool has_succeeded, uint64_t now_ms, uint32_t random);
/* Counts the request that has ended with `err`. If it is to be sent again, this pauses and returns
 * true. A long wait is announced on stderr. */
bool retry_after(struct retry *retry, struct storage *storage, enum request_method method,
                 enum err err);
