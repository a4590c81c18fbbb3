/* Tracks the cluster's recovery point: the newest moment whose acknowledged events a restore would
 * have. Each node samples the store's newest position over time. The leaders' reports give the
 * archive's cut, the position up to which it has all buckets. The recovery point is the time of
 * the latest sample at or below the cut, so it keeps up with the clock in an idle store.
 *
 * Pure. Times other than wall_ms are milliseconds of one monotonic clock, and may be negative. */
#pragma once

#include "proto/archive.h"

#define RECOVERY_SAMPLES_MAX 16U

/* Nodes exchange these, so a number is never reused. */
enum recovery_state {
    RECOVERY_UNTOLD,  /* the node has no archive.url, or runs an older version */
    RECOVERY_UNKNOWN, /* some bucket's leader hasn't said yet what the archive has */
    RECOVERY_NONE,    /* nothing can be restored */
    RECOVERY_KNOWN,
};

/* All events that were acknowledged by `at_ms` are at or below this position. */
struct position_sample {
    uint64_t position;
    int64_t at_ms;
};

struct recovery_point {
    enum recovery_state state;
    int64_t at_ms; /* the point if it is known, or else when this state began */
    uint64_t cut;  /* the archive's cut when the point was last set */
    unsigned sample_count;
    struct position_sample samples[RECOVERY_SAMPLES_MAX]; /* all above the cut, ascending */
};

void recovery_point_init(struct recovery_point *point, int64_t now_ms);
/* Adds a sample. `asked_ms` must be taken before the position was requested. A position of 0 is
 * ignored. */
void recovery_point_on_position(struct recovery_point *point, uint64_t position, int64_t asked_ms);
/* Updates the point from the leaders' reports. It advances only if all buckets are reported, and
 * goes back if the cut does. */
void recovery_point_on_cluster(struct recovery_point *point,
                               const struct msg_cluster_reply *cluster, uint32_t bucket_count,
                               int64_t now_ms, uint64_t wall_ms);
