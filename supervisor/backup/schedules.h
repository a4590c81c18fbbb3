/* The schedules that a restored log has, so that its operator knows what fires at the start. */
#pragma once

#include "bucketd/core/log/log.h"

struct schedule_count {
    uint64_t waiting, due; /* the first includes the second */
};

/* Adds those of the log in this directory. One that can't be read adds none: its node says so. */
void schedules_count(const char *dir, const struct wal_config *config, uint64_t segments,
                     struct schedule_count *count);
