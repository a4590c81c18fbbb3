/* Decides what a stopping node waits for, so that a plain restore has its acknowledged events.
 * Pure. The rounds (rounds.h) feed it, and the supervisor limits its time. */
#pragma once

#include "proto/archive.h"

enum stop_phase {
    STOP_NOT_ASKED,
    STOP_LOOKING,  /* the state of the cluster isn't known yet */
    STOP_CUTTING,  /* the next round takes a cut, whose position becomes the target */
    STOP_SHIPPING, /* until the archive has the target */
    STOP_OVER,
};

/* Zeroed, the node runs. */
struct stop {
    enum stop_phase phase;
    unsigned targets;               /* so far */
    struct rec_archive_stop status; /* for the supervisor and the other nodes */
};

/* What a round has found. */
struct stop_facts {
    const struct msg_cluster_reply *cluster; /* NULL: netd didn't answer */
    uint32_t bucket_count;
    bool are_positions_off;
    uint64_t last_position; /* see archive_reply */
    bool has_own_entries;   /* the archive has those of the buckets that the node leads */
};

/* A position that was told in STOP_CUTTING; 0: there was none. */
void stop_on_position(struct stop *stop, uint64_t position);
void stop_on_round(struct stop *stop, const struct stop_facts *facts);
