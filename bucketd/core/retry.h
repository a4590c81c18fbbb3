/* The one rule for background work that has failed: it is tried again, after a pause that doubles
 * from 0.1 s up to ten minutes. So work resumes soon after a short fault, and a lasting fault costs
 * little. The log gets a warning when the failures begin or their error changes, and again after
 * each ten-minute pause. */
#pragma once

#include <stdint.h>

#include "common/err.h"

#define RETRY_PAUSE_NS_MIN 100000000ULL
#define RETRY_PAUSE_NS_MAX 600000000000ULL

/* A zeroed retry is due. */
struct retry {
    uint64_t due_ns;   /* the earliest time for the next try */
    uint64_t pause_ns; /* the pause after the last failure; 0 after a success */
    enum err err;      /* the result of the last try */
};

/* Tells whether a failure with this error deserves a warning. */
static inline bool retry_warns(const struct retry *retry, enum err err)
{
    return err != retry->err || retry->pause_ns == RETRY_PAUSE_NS_MAX;
}

/* Schedules the next try. Returns true if the failure deserves a warning. */
static inline bool retry_on_failure(struct retry *retry, uint64_t now_ns, enum err err)
{
    const bool warns = retry_warns(retry, err);
    const uint64_t doubled_ns = (2 * retry->pause_ns) + RETRY_PAUSE_NS_MIN;
    retry->pause_ns = doubled_ns < RETRY_PAUSE_NS_MAX ? doubled_ns : RETRY_PAUSE_NS_MAX;
    retry->due_ns = now_ns + retry->pause_ns;
    retry->err = err;
    return warns;
}

/* The next failure gets the shortest pause again. */
static inline void retry_on_success(struct retry *retry)
{
    retry->pause_ns = 0;
    retry->err = ERR_OK;
}

/* Tells whether an error is the disk's. Corrupt or missing input stays until it is replaced. */
static inline bool retry_may_help(enum err err)
{
    return err == ERR_FULL || err == ERR_IO;
}
