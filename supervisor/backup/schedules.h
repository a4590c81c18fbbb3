/* The timers that a restored log has, so that its operator knows what fires and what is trimmed
 * after the start. */
#pragma once

#include "bucketd/core/log/log.h"
#include "common/limits.h"

#define AGING_NAMED_MAX 10U

/* A stream with MAXAGE. */
struct aging_stream {
    struct stored_retention retention;
    uint8_t name[STREAM_ID_LEN_MAX];
};

struct schedule_count {
    uint64_t waiting, due; /* the first includes the second */
    uint64_t aging;
    struct aging_stream shortest[AGING_NAMED_MAX]; /* of those, by their ages */
};

/* Adds those of the log in this directory. A corrupt one adds none: its node says so. False: a
 * message went to stderr. */
bool schedules_count(const char *dir, const struct wal_config *config, uint64_t segments,
                     struct schedule_count *count) MUST_CHECK;
