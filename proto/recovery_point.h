/* The cluster's recovery point: the newest moment whose acknowledged events a restore would have.
 * Each node works it out from the store's positions and from what the leaders find in the storage.
 * Pure. Times are milliseconds of one monotonic clock, and may lie before its start. */
#pragma once

#include "proto/archive.h"

#define RECOVERY_SAMPLES_MAX 16U

/* Nodes exchange these, so a number is never reused. */
enum recovery_state {
    RECOVERY_UNTOLD,  /* by a node without archive.url, or of an older version */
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
    uint64_t cut;  /* that the archive had then */
    unsigned sample_count;
    struct position_sample samples[RECOVERY_SAMPLES_MAX]; /* beyond the cut, ascending */
};

void recovery_point_init(struct recovery_point *point, int64_t now_ms);
/* asked_ms: before the position was asked for. A position of 0 is ignored. */
void recovery_point_on_position(struct recovery_point *point, uint64_t position, int64_t asked_ms);
void recovery_point_on_cluster(struct recovery_point *point,
                               const struct msg_cluster_reply *cluster, uint32_t bucket_count,
                               int64_t now_ms, uint64_t wall_ms);
