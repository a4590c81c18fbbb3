/* Decides what a stopping node waits for, so that a plain restore has its acknowledged events.
 * Pure. The rounds (rounds.h) feed it, and the supervisor limits its time. */
#pragma once

#include "proto/archive.h"

enum stop_phase {
    STOP_NOT_ASKED,
    STOP_LOOKING,  /* The state of the cluster isn't known yet. */
    STOP_CUTTING,  /* The next round takes a cut, whose position becomes the target. */
    STOP_SHIPPING, /* waiting until the archive has the target */
    STOP_OVER,
};

/* The struct is zeroed while the node runs. */
struct stop {
    enum stop_phase phase;
    unsigned targets;               /* how many targets were taken */
    struct rec_archive_stop status; /* reported to the supervisor and the other nodes */
};

/* The findings of a round. */
struct stop_facts {
    const struct msg_cluster_reply *cluster; /* NULL if netd didn't answer */
    uint32_t bucket_count;
    bool are_positions_off;
    uint64_t last_position; /* see archive_reply */
    bool has_own_entries;   /* The archive has the entries of the buckets that the node leads. */
};

/* Takes a position that was told in STOP_CUTTING, or 0 if there was none. */
void stop_on_position(struct stop *stop, uint64_t position);
void stop_on_round(struct stop *stop, const struct stop_facts *facts);
