/* Counts the timers of a restored log, so that the operator knows what will fire, and what will be
 * trimmed, after the start. */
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
    uint64_t waiting, due; /* the schedules that wait, and those of them that are due */
    uint64_t aging;        /* the streams with MAXAGE that have events */
    /* the streams with the shortest ages, ascending */
    struct aging_stream shortest[AGING_NAMED_MAX];
};

/* Adds the timers of the log in this directory to *count. A corrupt log adds none, and its node
 * will report that. Returns false after an I/O error, with a message on stderr. */
[[nodiscard]] bool schedules_count(const char *dir, const struct wal_config *config,
                                   uint64_t segments, struct schedule_count *count);
